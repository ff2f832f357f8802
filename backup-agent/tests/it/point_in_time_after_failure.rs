//! Point-in-time restore after a recovery under a running agent, a store outage, and a damaged backup.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_client::Client;
use rustix::process::{Pid, Signal, kill_process};
use testbed::wait::{Polling, require, until};

use crate::support::{
    Agent, BUCKET, Cluster, Fault, Hook, Observed, PASSWORD, QUORATE, Running, S3Server, Stage,
    StrictS3, YEARLY, flip_a_bit, put_many, root_client, temp_dir, text,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

async fn keep_writing(member: &Client) {
    loop {
        put_many(member, "k", 5, 10).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits for a backup of the cluster that replaced the first one.
async fn wait_for_second_cluster(store: &Agent) {
    until("a backup of the new cluster", Polling::new(WAIT_TIMEOUT).every_ms(100), async || {
        let listed = store.list().await;
        let backups = listed["backups"].as_array().expect("backups").iter();
        let clusters: BTreeSet<_> =
            backups.map(|backup| backup["cluster_id"].to_string()).collect();
        require(clusters.len() == 2, listed)
    })
    .await;
}

/// A running agent switches to the recovered cluster, even with password auth. Its old auth token contains a Raft index
/// that the new members have not reached, so requests with that token would hang.
async fn an_agent_follows_a_recovery(version: &str) {
    let Stage { cluster, store, agent, dir, .. } = &mut Stage::start(version, 1).await;
    put_many(&cluster.client().await, "k", 300, 10).await;
    cluster.enable_auth(PASSWORD).await;
    let password = dir.path().join("password");
    std::fs::write(&password, PASSWORD).expect("written");
    let agent = agent.with_login("root", &password);
    let recorder = Running::recorder(&agent, "200ms");
    store.wait_for_backups(1).await;
    let endpoints = cluster.endpoints();
    let put = async |key: &str| {
        let client = root_client(&endpoints, PASSWORD).await;
        put_many(&client, key, 5, 10).await
    };
    store.wait_recorded(put("before").await).await;
    cluster.kill(0);

    let hook = Hook::new(version);
    let recover = Agent::default()
        .with_survivor(&cluster.members[0])
        .recovering_into(dir.path())
        .with_server(version)
        .with_hook(&hook)
        .with_login("root", &password);
    recover.run(&["recover", "--yes"]).await.ok();
    put("after").await;
    wait_for_second_cluster(store).await;
    // What is written from now on belongs to the new cluster.
    let last = put("later").await;
    store.wait_recorded(last).await;
    drop(recorder);
    let restored = store
        .with("--data-dir", text(&dir.path().join("restored")))
        .with("--revision", &last.to_string());
    assert_eq!(restored.report(&["restore"]).await["state_revision"], last);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_agent_follows_a_recovery_of_etcd() {
    an_agent_follows_a_recovery("3.7.4").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_agent_follows_a_recovery_of_quorate() {
    an_agent_follows_a_recovery(QUORATE).await;
}

/// One of two stores rejects writes, and the newest backup is damaged. Every revision still restores, and `check` reports the store.
#[tokio::test(flavor = "multi_thread")]
async fn every_revision_restores_despite_a_failing_store() {
    let cluster = Cluster::start(QUORATE, 1).await;
    let member = cluster.client().await;
    put_many(&member, "k", 5, 10).await;
    let dir = temp_dir();
    let (good, bad) = (dir.path().join("good"), dir.path().join("bad"));
    std::fs::write(&bad, "not a directory").expect("written");
    let both = format!("file://{},file://{}", text(&bad), text(&good));
    let take = Agent::default().with("--store", &both).with("--stores-needed", "1");
    let store = Agent::with_directory(&good);
    let mut recorder = Running::recorder(&take.at(&cluster), "200ms");
    store.wait_for_backups(1).await;
    let middle = put_many(&member, "a", 5, 10).await;
    store.wait_recorded(middle).await;
    store.at(&cluster).backup(&["now"]).await.ok();
    let last = put_many(&member, "b", 5, 10).await;
    store.wait_recorded(last).await;
    recorder.terminate();

    let listed = store.list().await;
    let newest = listed["backups"].as_array().expect("backups").last().expect("two").clone();
    let object = good.join(newest["snapshot"]["object"].as_str().expect("a name"));
    flip_a_bit(&object);
    let restored = store
        .with("--data-dir", text(&dir.path().join("restored")))
        .with("--revision", &last.to_string());
    assert_eq!(restored.report(&["restore"]).await["state_revision"], last);

    let wanted = Agent::default().with("--store", &both);
    wanted.backup(&["check"]).await.fails_with(9, text(&bad));
    take.backup(&["check"]).await.ok();
}

/// Each round of this recorder has changes to store, so it never confirms its position while idle.
#[tokio::test(flavor = "multi_thread")]
async fn recording_of_a_busy_cluster_is_confirmed_despite_a_failing_store() {
    let cluster = Cluster::start(QUORATE, 1).await;
    let member = cluster.client().await;
    let dir = temp_dir();
    let (good, bad) = (dir.path().join("good"), dir.path().join("bad"));
    std::fs::write(&bad, "not a directory").expect("written");
    let both = format!("file://{},file://{}", text(&bad), text(&good));
    let agent = Agent::default().with("--store", &both).with("--stores-needed", "1");
    let connected = agent.at(&cluster);
    connected.backup(&["now"]).await.ok();
    put_many(&member, "k", 5, 10).await;

    let _recorder = Running::recorder(&connected, "200ms");
    tokio::select! {
        () = agent.wait_recording() => {}
        () = keep_writing(&member) => {}
    }
    agent.backup(&["check"]).await.ok();
}

/// With this `--store-timeout`, a single wait for the hung store would stop the recording for the rest of the test.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_hung_store_does_not_hold_up_the_other() {
    let Stage { cluster, client, store, store_dir, .. } = &Stage::start(QUORATE, 1).await;
    let s3 = StrictS3::start().await;
    let pid = Pid::from_raw(s3.pid().cast_signed()).expect("a process ID");
    let (local, remote) = (store, Agent::with_s3_at(&s3.url, "p"));
    let both = format!("s3://{BUCKET}/p?endpoint={},file://{}", s3.url, text(store_dir));
    let agent = remote.without_store().with("--store", &both).with("--stores-needed", "1");
    let agent = agent.with("--store-timeout", "3600").at(cluster);
    agent.backup(&["now"]).await.ok();
    let mut recorder = Running::recorder(&agent, "200ms");
    remote.wait_recorded(put_many(client, "before", 3, 10).await).await;

    kill_process(pid, Signal::STOP).expect("paused");
    let mut missed = 0;
    for _ in 0..3 {
        missed = put_many(client, "meanwhile", 3, 10).await;
        local.wait_recorded(missed).await;
    }
    kill_process(pid, Signal::CONT).expect("resumed");
    tokio::select! {
        () = remote.wait_recorded(missed) => {}
        () = keep_writing(client) => {}
    }

    kill_process(pid, Signal::STOP).expect("paused");
    local.wait_recorded(put_many(client, "again", 3, 10).await).await;
    recorder.terminate();
    let _restarted = Running::recorder(&agent, "200ms");
    local.wait_recorded(put_many(client, "after", 3, 10).await).await;
}

/// The agent that saw the store miss the deltas is gone by the time the store returns.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_gap_in_one_store_is_reported_and_closed_after_a_restart() {
    let Stage { cluster, client, store, store_dir, .. } = &Stage::start(QUORATE, 1).await;
    let s3 = S3Server::start().await;
    let (local, remote) = (store, Agent::with_s3(&s3, "p"));
    let stores = format!("s3://{BUCKET}/p?endpoint={},file://{}", s3.url, text(store_dir));
    let both = remote.without_store().with("--store", &stores);
    let agent = both.at(cluster);
    // With this lease, an agent that does not recognize its predecessor would stand by for the rest of the test.
    let flags = [&YEARLY[..], &["--delta-every", "200ms", "--lease-duration", "10m"]].concat();
    let mut first = Running::start(&agent, &flags);
    remote.wait_for_backups(1).await;
    remote.wait_recorded(put_many(client, "before", 3, 10).await).await;

    s3.set_fault(Fault::AllWritesRefused);
    let missed = put_many(client, "meanwhile", 3, 10).await;
    local.wait_recorded(missed).await;
    first.terminate();
    let second = Observed::start(&agent.with("--overdue-after", "2s"), &flags);
    local.wait_recording().await;
    let checked = both.backup(&["check"]).await.fails(9);
    let expected = format!("1 of 2 stores can restore the recorded revision {missed}");
    assert!(checked.stderr.contains(&expected), "{}", checked.stderr);
    both.backup(&["check", "--stores-needed", "1"]).await.ok();
    let is_short = |problem: &str| problem.starts_with("1 of 2 stores have all recorded changes");
    let status = second.until(|status| status["problem"].as_str().is_some_and(is_short)).await;
    assert!(
        status["recording_lacks"].as_str().is_some_and(|stores| stores.contains(BUCKET)),
        "{status}"
    );

    s3.set_fault(Fault::None);
    remote.wait_recorded(missed).await;
    assert!(second.until_healthy("active").await["recording_lacks"].is_null());
    both.backup(&["check"]).await.ok();
}
