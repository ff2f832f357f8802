//! `recover` with purged or truncated logs, password authentication, and members that crash at startup.

use std::path::Path;
use std::time::{Duration, Instant};

use testbed::wait::{Polling, until};

use crate::support::{
    Agent, Hook, PASSWORD, QUORATE, Stage, assert_shows, client, get_all, put_many, root_client,
    server_binary, text,
};

/// Quorate starts to commit a write to its database within a second. The rest allows for a busy disk.
const FLUSH_TIME: Duration = Duration::from_secs(3);

/// Enough 1 MB values to fill more than one WAL segment.
const N_LARGE: usize = 100;

/// A recovery of the member `m1`.
fn recovery(version: &str, stage: &Stage, hook: &Hook) -> Agent {
    stage.recovery(&Agent::default()).with_server(version).with_hook(hook).with("--wait", "60")
}

/// A busy cluster has purged the start of its WAL, including the entries that added the members.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recovers_from_a_purged_wal() {
    let purge = ["--snapshot-count=10", "--snapshot-catchup-entries=5", "--max-wals=1"];
    let mut stage = Stage::start_with(QUORATE, 3, &purge).await;
    let revision = put_many(&stage.client, "k", N_LARGE, 1_000_000).await;
    let wal = stage.data_dir().join("member/wal");
    let first = wal.join("0000000000000000-0000000000000000.wal");
    until("the log to be purged", Polling::secs(60).every_ms(100), async || !first.exists()).await;
    // The survivor may lag. Once an entry commits without m2, the survivor's log has everything.
    stage.cluster.kill(1);
    let survivor = client(&stage.cluster.members[0].client_url).await;
    let has_quorum = async || survivor.lease().grant(600, 0).await.is_ok();
    until("a quorum", Polling::secs(60).every_ms(100), has_quorum).await;
    stage.cluster.kill_all();

    let hook = Hook::new(QUORATE);
    let agent = recovery(QUORATE, &stage, &hook);
    agent.run(&["recover", "--yes"]).await.ok();
    let recovered = client(&stage.cluster.members[0].client_url).await;
    // A response of this size takes a while.
    let (pairs, now) = get_all(&recovered.with_timeout(None)).await;
    assert_eq!((pairs.len(), now), (N_LARGE, revision + 1_000_000_000));
    assert_eq!(recovered.cluster().member_list().await.expect("a list").members.len(), 3);
}

/// With password auth, all members are recovered. A learner cannot authenticate clients, so the recovery must not wait for that.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recovers_quorate_with_password_auth() {
    recovers_with_password_auth(QUORATE).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recovers_etcd_with_password_auth() {
    recovers_with_password_auth("3.7.4").await;
}

async fn recovers_with_password_auth(version: &str) {
    let mut stage = Stage::start(version, 3).await;
    put_many(&stage.client, "k", 20, 10).await;
    stage.cluster.enable_auth(PASSWORD).await;
    // Every acknowledged write is on two of the three members, but the first member may not be one of them. The read
    // waits until it has caught up, and the pause lets it log the writes.
    get_all(&root_client(&stage.cluster.members[0].client_url, PASSWORD).await).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    stage.cluster.kill_all();

    let hook = Hook::new(version);
    let password = stage.path("password");
    let login = |agent: Agent| agent.with_variable("ETCDCTL_USER", &format!("root:{PASSWORD}"));
    let inheriting = login(recovery(version, &stage, &hook));
    let agent = inheriting.with_login("root", &password);

    // A wrong password is reported at once, without retries. The flags win over etcdctl's variables.
    std::fs::write(&password, "wrong\n").expect("written");
    let began = Instant::now();
    agent.run(&["recover", "--yes"]).await.fails_with(7, "--password-file");
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());

    std::fs::write(&password, format!("{PASSWORD}\r\n")).expect("written");
    let agent = if version == QUORATE { agent } else { inheriting };
    let report = agent.run(&["recover", "--yes", "-v"]).await.ok().stdout;
    assert!(!report.contains("pass --user"), "{report}");
    let drill = login(Agent::default()).with_server(version);
    let snapshot = stage.path("work/snapshot.db");
    let drilled =
        drill.backup(&["drill", "--from-file", text(&snapshot), "--output", "json"]).await;
    assert!(drilled.ok().json()["hash_kv"].is_u64(), "only root may request a hash");
    let recovered = root_client(&stage.cluster.members[1].client_url, PASSWORD).await;
    assert_eq!(get_all(&recovered).await.0.len(), 20);
    let members = recovered.cluster().member_list().await.expect("a list").members;
    assert_eq!(members.iter().filter(|member| !member.is_learner).count(), 3);
}

/// The error includes the end of the member's log.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_crash_at_startup_is_reported_immediately() {
    let mut stage = Stage::start(QUORATE, 3).await;
    put_many(&stage.client, "k", 3, 10).await;
    // The members' client URLs are in the database shortly after they were published.
    tokio::time::sleep(FLUSH_TIME).await;
    stage.cluster.kill_all();

    let hook = Hook::new(QUORATE);
    let works = std::fs::read_to_string(hook.script()).expect("the script");
    let agent = recovery(QUORATE, &stage, &hook);
    // Delay the crash. The agent can find the member's log path only while the process is alive, and on a busy host it
    // looks some time after the hook exits.
    let binary = server_binary(QUORATE).display().to_string();
    let dies_late = works.replace(&binary, &format!(r#"sh -c 'sleep 2; exec "$@"' sh {binary}"#));
    // First the member that is restored, then one that joins it.
    let for_m2 = dies_late
        .replace("--name", r#"$([ "$QUORATE_RECOVER_NAME" = m2 ] && echo --no-such-flag) --name"#);
    for (broken, name) in
        [(dies_late.replace("--name", "--no-such-flag --name"), "m1"), (for_m2, "m2")]
    {
        hook.write(&broken);
        let began = Instant::now();
        let output = agent.run(&["recover", "--yes"]).await.fails(8);
        assert_shows(&output.stderr, &[&format!("{name} exited with exit code")]);
        assert!(output.stderr.contains("no-such-flag"), "its log is shown: {}", output.stderr);
        assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    }
    hook.write(&works);
    agent.run(&["recover", "--yes"]).await.ok();
}

/// The survivor's WAL ends before its database's applied index. The plan reports that, and the remaining data is recovered.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_truncated_log_is_reported() {
    let mut stage = Stage::start(QUORATE, 1).await;
    put_many(&stage.client, "k", 50, 10).await;
    // Wait until the database has every write.
    tokio::time::sleep(FLUSH_TIME).await;
    stage.cluster.kill(0);
    cut_log(stage.data_dir());

    let hook = Hook::new(QUORATE);
    let agent = recovery(QUORATE, &stage, &hook);
    agent.run(&["recover", "--dry-run"]).await.ok().prints("this disk has lost");
    agent.run(&["recover", "--yes"]).await.ok();
    assert_eq!(get_all(&stage.cluster.client().await).await.0.len(), 50);
}

/// A quota that is too small is reported at once, before a client hits it. A given quota appears in the start commands and is passed to the
/// hook.
#[tokio::test(flavor = "multi_thread")]
async fn an_insufficient_quota_is_reported() {
    let mut stage = Stage::start(QUORATE, 1).await;
    put_many(&stage.client, "k", 20, 1_000_000).await;
    tokio::time::sleep(FLUSH_TIME).await;
    stage.cluster.kill(0);

    let hook = Hook::new(QUORATE);
    let small = recovery(QUORATE, &stage, &hook).with("--quota-backend-bytes", "8000000");
    small.run(&["recover", "--dry-run", "-v"]).await.ok().prints("--quota-backend-bytes 8000000");
    let output = small.run(&["recover", "--yes"]).await.fails(7);
    assert_shows(&output.stderr, &["m1 rejects writes", "larger --quota-backend-bytes"]);
}

/// For a database above the default quota, the start commands set a larger one, and the cluster accepts writes at once.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_large_database_gets_its_quota() {
    let quota = ["--quota-backend-bytes=8589934592"];
    let mut stage = Stage::start_with(QUORATE, 1, &quota).await;
    let writers = (0..8).map(|writer| {
        let url = stage.cluster.members[0].client_url.clone();
        tokio::spawn(async move {
            put_many(&client(&url).await, &format!("k{writer}"), 270, 1_000_000).await
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.expect("written");
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    stage.cluster.kill(0);

    let hook = Hook::new(QUORATE);
    let agent = recovery(QUORATE, &stage, &hook);
    let plan = agent.run(&["recover", "--dry-run", "-v"]).await.ok().stdout;
    assert!(plan.contains("--quota-backend-bytes 8589934592"), "{plan}");
    let report = agent.run(&["recover", "--yes", "-v"]).await.ok().stdout;
    println!("{report}");
    put_many(&stage.cluster.client().await, "after", 3, 1_000_000).await;
}

/// Zeroes the second half of the written WAL, like a disk that ignores fsync.
fn cut_log(data_dir: &Path) {
    let path = data_dir.join("member/wal/0000000000000000-0000000000000000.wal");
    let mut bytes = std::fs::read(&path).expect("a log");
    let end = bytes.iter().rposition(|byte| *byte != 0).expect("records") + 1;
    bytes[(end / 2).next_multiple_of(512)..end].fill(0);
    std::fs::write(&path, bytes).expect("written");
}
