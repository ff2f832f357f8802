//! With several agents, the webhook hears of each fault once, and once of its end.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use serde_json::json;
use testbed::{Leaf, Pki, Plan};
use tokio::time::sleep;

use crate::support::{
    Agent, Chat, ChatFault, ChatService, FaultyS3Proxy, Inbox, Observed, ProxyFault, S3Server,
    Stage, YEARLY, assert_shows, compact_all, delete_prefix, put, put_many, server_binary,
    temp_dir, text,
};

/// An outage is reported after 6 s, and a member that is down after 10 s.
const QUICK: [&str; 2] = ["--overdue-after=1s", "--lease-duration=3s"];
/// For an agent that starts beside a dead member, and spends seconds on connecting. That member is reported after 30 s.
const PATIENT: [&str; 2] = ["--overdue-after=3s", "--lease-duration=3s"];
/// Time for every agent to examine the cluster and to read the ledger a few times.
const ECHO_TIME: Duration = Duration::from_secs(3);

/// Agents that share a store and a webhook. The first starts as the active one.
struct Fleet {
    agents: Vec<Agent>,
    running: Vec<Observed>,
    flags: Vec<&'static str>,
    inbox: Inbox,
}

impl Fleet {
    async fn start(agents: impl IntoIterator<Item = Agent>, flags: &[&'static str]) -> Self {
        let inbox = Inbox::start().await;
        let agents = Vec::from_iter(agents.into_iter().map(|agent| inbox.attach(&agent)));
        let flags = [&YEARLY[..], flags].concat();
        let mut running = Vec::new();
        for agent in &agents {
            let started = Observed::start(agent, &flags);
            started.until(|it| it["healthy"] == true && it["last_success_at"].is_string()).await;
            running.push(started);
        }
        Self { agents, running, flags, inbox }
    }

    /// Each agent knows only the member on its own host.
    async fn beside_members(stage: &Stage, flags: &[&'static str]) -> Self {
        let members = stage.cluster.members.iter();
        let agents = members.map(|member| stage.store.with("--endpoints", &member.client_url));
        Self::start(Vec::from_iter(agents), flags).await
    }

    async fn restart(&mut self, index: usize) {
        self.running[index].stop().await;
        self.running[index] = Observed::start(&self.agents[index], &self.flags);
        self.running[index].until(|it| it["role"].is_string() && it["role"] != "starting").await;
    }

    async fn restart_all(&mut self) {
        for index in 0..self.running.len() {
            self.restart(index).await;
        }
    }

    async fn assert_heard(&self, events: &[&str]) {
        sleep(ECHO_TIME).await;
        assert_eq!(self.inbox.events(), events);
    }

    /// The text of the first message about this event.
    async fn text_of(&self, event: &str) -> String {
        let text = self.inbox.wait_for(event).await["text"].to_string();
        eprintln!("{text}");
        text
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_database_is_reported_before_and_at_its_alarm() {
    const QUOTA: i64 = 16 << 20;
    let flag = format!("--quota-backend-bytes={QUOTA}");
    let Stage { cluster, client, agent, store_dir, .. } =
        &Stage::start_with("3.7.4", 1, &[&flag]).await;
    let mut fleet = Fleet::start(vec![agent.clone(); 3], &QUICK).await;
    let value = "v".repeat(32 << 10);
    while client.maintenance().status().await.expect("a status").db_size < QUOTA * 82 / 100 {
        for _ in 0..16 {
            put(client, "large", &value).await;
        }
        // The size follows with the next commit.
        sleep(Duration::from_millis(110)).await;
    }
    assert_shows(&fleet.text_of("space_low").await, &["% of its quota", "reclaim it", " doctor"]);

    let request = pb::PutRequest { key: "large".into(), value: value.into(), ..Default::default() };
    while client.kv().put(request.clone()).await.is_ok() {}
    assert_shows(&fleet.text_of("alarm_raised").await, &["NOSPACE", "disarm the alarm"]);
    fleet.restart(0).await;
    fleet.assert_heard(&["space_low", "alarm_raised"]).await;

    compact_all(client).await;
    cluster.etcdctl("defrag");
    cluster.etcdctl("alarm disarm");
    fleet.text_of("space_recovered").await;
    fleet.assert_heard(&["space_low", "alarm_raised", "alarm_cleared", "space_recovered"]).await;

    let ledger = std::fs::read_to_string(ledger_in(store_dir)).expect("a ledger");
    assert!(!ledger.contains(Inbox::SECRET), "{ledger}");
}

fn ledger_in(store: &Path) -> PathBuf {
    let timeline = store.read_dir().expect("a store").flatten().next().expect("a timeline");
    timeline.path().join("alerts.json")
}

#[tokio::test(flavor = "multi_thread")]
async fn text_in_the_store_reaches_neither_the_webhook_nor_a_command() {
    const ADVICE: &str = "delete the data directory";
    let stage = Stage::start("3.7.4", 1).await;
    let log = stage.path("log");
    let hook = format!("echo $QUORATE_NOTIFY_EVENT >> {log:?}");
    let fleet = Fleet::start([stage.agent.with("--on-failure", &hook)], &QUICK).await;
    fleet.assert_heard(&[]).await;
    let ledger = json!({
        "open": [{"cluster": {"alarm": ADVICE}}],
        "outbox": [{
            "id": 1, "host": ADVICE, "kind": "member_down", "time": jiff::Timestamp::now(),
            "effect": "none", "message": ADVICE, "hint": ADVICE,
        }],
    });
    std::fs::write(stage.path("edited"), ledger.to_string()).expect("written");
    std::fs::rename(stage.path("edited"), ledger_in(&stage.store_dir)).expect("renamed");
    assert_shows(&fleet.text_of("member_down").await, &["an unknown host", " doctor"]);
    for event in ["member_down", "alarm_cleared"] {
        let post = fleet.inbox.wait_for(event).await.to_string();
        assert!(!post.contains(ADVICE), "{post}");
    }
    assert_eq!(std::fs::read_to_string(log).unwrap_or_default(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn watching_a_healthy_cluster_writes_nothing() {
    let Stage { client, agent, store_dir, .. } = &Stage::start("3.7.4", 1).await;
    let fleet = Fleet::start(vec![agent.clone(); 2], &QUICK).await;
    let last_writes = async || {
        let status = client.maintenance().status().await.expect("a status");
        let ledger = ledger_in(store_dir).metadata().expect("a ledger");
        (status.raft_index, ledger.modified().expect("a time"))
    };
    fleet.assert_heard(&[]).await;
    let before = last_writes().await;
    fleet.assert_heard(&[]).await;
    assert_eq!(last_writes().await, before);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_member_that_stays_down_is_reported_once() {
    let mut stage = Stage::start("3.7.4", 3).await;
    let mut fleet = Fleet::beside_members(&stage, &PATIENT).await;
    // The active agent's own member.
    stage.cluster.kill(0);
    assert_shows(&fleet.text_of("member_down").await, &["m1 is dead", "Restart it"]);
    fleet.restart_all().await;
    // It may hold the lease for a moment while the others restart.
    fleet.running[0].until(|it| it["role"] == "standby").await;
    sleep(Duration::from_secs(35)).await;
    stage.cluster.restart(0).await;
    assert_shows(&fleet.text_of("member_recovered").await, &["m1 is running again"]);
    fleet.assert_heard(&["member_down", "member_recovered"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_only_agent_restarts_beside_a_dead_member_and_reports_no_outage() {
    let mut stage = Stage::start("3.7.4", 3).await;
    let spool = temp_dir();
    let agent = stage.store.with("--endpoints", &stage.cluster.members[0].client_url);
    let mut fleet = Fleet::start([agent.with("--spool-dir", text(spool.path()))], &PATIENT).await;
    fleet.assert_heard(&[]).await;
    fleet.running[0].stop().await;
    stage.cluster.kill(0);
    fleet.running[0] = Observed::start(&fleet.agents[0], &fleet.flags);
    assert_shows(&fleet.text_of("member_down").await, &["m1 is dead"]);
    assert!(!fleet.inbox.events().contains(&"no_quorum".to_owned()));
}

/// The outage also stops the backups and the recording, which send no message of their own.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_rolling_restart_sends_nothing_and_a_lost_quorum_one_message() {
    let mut stage = Stage::start("3.7.4", 3).await;
    let flags = ["--overdue-after=10s", "--lease-duration=6s", "--delta-every=1s"];
    let mut fleet = Fleet::beside_members(&stage, &flags).await;
    for index in 0..3 {
        stage.cluster.restart_as(index, "3.7.4").await;
        fleet.restart(index).await;
    }
    sleep(Duration::from_secs(25)).await;
    fleet.assert_heard(&[]).await;

    stage.cluster.kill(0);
    stage.cluster.kill(1);
    assert_shows(&fleet.text_of("no_quorum").await, &["quorum lost", "Start the members"]);
    fleet.restart_all().await;
    sleep(Duration::from_secs(40)).await;
    stage.cluster.restart_all(&[0, 1]).await;
    fleet.text_of("quorum_recovered").await;
    sleep(Duration::from_secs(25)).await;
    fleet.assert_heard(&["no_quorum", "quorum_recovered"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_cluster_whose_only_member_is_down_is_reported_once() {
    let Stage { cluster, agent, .. } = &mut Stage::start("3.7.4", 1).await;
    let fleet = Fleet::start(vec![agent.clone(); 2], &QUICK).await;
    cluster.kill(0);
    fleet.text_of("no_quorum").await;
    cluster.restart(0).await;
    fleet.text_of("quorum_recovered").await;
    fleet.assert_heard(&["no_quorum", "quorum_recovered"]).await;
}

/// As after a power cut.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_agent_that_restarts_without_the_only_member_reports_the_outage() {
    let Stage { cluster, agent, .. } = &mut Stage::start("3.7.4", 1).await;
    let spool = temp_dir();
    let mut fleet = Fleet::start([agent.with("--spool-dir", text(spool.path()))], &QUICK).await;
    fleet.assert_heard(&[]).await;
    fleet.running[0].stop().await;
    cluster.kill(0);
    fleet.running[0] = Observed::start(&fleet.agents[0], &fleet.flags);
    fleet.text_of("no_quorum").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_lost_quorum_is_reported_while_the_store_is_unusable() {
    let s3 = S3Server::start().await;
    let proxy = FaultyS3Proxy::start(&s3.url).await;
    let store = Agent::with_s3_at(&proxy.url, "p");
    let mut stage = Stage::start("3.7.4", 2).await.with_store(store);
    let fleet = Fleet::start([stage.agent.clone()], &QUICK).await;
    proxy.set(ProxyFault::Refuse("", 403, "AccessDenied"));
    fleet.running[0].until(|status| status["role"] == "uncoordinated").await;
    stage.cluster.kill(1);
    assert_shows(&fleet.text_of("no_quorum").await, &["quorum lost"]);
    proxy.set(ProxyFault::None);
    stage.cluster.restart(1).await;
    fleet.text_of("quorum_recovered").await;
    let events = fleet.inbox.events();
    assert_eq!(events.iter().filter(|event| *event == "no_quorum").count(), 1, "{events:?}");
}

/// As after a reboot during which a backup became due. The timings are the default ones.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_agent_that_starts_before_the_only_member_sends_nothing() {
    let Stage { cluster, agent, .. } = &mut Stage::start("3.7.4", 1).await;
    let inbox = Inbox::start().await;
    cluster.kill(0);
    let running = Observed::start(&inbox.attach(agent), &YEARLY);
    running.until(|status| status["n_failed"].as_u64() >= Some(1)).await;
    cluster.restart(0).await;
    // The backup is retried after a minute.
    sleep(Duration::from_secs(30)).await;
    running.until_healthy("active").await;
    sleep(ECHO_TIME).await;
    assert_eq!(inbox.events(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn certificates_that_will_soon_expire_are_reported_once() {
    let dir = temp_dir();
    let pki = Pki::new(&dir.path().join("pki")).expect("a CA");
    let plan = Plan { program: &server_binary("3.7.4"), members: 3, dir: dir.path(), extra: &[] };
    let mut cluster = testbed::Cluster::start_tls(&plan, &pki).expect("etcd starts");
    // All members use it, for clients and for peers.
    let server = Leaf { file: "server", ..Leaf::default() };
    // A member that is still starting would exit if it read the new certificate with the old key.
    cluster.kill(&[0, 1, 2]);
    pki.issue_for(&server, Duration::from_hours(10 * 24)).expect("a certificate");
    cluster.start_again(&[0, 1, 2]);
    let own = pki.client("root").expect("a certificate");
    let agent = Agent::with_directory(&dir.path().join("store"))
        .with("--cacert", text(&pki.ca()))
        .with("--cert", text(&own.cert))
        .with("--key", text(&own.key));
    let agents = cluster.client_urls().into_iter().map(|url| agent.with("--endpoints", &url));
    let mut fleet = Fleet::start(Vec::from_iter(agents), &QUICK).await;
    let expected = ["server and peer certificate of m1, m2, m3 expires in 9d", "Renew it"];
    assert_shows(&fleet.text_of("certificate_expiring").await, &expected);
    fleet.restart(0).await;
    sleep(Duration::from_secs(12)).await;
    pki.issue(&server).expect("a certificate");
    fleet.text_of("certificate_renewed").await;
    fleet.assert_heard(&["certificate_expiring", "certificate_renewed"]).await;
}

/// Returns the inbox of two standbys, once it has heard of a key loss that `active` has found.
async fn lose_keys(stage: &Stage, active: &Agent) -> Inbox {
    put_many(&stage.client, "k", 20, 10).await;
    let flags = ["--schedule=@every 2s", "--lease-duration=6s"];
    let active = Observed::start(active, &flags);
    active.until_healthy("active").await;
    let inbox = Inbox::start().await;
    let standbys = [(); 2].map(|()| Observed::start(&inbox.attach(&stage.agent), &flags));
    for standby in &standbys {
        standby.until_healthy("standby").await;
    }
    delete_prefix(&stage.client, "k").await;
    let loss = inbox.wait_for("key_loss").await;
    assert_shows(&loss["text"].to_string(), &["from 20 to 0", "backup status"]);
    sleep(ECHO_TIME).await;
    assert_eq!(active.status()["role"], "active");
    inbox
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standbys_webhook_hears_of_a_key_loss() {
    let stage = Stage::start("3.7.4", 1).await;
    assert_eq!(lose_keys(&stage, &stage.agent).await.events(), ["key_loss"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_agent_that_is_still_starting_hears_of_a_key_loss() {
    let stage = Stage::start("3.7.4", 1).await;
    put_many(&stage.client, "k", 20, 10).await;
    let flags = ["--schedule=@every 2s", "--lease-duration=3s"];
    let active = Observed::start(&stage.agent, &flags);
    active.until_healthy("active").await;
    delete_prefix(&stage.client, "k").await;
    active.until(|status| status["key_loss"].is_string()).await;
    sleep(ECHO_TIME).await;
    let inbox = Inbox::start().await;
    let _standby = Observed::start(&inbox.attach(&stage.agent), &flags);
    inbox.wait_for("key_loss").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_standby_posts_what_the_active_agents_webhook_rejects() {
    let stage = Stage::start("3.7.4", 1).await;
    // A bot rejects the generic format.
    let chat = Chat::start(ChatService::Dingtalk, ChatFault::None).await;
    let active = stage.agent.with("--notify-url-file", chat.url_file());
    assert_eq!(lose_keys(&stage, &active).await.events(), ["key_loss"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_standbys_webhook_hears_of_an_alarm() {
    let Stage { client, agent, .. } =
        &Stage::start_with("3.7.4", 1, &["--quota-backend-bytes=1048576"]).await;
    let flags = [YEARLY, QUICK].concat();
    let active = Observed::start(agent, &flags);
    active.until_healthy("active").await;
    let inbox = Inbox::start().await;
    let _standby = Observed::start(&inbox.attach(agent), &flags);
    let value = vec![0; 1 << 20].into();
    let request = pb::PutRequest { key: "large".into(), value, ..Default::default() };
    client.kv().put(request).await.expect_err("no space");
    inbox.wait_for("alarm_raised").await;
    assert_eq!(active.status()["role"], "active");
}
