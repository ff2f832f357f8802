//! Compares automatic compaction with etcd 3.7.4: which revision is compacted, and when.

use super::fixture::{Caller, TIMEOUT};
use crate::support::servers::launch_both;
use quorate_proto::etcdserverpb as pb;
use std::time::{Duration, Instant};
use testbed::wait::{Polling, until};

const RETENTION: Duration = Duration::from_secs(4);
/// The number of compactions to observe.
const COMPACTIONS: usize = 3;

/// Whether reads at this revision fail as compacted.
async fn is_compacted(caller: &Caller, revision: i64) -> bool {
    let request = pb::RangeRequest { key: "k".into(), revision, ..Default::default() };
    match caller.kv().range(request).await {
        Ok(_) => false,
        Err(status) => {
            assert!(status.message().contains("has been compacted"), "{status}");
            true
        }
    }
}

/// Writes ten times per second. For each compaction, returns the age of the newest compacted revision and the time since the
/// previous compaction. Both are upper bounds, so that a late response cannot make a compaction look early.
async fn watch_periodic(kind: &str, caller: &Caller) -> Vec<(Duration, Duration)> {
    let start = Instant::now();
    // When each revision was superseded. The first is the revision of the empty store.
    let mut replaced: Vec<Instant> = Vec::new();
    let (mut gone, mut seen, mut last) = (0_i64, Vec::new(), start);
    // When the previous check began. A compaction that this check missed happened later.
    let mut checked = start;
    while seen.len() < COMPACTIONS {
        assert!(start.elapsed() < TIMEOUT, "{kind}: only {seen:?}");
        replaced.push(Instant::now());
        caller.put("k", "v").await.unwrap();
        let (before, checking) = (gone, Instant::now());
        while is_compacted(caller, gone + 1).await {
            gone += 1;
        }
        let now = Instant::now();
        if gone > before {
            // The compaction revision itself stays readable, and all earlier ones do not.
            let age = now - replaced[usize::try_from(gone).unwrap() - 1];
            seen.push((age, now - last));
            last = checked;
        }
        checked = checking;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    println!(
        "{kind}: age of the newest compacted revision, time since the previous compaction: {seen:?}"
    );
    seen
}

/// In periodic mode, both servers keep compacting, and neither compacts anything newer than the retention minus one sample
/// interval (a tenth of the retention).
#[tokio::test]
async fn periodic_compaction_keeps_the_retention_as_etcd_does() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--auto-compaction-mode=periodic", "--auto-compaction-retention=4s"];
    let [ours, etcd] = launch_both(dir.path(), 1, &flags);
    let clusters = [("ours", ours), ("etcd", etcd)];
    let watched = clusters.iter().map(|(kind, cluster)| async move {
        let caller = Caller::to(&cluster.client_urls()[0]).await;
        for (age, since) in watch_periodic(kind, &caller).await {
            assert!(age >= RETENTION - RETENTION / 10, "{kind}: {age:?} is too recent");
            assert!(since >= RETENTION / 2, "{kind}: compacted again after {since:?}");
        }
    });
    futures::future::join_all(watched).await;
}

/// In revision mode, both servers compact every five minutes and keep exactly the configured number of revisions.
#[tokio::test]
#[ignore = "long"]
async fn revision_compaction_keeps_what_etcds_keeps() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--auto-compaction-mode=revision", "--auto-compaction-retention=100"];
    let [ours, etcd] = launch_both(dir.path(), 1, &flags);
    let clusters = [("ours", ours), ("etcd", etcd)];
    let mut callers = Vec::new();
    for (kind, cluster) in &clusters {
        let caller = Caller::to(&cluster.client_urls()[0]).await;
        for _ in 0..250 {
            caller.put("k", "v").await.unwrap();
        }
        assert!(!is_compacted(&caller, 1).await, "{kind}: compacted too early");
        callers.push((kind, caller));
    }
    // 251 revisions, of which the last 101 can still be read.
    for (kind, caller) in &callers {
        let polling = Polling::secs(400).every_ms(1000);
        until(&format!("{kind} to compact"), polling, async || is_compacted(caller, 1).await).await;
        let revisions = [149, 150, 151, 152];
        let mut gone = Vec::new();
        for revision in revisions {
            gone.push(is_compacted(caller, revision).await);
        }
        assert_eq!(gone, [true, true, false, false], "{kind}");
    }
}
