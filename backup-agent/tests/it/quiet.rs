//! A healthy cluster raises no alarm, although compaction removes the evidence of its continuity.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use quorate_client::Client;
use testbed::wait::{Polling, require, until};

use crate::support::{
    Agent, BUCKET, Cluster, FaultyS3Proxy, Inbox, Observed, ProxyFault, Running, Stage, StrictS3,
    assert_shows, client, compact, delete, get_all, put, put_leased, put_many, temp_dir, text,
};

/// Returns the timeline of the first backup that includes the revision.
async fn backed_up(store: &Agent, revision: i64) -> String {
    let what = format!("a backup of revision {revision}");
    until(&what, Polling::secs(90).every_ms(200), async || {
        let listed = store.list().await;
        let mut backups = listed["backups"].as_array().expect("backups").iter();
        let found =
            backups.find(|backup| backup["snapshot"]["revision"].as_i64() >= Some(revision));
        found.map(|found| found["cluster_id"].to_string()).ok_or_else(|| listed.to_string())
    })
    .await
}

/// Most keys are leased, and vanish every other day.
async fn churn_leases(member: &Client, day: i64) {
    if day % 2 == 1 {
        member.lease().grant(3600, day).await.expect("a lease");
        for n in 0..20 {
            put_leased(member, &format!("event{n}"), "", day).await;
        }
    } else {
        member.lease().revoke(day - 1).await.expect("revoked");
    }
}

/// Each day has a few writes, a compaction and a backup.
#[tokio::test(flavor = "multi_thread")]
async fn a_compressed_week_raises_no_alarm() {
    let Stage { client, store, agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    let alarms = dir.path().join("alarms");
    let hook = format!("echo $QUORATE_NOTIFY_TEXT >> {}", text(&alarms));
    let agent = agent.with("--on-failure", &hook);
    put_many(client, "permanent", 12, 1).await;
    agent.backup(&["now"]).await.ok();
    let mut running =
        Running::start(&agent, &["--schedule", "@every 2s", "--delta-every", "200ms"]);
    store.wait_recording().await;
    let timeline = backed_up(store, put(client, "a", "0").await).await;
    for day in 1..=7_i64 {
        churn_leases(client, day).await;
        let revision = put(client, "a", "1").await;
        store.wait_recorded(revision).await;
        compact(client, revision).await;
        assert_eq!(backed_up(store, put(client, "a", "2").await).await, timeline, "day {day}");
    }
    running.terminate();
    let listed = store.list().await;
    assert_eq!(listed["key_losses"], serde_json::json!([]));
    assert_eq!(std::fs::read_to_string(alarms).unwrap_or_default(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_past_is_readable_across_unknown_boundaries() {
    let Stage { client, store, agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    let first = put(client, "/app/gone", "1").await.to_string();
    agent.backup(&["now"]).await.ok();
    delete(client, "/app/gone").await;
    let mut last = 0;
    for _ in 0..3 {
        let mut recorder = Running::recorder(agent, "200ms");
        store.wait_recorded(put(client, "/app/a", "recorded").await).await;
        recorder.terminate();
        last = put(client, "/app/a", "missed").await;
        compact(client, last).await;
        let taken = agent.backup(&["now", "--output", "json"]).await.ok();
        assert_eq!(taken.json()["lineage"]["origin"]["cause"], "unproved");
        assert!(!taken.stderr.contains("new timeline"), "{}", taken.stderr);
    }
    let history = store.run(&["history", "/app/", "--deletions"]).await.ok().stdout;
    assert_shows(&history, &["deleted  /app/gone", "5-5, 7-7, 9-9"]);
    let diff = store
        .backup(&["diff", "/app/", "--revision", &first, "--to-revision", &last.to_string()])
        .await;
    assert!(diff.stdout.contains("/app/gone"), "{}", diff.stderr);
    store.backup(&["fetch", "--revision", "4", text(&dir.path().join("s.db"))]).await.ok();
}

const KEEP_LAST: usize = 3;

/// Three agents on one bucket, and what an operator's monitoring reports about them.
struct Fleet {
    /// Bypasses the proxy, so that `check` also judges the store during the agents' outage.
    store: Agent,
    proxy: FaultyS3Proxy,
    agent: Agent,
    /// An agent is not listed while it restarts.
    running: Mutex<Vec<Observed>>,
    alarms: Mutex<BTreeSet<String>>,
}

impl Fleet {
    async fn start_agent(&self) {
        let flags = ["--delta-every=500ms", "--keep-deltas=15s", "--lease-duration=10s"];
        let agent = self.agent.with("--keep-last", &KEEP_LAST.to_string());
        let started = Observed::start(&agent.with("--schedule", "@every 3s"), &flags);
        started
            .until(|status| status["healthy"] == true && status["recorded_at"].is_string())
            .await;
        self.running.lock().expect("the lock").push(started);
    }

    async fn restart_oldest_agent(&self) {
        let oldest = self.running.lock().expect("the lock").remove(0);
        oldest.stop().await;
        self.start_agent().await;
    }

    fn statuses(&self) -> Vec<serde_json::Value> {
        self.running.lock().expect("the lock").iter().map(Observed::status).collect()
    }

    async fn monitor(&self) {
        loop {
            let checked = self.store.backup(&["check"]).await;
            let failure = (checked.code != 0).then_some(checked.stderr);
            self.alarms.lock().expect("the lock").extend(failure);
            for _ in 0..10 {
                // An outage of the store shows while it lasts, but must leave the agents ready.
                let is_outage = |status: &serde_json::Value| {
                    status["ready"] == true && status["problem"].to_string().contains("s3://")
                };
                let statuses = self.statuses().into_iter();
                let unhealthy =
                    statuses.filter(|status| status["healthy"] != true && !is_outage(status));
                let problems =
                    unhealthy.map(|status| format!("{}: {}", status["role"], status["problem"]));
                self.alarms.lock().expect("the lock").extend(problems);
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }

    /// Lasts until every agent has given up on the lease.
    async fn store_outage(&self, cluster: &Cluster) {
        self.proxy.set(ProxyFault::Refuse("", 503, "ServiceUnavailable"));
        write_and_compact(cluster).await;
        until("uncoordinated agents", Polling::secs(60).every_ms(100), async || {
            let statuses = self.statuses();
            require(
                statuses.iter().all(|status| status["role"] == "uncoordinated"),
                format!("{statuses:#?}"),
            )
        })
        .await;
        self.proxy.set(ProxyFault::None);
    }

    async fn week(&self, cluster: &mut Cluster) {
        for day in 1..=7 {
            eprintln!("day {day}");
            churn_leases(&cluster.client().await, day).await;
            for index in 0..3 {
                match day {
                    1 => cluster.restart_as(index, "3.6.18").await,
                    // An election is short, so it takes many for one to coincide with a backup.
                    2 => {
                        for _ in 0..30 {
                            move_leader(cluster).await;
                            tokio::time::sleep(Duration::from_millis(100)).await;
                        }
                    }
                    3 if index == 0 => self.store_outage(cluster).await,
                    4 => self.restart_oldest_agent().await,
                    5 => cluster.restart_as(index, "3.7.4").await,
                    6 => {
                        let member = client(&cluster.members[index].client_url).await;
                        member.maintenance().defragment().await.expect("defragmented");
                    }
                    _ => {}
                }
                write_and_compact(cluster).await;
            }
            backed_up(&self.store, write_and_compact(cluster).await).await;
        }
        // Retention also keeps the base of the deltas, and its successor.
        until("retention", Polling::secs(60).every_ms(500), async || {
            let listed = self.store.list().await;
            require(listed["backups"].as_array().expect("backups").len() <= KEEP_LAST + 2, listed)
        })
        .await;
    }
}

/// Does not wait for the recorder before it compacts.
async fn write_and_compact(cluster: &Cluster) -> i64 {
    let leader = client(&cluster.members[cluster.leader().await].client_url).await;
    let revision = put_many(&leader, "busy", 2, 1).await;
    compact(&leader, revision).await;
    revision
}

async fn move_leader(cluster: &Cluster) {
    let index = cluster.leader().await;
    let next = client(&cluster.members[(index + 1) % 3].client_url).await;
    let header = next.maintenance().status().await.expect("a status").header.expect("a header");
    let leader = client(&cluster.members[index].client_url).await;
    leader.maintenance().move_leader(header.member_id).await.expect("a new leader");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_week_of_maintenance_raises_no_alarm() {
    let mut cluster = Cluster::start("3.6.18", 3).await;
    put_many(&cluster.client().await, "permanent", 12, 1).await;
    let (server, inbox) = (StrictS3::start().await, Inbox::start().await);
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let agent = Agent::with_s3_at(&proxy.url, "b").at(&cluster);
    let (agent, store) = (inbox.attach(&agent), Agent::with_s3_at(&server.url, "b"));
    let fleet = Fleet { store, proxy, agent, running: Mutex::default(), alarms: Mutex::default() };
    for _ in 0..3 {
        fleet.start_agent().await;
    }
    tokio::select! {
        () = Box::pin(fleet.week(&mut cluster)) => {}
        () = fleet.monitor() => {}
    }
    drop(fleet.running);
    let objects = server.client().list_objects_v2().bucket(BUCKET).send().await.expect("listed");
    let names = objects.contents().iter().filter_map(|object| object.key());
    let mut alarms = fleet.alarms.into_inner().expect("the lock");
    alarms.extend(names.filter(|name| name.ends_with(".pin")).map(str::to_owned));
    alarms.extend(inbox.events());
    assert!(alarms.is_empty(), "{alarms:#?}");

    let dir = temp_dir();
    let data_dir = dir.path().join("data");
    fleet.store.backup(&["restore", "latest", "--data-dir", text(&data_dir)]).await.ok();
    let restored = crate::point_in_time::keys_in(&data_dir);
    let (live, _) = get_all(&cluster.client().await).await;
    assert!(restored.values().map(|kv| kv.mod_revision).eq(live.values().map(|live| live.1)));
}
