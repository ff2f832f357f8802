//! A member's safeguards: corruption checks, automatic recovery from NOSPACE, learner promotion, and downgrades as in etcd.

use super::fixture::{Caller, POLLING, TIMEOUT, configure_member, failed_start};
use super::probes::page;
use crate::support::servers::{launch_both, ours};
use bytes::Bytes;
use quorate_proto::etcdserverpb as pb;
use quorate_proto::mvccpb::KeyValue;
use quorate_storage::{Backend, BackendOptions, Batch, Keyspace};
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;
use testbed::wait::until;
use testbed::{Cluster, programs};

use prost::Message as _;

/// Changes a key's value directly in a stopped member's database.
fn flip(state: &Path, key: &str) {
    let backend = Backend::open(state, BackendOptions::default()).unwrap();
    let mut rows = Vec::new();
    let visit = &mut |row: &[u8], value: &[u8]| {
        rows.push((Bytes::copy_from_slice(row), Bytes::copy_from_slice(value)));
        ControlFlow::Continue(())
    };
    backend.scan(Keyspace::Key, &[], None, visit).unwrap();
    let mut batch = Batch::housekeeping();
    let mut n_flipped = 0;
    for (row, value) in rows {
        let mut kv = KeyValue::decode(value).unwrap();
        if kv.key == key {
            kv.value = "flipped".into();
            batch.put(Keyspace::Key, row, kv.encode_to_vec());
            n_flipped += 1;
        }
    }
    assert_eq!(n_flipped, 1, "no row of {key}");
    backend.write(batch).unwrap();
    backend.close().unwrap();
}

/// Waits until the member has applied every acknowledged write, and returns its ID.
async fn id_once_caught_up(url: &str) -> u64 {
    let read = pb::RangeRequest { key: "any".into(), ..Default::default() };
    let response = Caller::to(url).await.kv().range(read).await.unwrap();
    response.into_inner().header.unwrap().member_id
}

/// Writes keys, stops the third member and changes one of its values. Returns a client of the first, and the third's ID.
async fn damage_third_member(cluster: &mut Cluster) -> (Caller, u64) {
    let caller = Caller::to(&cluster.members[0].client_url).await;
    caller.put_keys("k", 20, "sound").await;
    let third = &mut cluster.members[2];
    let id = id_once_caught_up(&third.client_url).await;
    third.process.stop(Duration::from_secs(20)).unwrap();
    flip(&third.data_dir.join("member/snap/state"), "k7");
    (caller, id)
}

/// Waits for an alarm, which must be CORRUPT for this member and no other.
async fn assert_only_corrupt(caller: &Caller, member_id: u64) {
    let alarms = until("the CORRUPT alarm", POLLING, async || {
        Some(caller.alarms().await).filter(|alarms| !alarms.is_empty())
    });
    assert_eq!(alarms.await, [pb::AlarmMember { member_id, alarm: 2 }]);
}

/// A member that was corrupted while stopped does not start next to two healthy ones. With the startup check disabled, the
/// leader detects it and raises CORRUPT for that member only, and writes are rejected.
#[tokio::test]
async fn damaged_data_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 3, &["--corrupt-check-time=500ms"]);
    let (caller, damaged) = damage_third_member(&mut cluster).await;

    let process = &mut cluster.members[2].process;
    let refused = failed_start(process);
    assert!(refused.contains("found data inconsistency with peers"), "{refused}");
    assert!(refused.contains("exit status: 1"), "{refused}");

    process.add_argument("--feature-gates=InitialCorruptCheck=false");
    process.start().unwrap();
    assert_only_corrupt(&caller, damaged).await;
    let status = caller.put("k", "v").await.unwrap_err();
    assert_eq!(
        (status.code(), status.message()),
        (tonic::Code::DataLoss, "etcdserver: corrupt cluster")
    );
    let read = pb::RangeRequest { key: "k1".into(), ..Default::default() };
    assert_eq!(caller.kv().range(read).await.unwrap().into_inner().count, 1);
}

/// Compaction hashes are compared too, so the corrupt member is found after the next compaction.
#[tokio::test]
async fn damaged_data_is_found_by_compactions() {
    let dir = tempfile::tempdir().unwrap();
    let flags = [
        "--corrupt-check-time=0",
        "--compact-hash-check-time=300ms",
        "--feature-gates=InitialCorruptCheck=false,CompactHashCheck=true",
    ];
    let mut cluster = ours(dir.path(), 3, &flags);
    let (caller, damaged) = damage_third_member(&mut cluster).await;
    cluster.members[2].process.start_and_wait(TIMEOUT).unwrap();
    let compaction = pb::CompactionRequest { revision: 15, physical: true };
    caller.kv().compact(compaction).await.unwrap();
    assert_only_corrupt(&caller, damaged).await;
}

/// A full member rejects writes. Once keys are deleted and compacted, it defragments, disarms its alarm and accepts writes
/// without an operator.
#[tokio::test]
async fn nospace_recovers_automatically() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--quota-backend-bytes=16777216", "--nospace-disarm-after=1s"];
    let cluster = ours(dir.path(), 1, &flags);
    let caller = Caller::to(&cluster.client_urls()[0]).await;
    let value = Bytes::from(vec![b'x'; 512 << 10]);
    let mut n = 0;
    let status = loop {
        if let Err(status) = caller.put(&format!("big{n}"), value.clone()).await {
            break status;
        }
        n += 1;
        assert!(n < 1000, "the quota is not enforced");
    };
    assert_eq!(status.message(), "etcdserver: mvcc: database space exceeded");
    assert_eq!(caller.alarms().await.len(), 1);
    // Long enough for the alarm to be disarmed, if that wrongly happened while the member is still full.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(caller.alarms().await.len(), 1);
    let all = pb::DeleteRangeRequest { key: "big".into(), range_end: "bih".into(), prev_kv: false };
    let deleted = caller.kv().delete_range(all).await.unwrap().into_inner();
    let revision = deleted.header.unwrap().revision;
    let compaction = pb::CompactionRequest { revision, physical: true };
    caller.kv().compact(compaction).await.unwrap();
    let caller = &caller;
    until("the end of the alarm", POLLING, async || caller.alarms().await.is_empty()).await;
    caller.put("k", "v").await.unwrap();
    let url = &cluster.client_urls()[0];
    let metrics = page(url.trim_start_matches("http://"), "/metrics", TIMEOUT).unwrap();
    assert!(!metrics.contains("_defrag_duration_seconds_count 0"), "{metrics}");
}

/// Validating, enabling and cancelling a downgrade give the same responses, cluster version and storage version as in etcd.
#[tokio::test]
async fn downgrade_responses_match_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--downgrade-check-time=300ms"];
    let [quorate, etcd] = launch_both(dir.path(), 1, &flags);
    let our = downgrade(&Caller::to(&quorate.client_urls()[0]).await).await;
    let their = downgrade(&Caller::to(&etcd.client_urls()[0]).await).await;
    for (our, their) in our.iter().zip(&their) {
        assert_eq!(our, their);
    }
    assert_eq!(our.len(), their.len());
}

async fn downgrade(caller: &Caller) -> Vec<String> {
    let ask = |action, version: &'static str| async move {
        let request = pb::DowngradeRequest { action, version: version.to_owned() };
        match caller.maintenance().downgrade(request).await {
            Ok(answer) => format!("{action} {version}: {}", answer.into_inner().version),
            Err(status) => {
                format!("{action} {version}: {:?} {}", status.code(), status.message())
            }
        }
    };
    let reach = |storage: &'static str| async move {
        until("the storage version", POLLING, async || {
            let status = caller.status().await;
            (status.storage_version == storage)
                .then(|| format!("{:?} {}", status.downgrade_info, status.storage_version))
        })
        .await
    };
    let mut output = Vec::new();
    output.push(reach("3.7.0").await);
    for version in ["3.6", "3.6.0", "3.6.9", "3.7", "3.5", "x", "3", "3.6.0.1", ""] {
        output.push(ask(0, version).await);
    }
    output.push(ask(2, "").await);
    output.push(ask(1, "3.5").await);
    output.push(ask(1, "3.6").await);
    // Until the cluster's version has followed, the responses depend on the timing.
    output.push(reach("3.6.0").await);
    output.push(ask(1, "3.6").await);
    output.push(ask(0, "3.6").await);
    output.push(ask(1, "3.5").await);
    output.push(ask(0, "3.5").await);
    output.push(ask(2, "").await);
    output.push(reach("3.7.0").await);
    output
}

/// With `--auto-promote-learners`, a learner is promoted once it has started and caught up.
#[tokio::test]
async fn learners_are_promoted() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &["--auto-promote-learners"]);
    let caller = Caller::to(&cluster.client_urls()[0]).await;
    caller.put_keys("k", 50, "v").await;
    let first = caller.members(true).await.remove(0);
    let second = configure_member(programs::server(), dir.path(), "second", &[]);
    caller.add_learner(&second.peer_url).await;
    let initial = format!("{}={},second={}", first.name, first.peer_ur_ls[0], second.peer_url);
    let mut second = second.joining(&initial);
    second.process.start().unwrap();
    let caller = &caller;
    until("the promotion", POLLING, async || {
        let members = caller.members(false).await;
        members.len() == 2 && members.iter().all(|member| !member.is_learner)
    })
    .await;
    second.process.wait_ready(TIMEOUT).unwrap();
    // It applies its own promotion a moment after the leader does.
    let caller = &Caller::to(&second.client_url).await;
    until("its first write", POLLING, async || caller.put("from", "the second").await.is_ok())
        .await;
}
