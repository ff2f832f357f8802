//! The log messages about raft that operators search for and alert on. Their texts and fields are etcd's.

use std::time::Duration;

use quorate_proto::etcdserverpb::MemberRemoveRequest;
use rustix::process::Signal;
use serde_json::{Value, json};
use testbed::wait::until;
use tokio::time::sleep;

use super::disk::Component;
use super::fixture::{Fixture, TIMEOUT};
use super::pause::put;
use super::{query, rpc};

async fn hex_ids(fixture: &Fixture) -> Vec<String> {
    let mut ids = Vec::new();
    for url in &fixture.urls {
        ids.push(format!("{:x}", rpc::member_id(url).await));
    }
    ids
}

/// Checks that the record has these fields. Lists and booleans may also be logged as their JSON text.
fn assert_fields(record: &Value, expected: &Value) {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(text(&record[name]), text(value), "field {name} of {record}");
    }
}

/// Checks that the field is a duration with a unit, such as `1.2s` or `350ms`.
fn assert_duration(record: &Value, name: &str) {
    let text = record[name].as_str().unwrap_or_default();
    let is_duration = text.starts_with(|c: char| c.is_ascii_digit()) && text.ends_with('s');
    assert!(is_duration, "field {name} of {record}");
}

/// Waits until member `n` has logged a message that starts with `start` and ends with one of `ends`.
async fn wait_for_message(fixture: &Fixture, n: usize, start: &str, ends: &[String]) {
    let matches = |line: &str| {
        let record: Value = serde_json::from_str(line).unwrap_or_default();
        let message = record["msg"].as_str().unwrap_or_default();
        message.starts_with(start) && ends.iter().any(|end| message.ends_with(end))
    };
    let is_logged = async || fixture.process(n).log_text().lines().any(matches).then_some(());
    until(&format!("`{start}` with one of {ends:?}"), TIMEOUT, is_logged).await;
}

/// Waits until the current leader and the `running` members have logged its election. Returns the leader.
async fn election_is_logged(fixture: &Fixture, ids: &[String], running: &[usize]) -> usize {
    let (leader, term) = query::leader(&fixture.urls, TIMEOUT).await;
    let id = &ids[leader];
    fixture.wait_for_log(leader, &format!("{id} became leader at term {term}")).await;
    let changed =
        ids.iter().map(|old| format!(" changed leader from {old} to {id} at term {term}"));
    let ends: Vec<_> = changed.chain([format!(" elected leader {id} at term {term}")]).collect();
    for &n in running {
        wait_for_message(fixture, n, &format!("raft.node: {}", ids[n]), &ends).await;
    }
    leader
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_is_logged() {
    let mut fixture = Fixture::start(&[]);
    let ids = hex_ids(&fixture).await;
    let old = election_is_logged(&fixture, &ids, &[0, 1, 2]).await;
    fixture.cluster.kill(&[old]);
    let survivors = [(old + 1) % 3, (old + 2) % 3];
    election_is_logged(&fixture, &ids, &survivors).await;
    for n in survivors {
        let (id, old_id, log) = (&ids[n], &ids[old], fixture.process(n).log_text());
        let lost = format!("raft.node: {id} lost leader {old_id} at term ");
        let changed = format!("raft.node: {id} changed leader from {old_id} to ");
        assert!(log.contains(&format!("raft.node: {id} elected leader ")), "{log}");
        assert!(log.contains(&lost) || log.contains(&changed), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_changes_are_logged_by_every_member() {
    let fixture = Fixture::start(&["--strict-reconfig-check=false"]);
    let ids = hex_ids(&fixture).await;
    let added = rpc::add_member(&fixture.urls[0], true).await;
    let (header, learner) = (added.header.unwrap(), added.member.unwrap());
    let (cluster_id, learner_id) =
        (format!("{:x}", header.cluster_id), format!("{:x}", learner.id));
    let removal = MemberRemoveRequest { id: learner.id };
    rpc::cluster(&fixture.urls[0]).member_remove(removal).await.unwrap();

    for (n, id) in ids.iter().enumerate() {
        let removed = fixture.wait_for_log(n, "removed member").await;
        let expected = json!({
            "removed-remote-peer-id": learner_id,
            "removed-remote-peer-urls": learner.peer_ur_ls,
        });
        assert_fields(&removed, &expected);
        // Take the last record, because the initial members may have been logged before the learner.
        let added = fixture.logged(n, "added member").pop().expect("`added member` is logged");
        let expected = json!({
            "added-peer-id": learner_id,
            "added-peer-peer-urls": learner.peer_ur_ls,
            "added-peer-is-learner": true,
        });
        assert_fields(&added, &expected);
        let published =
            fixture.wait_for_log(n, "published local member to cluster through raft").await;
        for record in [removed, added, published] {
            assert_fields(&record, &json!({"cluster-id": cluster_id, "local-member-id": id}));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_heartbeat_is_logged() {
    const LATE: &str = "leader failed to send out heartbeat on time; took too long, \
                        leader is overloaded likely from slow disk";
    let fixture = Fixture::start(&[]);
    let ids = hex_ids(&fixture).await;
    // Repeated because a loaded host can stretch the pause until the leader is replaced.
    let (leader, record) = until(&format!("`{LATE}`"), TIMEOUT, async || {
        let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
        sleep(Duration::from_millis(300)).await;
        fixture.process(leader).signal(Signal::STOP).unwrap();
        sleep(Duration::from_millis(500)).await;
        fixture.process(leader).signal(Signal::CONT).unwrap();
        sleep(Duration::from_millis(500)).await;
        Some((leader, fixture.logged(leader, LATE).pop()?))
    })
    .await;
    let expected =
        json!({"level": "warn", "heartbeat-interval": "100ms", "expected-duration": "200ms"});
    assert_fields(&record, &expected);
    assert_duration(&record, "exceeded-duration");
    assert!(record["to"] != ids[leader] && ids.iter().any(|id| record["to"] == *id), "{record}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_read_index_is_logged() {
    // With two members the follower cannot elect another leader, so the read keeps waiting.
    let fixture = Fixture::with_members(2, &[]);
    let (leader, _) = query::leader(&fixture.urls, TIMEOUT).await;
    let url = fixture.urls[1 - leader].clone();
    put(&url, "k", "v").await;
    fixture.process(leader).signal(Signal::STOP).unwrap();
    tokio::spawn(async move { query::get(&url, "k", false, TIMEOUT).await });
    let message = "waiting for ReadIndex response took too long, retrying";
    let record = fixture.wait_for_log(1 - leader, message).await;
    assert_fields(&record, &json!({"level": "warn", "retry-timeout": "500ms"}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_sync_is_logged_once() {
    let fixture = Fixture::with_faulty_disks(1, &[]);
    let url = &fixture.urls[0];
    put(url, "k", "fast").await;
    let disk = fixture.disk(0, Component::Wal);
    disk.slow_down(Duration::from_millis(1200));
    put(url, "k", "first").await;
    put(url, "k", "second").await;
    // A background proposal may still be syncing. Wait, so that its sync finishes before the disk
    // recovers.
    sleep(Duration::from_secs(2)).await;
    disk.recover();
    put(url, "k", "fast").await;

    // Preallocating the next segment also syncs, but no write waits for that.
    let syncs = disk.delayed_syncs().iter().filter(|path| path.ends_with(".wal")).count();
    fixture.wait_for_log(0, "slow fdatasync").await;
    let records = fixture.logged(0, "slow fdatasync");
    for record in &records {
        println!("{record}");
    }
    assert_eq!(records.len(), syncs, "one record for each slow sync");
    for record in &records {
        assert_fields(record, &json!({"level": "warn", "expected-duration": "1s"}));
        assert_duration(record, "took");
    }
}
