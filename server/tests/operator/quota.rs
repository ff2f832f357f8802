//! A quota holds as much data as in etcd, for any value size, and the database sizes mean the same.

use super::fixture::{Caller, POLLING, TIMEOUT, configure_member, with_layout};
use crate::support::requests::{always, delete, put};
use crate::support::servers::{ours, restore};
use bytes::Bytes;
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_storage::ValueLayout;
use std::process::Command;
use testbed::wait::until;
use testbed::{Cluster, Version, programs, reference, thorough};

/// A quota of 16 MiB.
const QUOTA: &str = "--quota-backend-bytes=16777216";
/// Unflushed writes do not count against the quota, so batches of one make the result deterministic.
const FLUSH_EVERY_WRITE: &str = "--backend-batch-limit=1";

/// The number of values of this size that fit before NOSPACE, with `batch` in each transaction. Also checks that delete-only
/// transactions still work then, because Kubernetes deletes only through transactions.
async fn capacity(url: &str, value: usize, batch: usize) -> usize {
    let (caller, value) = (Caller::to(url).await, Bytes::from(vec![b'x'; value]));
    for n in (0..10_000).step_by(batch) {
        let success =
            (n..n + batch).map(|n| Op::RequestPut(put(&format!("big{n}"), &value))).collect();
        if let Err(status) = caller.kv().txn(always(success)).await {
            assert_eq!(status.message(), "etcdserver: mvcc: database space exceeded");
            let success = vec![Op::RequestDeleteRange(delete("big0", ""))];
            caller.kv().txn(always(success)).await.unwrap();
            return n;
        }
    }
    panic!("the quota is not enforced");
}

/// The quota holds as much as etcd's for any value size, although redb rounds a row up to a power-of-two page count.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn large_values_fill_the_quota_as_in_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let etcd = reference(Version::V3_7_4, "etcd");
    // The layout, the value size, the values per flush, and the percentage of etcd's capacity.
    let all = [
        (ValueLayout::Log, 35_000, 1, 95),
        (ValueLayout::Log, 1_100_000, 1, 95),
        (ValueLayout::Log, 267_000, 1, 95),
        (ValueLayout::Log, 10_000, 4, 95),
        // The value log pads each flush to whole pages, so this value takes 12 KiB.
        (ValueLayout::Log, 10_000, 1, 80),
        (ValueLayout::Inline, 10_000, 1, 95),
    ];
    for &(layout, value, batch, percent) in thorough(&all[..2], &all) {
        let dir_for = |who: &str| dir.path().join(format!("{who}-{layout}-{value}-{batch}"));
        let quorate = with_layout(&dir_for("quorate"), layout, &[QUOTA, FLUSH_EVERY_WRITE]);
        let etcd = Cluster::launch(&etcd, &dir_for("etcd"), 1, &[QUOTA, FLUSH_EVERY_WRITE]);
        let ours = capacity(&quorate.client_urls()[0], value, batch).await;
        let theirs = capacity(&etcd.client_urls()[0], value, batch).await;
        println!("16 MiB hold {ours} values of {value} bytes, in etcd {theirs}");
        assert!(100 * ours >= percent * theirs, "{ours} of {value} bytes, in etcd {theirs}");
    }
}

/// A database of large values that fits into the quota still fits when it is restored from a snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_database_fits() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(&dir.path().join("first"), 1, &[QUOTA]);
    let caller = Caller::to(&cluster.client_urls()[0]).await;
    let value = Bytes::from(vec![b'x'; 267_000]);
    caller.put_keys("big", 45, value.clone()).await;
    let path = dir.path().join("snapshot");
    std::fs::write(&path, caller.snapshot().await).unwrap();
    let member = configure_member(programs::server(), dir.path(), "m1", &[QUOTA.to_owned()]);
    restore(Command::new(programs::server()).arg("restore"), &path, &member);
    let mut member = member.single_node();
    member.process.start_and_wait(TIMEOUT).unwrap();
    let caller = Caller::to(&member.client_url).await;
    for n in 45..48 {
        caller.put(&format!("big{n}"), value.clone()).await.unwrap();
    }
    assert!(caller.alarms().await.is_empty());
}

/// Writes `n_txns` transactions of 100 values. Returns the status once it includes them.
async fn fill(caller: &Caller, n_txns: usize, value: &[u8]) -> pb::StatusResponse {
    for txn in 0..n_txns {
        let success = (0..100).map(|n| Op::RequestPut(put(&format!("{txn}/{n}"), value))).collect();
        caller.kv().txn(always(success)).await.unwrap();
    }
    // Starting a snapshot flushes the database.
    let snapshot = caller.maintenance().snapshot(pb::SnapshotRequest {}).await.unwrap();
    snapshot.into_inner().message().await.unwrap();
    caller.status().await
}

/// `tar` and `cp` fill the holes of a file. Compressing file systems make new ones, as `cp --sparse=always` does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_size_survives_copying() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_layout(dir.path(), ValueLayout::Inline, &[QUOTA, FLUSH_EVERY_WRITE]);
    let url = cluster.client_urls()[0].clone();
    let before = fill(&Caller::to(&url).await, 13, &[0; 7900]).await.db_size;
    let (data, old) = (dir.path().join("m1"), dir.path().join("old"));
    let member = &mut cluster.members[0].process;
    for sparse in ["--sparse=never", "--sparse=always"] {
        member.stop(TIMEOUT).unwrap();
        std::fs::rename(&data, &old).unwrap();
        assert!(
            Command::new("cp").args(["-a", sparse]).args([&old, &data]).status().unwrap().success()
        );
        std::fs::remove_dir_all(&old).unwrap();
        member.start_and_wait(TIMEOUT).unwrap();
        let caller = Caller::to(&url).await;
        let after = caller.status().await.db_size;
        assert!((after - before).abs() < before / 25, "{sparse}: {before} became {after}");
        caller.put("more", "x").await.unwrap();
    }
}

/// Tools defragment when the size in use is much lower than the size, so it must predict what that leaves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn the_size_in_use_is_what_a_defragmentation_leaves() {
    for (layout, n_txns, value) in [(ValueLayout::Inline, 8, 4200), (ValueLayout::Log, 150, 10)] {
        let dir = tempfile::tempdir().unwrap();
        let cluster = with_layout(dir.path(), layout, &[]);
        let caller = Caller::to(&cluster.client_urls()[0]).await;
        fill(&caller, n_txns, &vec![b'x'; value]).await;
        let full = fill(&caller, n_txns, &vec![b'y'; value]).await;
        let compaction =
            pb::CompactionRequest { revision: full.header.unwrap().revision, physical: true };
        caller.kv().compact(compaction).await.unwrap();
        let in_use = until("the compaction", POLLING, async || {
            Some(fill(&caller, 0, &[]).await.db_size_in_use)
                .filter(|size| *size < full.db_size_in_use * 2 / 3)
        })
        .await;
        caller.maintenance().defragment(pb::DefragmentRequest {}).await.unwrap();
        let after = caller.status().await;
        let size = after.db_size;
        assert!(after.db_size_in_use > size * 9 / 10, "{layout}: {after:?}");
        assert!((size - in_use).abs() < size / 5, "{layout}: {in_use} were in use, {size} remain");
    }
}
