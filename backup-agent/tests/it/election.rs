//! Several agents on one store: one works, and another takes over.

use std::net::Ipv4Addr;

use quorate_backup::store::{S3Store, SnapshotStore};
use rustix::process::Signal;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::support::{
    Agent, BUCKET, Cluster, FaultyS3Proxy, Observed, ProxyFault, Stage, StrictS3, YEARLY, put_many,
    s3_options, temp_dir, text,
};

fn recorder(agent: &Agent, lease: &str) -> Observed {
    let flags = ["--delta-every", "200ms", "--lease-duration", lease];
    Observed::start(agent, &[&YEARLY[..], &flags].concat())
}

/// On S3, with a key that cannot delete.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_standby_takes_over_from_a_frozen_agent() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    proxy.set(ProxyFault::Refuse("DELETE", 403, "AccessDenied"));
    let store = Agent::with_s3_at(&proxy.url, "b");
    let agent = store.at(&cluster);
    let first = recorder(&agent, "8s");
    first.until_healthy("active").await;
    // A standby is unhealthy only until it sees a renewal, so hold the renewals back.
    first.signal(Signal::STOP);
    let second = recorder(&agent, "8s");
    assert_eq!(second.until(|status| status["role"] == "standby").await["healthy"], false);
    first.signal(Signal::CONT);
    let standby = second.until_healthy("standby").await;
    assert_eq!(standby["last_success_at"], first.status()["last_success_at"]);
    second.assert_metrics(&["active 0", "healthy 1", "failures 0", "last_success_timestamp"]).await;
    assert_eq!(store.n_backups().await, 1);
    agent.backup(&["now"]).await.ok();
    agent.backup(&["run", "--runs", "1", "--schedule", "* * * * * *"]).await.ok();

    first.signal(Signal::STOP);
    let last = put_many(&cluster.client().await, "k", 5, 10).await;
    second.until(|status| status["role"] == "active" && status["recorded_revision"] == last).await;
    first.signal(Signal::CONT);
    first.until_healthy("standby").await;
    assert_eq!(store.n_backups().await, 3);
    let target = temp_dir();
    let restore = store.with("--data-dir", text(&target.path().join("data")));
    restore.backup(&["restore", "--revision", &last.to_string()]).await.ok();
}

/// The first two agents use a lease duration that is longer than the test's timeout, so neither
/// takeover can be caused by an expired lease.
#[tokio::test(flavor = "multi_thread")]
async fn a_restart_and_a_clean_stop_do_not_wait_for_expiry() {
    let Stage { agent, .. } = &Stage::start("3.7.4", 1).await;
    recorder(agent, "1h").until_healthy("active").await;
    let restarted = recorder(agent, "1h");
    restarted.until_healthy("active").await;
    let standby = recorder(agent, "3s");
    standby.until(|status| status["role"] == "standby").await;
    restarted.signal(Signal::TERM);
    standby.until_healthy("active").await;
    assert_eq!(restarted.until(|status| status["state"] == "stopped").await["healthy"], false);
}

/// Forwards a new port to `url`. Aborting the task cuts every connection.
async fn forward(url: &str) -> (String, JoinHandle<()>) {
    let upstream = url.trim_start_matches("http://").to_owned();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let task = tokio::spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut near, _)) = listener.accept().await {
            let mut far = TcpStream::connect(&upstream).await.expect("a member");
            connections
                .spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    (url, task)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_cannot_reach_the_cluster_is_replaced() {
    let Stage { cluster, store, agent, .. } = &Stage::start("3.7.4", 1).await;
    let (url, link) = forward(&cluster.endpoints()).await;
    let first = recorder(&store.with("--endpoints", &url), "6s");
    first.until_healthy("active").await;
    let second = recorder(agent, "6s");
    second.until_healthy("standby").await;
    link.abort();
    second.until_healthy("active").await;
    let cut_off = first.until_problem("standby cannot reach").await;
    assert_eq!(cut_off["role"], "standby");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn one_agent_works_after_the_cluster_id_has_changed() {
    let Stage { cluster, agent, .. } =
        &mut Stage::start_with("3.7.4", 1, &["--initial-cluster-token=old"]).await;
    let agent = agent.with("--overdue-after", "5s");
    let first = recorder(&agent, "6s");
    let old = first.until(|status| status["timeline"].is_string()).await["timeline"].clone();
    let second = recorder(&agent, "6s");
    second.until_healthy("standby").await;
    cluster.kill(0);
    second.until_problem("the active agent").await;
    std::fs::remove_dir_all(&cluster.members[0].data_dir).expect("removed");
    cluster.restart(0).await;
    first
        .until(|one| {
            let other = second.status();
            let mut roles = [one["role"].as_str(), other["role"].as_str()];
            roles.sort();
            roles == [Some("active"), Some("standby")]
                && [one, &other]
                    .iter()
                    .all(|status| status["healthy"] == true && status["timeline"] != old)
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_write_is_rejected_with_and_without_conditional_writes() {
    let server = StrictS3::start().await;
    let proxy = FaultyS3Proxy::start(&server.url).await;
    let keys = temp_dir();
    let options = s3_options(&proxy.url, keys.path());
    for (prefix, fault) in [("with", ProxyFault::None), ("without", ProxyFault::RefuseConditions)] {
        proxy.set(fault);
        let store = S3Store::open(BUCKET, prefix, &options).await.expect("a store");
        assert_eq!(store.observe("l").await.expect("read"), None);
        assert!(store.replace("l", "1".into(), None).await.expect("written"));
        assert!(!store.replace("l", "2".into(), None).await.expect("rejected"));
        let seen = store.observe("l").await.expect("read");
        assert!(store.replace("l", "3".into(), seen.as_ref()).await.expect("written"));
        assert!(!store.replace("l", "4".into(), seen.as_ref()).await.expect("rejected"));
        assert_eq!(store.get_bytes("l", 1).await.expect("read"), "3");
    }
    assert_eq!(proxy.n_refused(), 1, "the condition is sent once, and then left out");
}

/// The test renews the lease in place of an agent that never gets past its start.
#[tokio::test(flavor = "multi_thread")]
async fn a_standby_tolerates_a_starting_agent_for_one_lease_duration() {
    let Stage { agent, store_dir, .. } = &Stage::start("3.7.4", 1).await;
    let taken = agent.back_up().await;
    let lease = store_dir.join(taken["cluster_id"].as_str().expect("an ID")).join("lease.json");
    let renew = |sequence: u64, problem: Option<&str>| {
        let content = serde_json::json!({
            "sequence": sequence, "duration_seconds": 3600, "reach": "quorum", "report": {"problem": problem}
        });
        std::fs::write(lease.with_extension("new"), content.to_string()).expect("written");
        std::fs::rename(lease.with_extension("new"), &lease).expect("renamed");
    };
    renew(1, None);
    let standby = recorder(agent, "3s");
    standby.until(|status| status["role"] == "standby").await;
    renew(2, None);
    standby.until(|status| status["healthy"] == true).await;
    let started = std::time::Instant::now();
    renew(3, Some("the agent is starting"));
    standby.until_problem("reports: the agent is starting").await;
    assert!(started.elapsed().as_secs() >= 3);
}
