//! A replayed session shows the same data as the live one.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use quorate_observe::{ClusterSnapshot, MemberState, Played, Replay, ReplayError};
use testbed::temporary::Cluster;

use crate::{is_healthy, named, until_healthy, wait_for, watch};

fn snapshots(record: Vec<u8>) -> Vec<Arc<ClusterSnapshot>> {
    let replay = Replay::new(record).expect("a recording");
    let snapshots = replay.filter_map(|played| match played {
        Played::Snapshot(snapshot) => Some(snapshot),
        Played::Operation(_) | Played::Note { .. } => None,
    });
    snapshots.collect()
}

/// A member's failure appears in both the in-memory and the file recording, with the values from that time. A truncated
/// file plays up to the cut, and one with a newer format version is rejected.
#[tokio::test]
async fn session_is_replayed() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("incident.gz");
    let mut cluster = Cluster::start(3);
    let collector = watch(cluster.endpoints());
    collector.recorder().write_to(&file, 1 << 20).expect("a new file");
    until_healthy(&collector).await;
    cluster.kill(2);
    let seen = wait_for(&collector, "a dead member", |snapshot| {
        matches!(named(snapshot, "n3").state, MemberState::Dead { .. })
    })
    .await;
    tokio::time::sleep(Duration::from_millis(600)).await;
    let played = snapshots(collector.recorder().last_hour().expect("a recording"));
    let same = played
        .iter()
        .find(|snapshot| snapshot.at == seen.at)
        .expect("a snapshot with the same time");
    let figures = |snapshot: &ClusterSnapshot| {
        let of = |m: &quorate_observe::MemberSnapshot| {
            (m.state.clone(), m.commit_index.clone(), m.db_size.clone(), m.fsync_p99.clone())
        };
        (
            snapshot.round,
            snapshot.leader.clone(),
            snapshot.members.iter().map(of).collect::<Vec<_>>(),
        )
    };
    assert_eq!(figures(same), figures(&seen));
    collector.recorder().flush().expect("the file is flushed");
    let whole = std::fs::read(&file).expect("the file");
    assert!(snapshots(whole.clone()).iter().any(|snapshot| snapshot.at == seen.at));
    assert!(
        collector.recorder().write_to(&file, 1 << 20).is_err(),
        "a recording is never overwritten"
    );
    let cut = Replay::new(whole[..whole.len() / 2].to_vec()).expect("the header is valid");
    assert!(cut.count() < snapshots(whole).len());
    let mut newer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    writeln!(newer, r#"{{"format":"quorate-record","version":99}}"#).expect("a write to memory");
    let refused = Replay::new(newer.finish().expect("a write to memory"))
        .expect_err("the format version is too new");
    assert!(matches!(refused, ReplayError::TooNew { found: 99 }), "{refused}");
    assert!(Replay::new(b"no record".to_vec()).is_err());
}

/// Every line of the recordings made by earlier releases can still be parsed.
#[test]
fn recordings_of_every_release_replay() {
    let releases =
        std::fs::read_dir(testbed::repository().join("testing/released")).expect("the releases");
    let paths = releases.map(|release| release.expect("a release").path());
    let recordings = paths.map(|path| path.join("dashboard-recording.gz"));
    // The first release could not record.
    let recordings: Vec<_> = recordings.filter(|path| path.exists()).collect();
    assert!(!recordings.is_empty());
    for path in recordings {
        let recording = std::fs::read(&path).expect("readable");
        let mut replay = Replay::new(recording.clone()).expect("a recording");
        replay.by_ref().for_each(drop);
        assert_eq!(replay.n_skipped(), 0, "{}", path.display());
        let snapshots = snapshots(recording);
        let last = snapshots.last().expect("a snapshot of the cluster");
        assert!(snapshots.len() > 1 && is_healthy(last), "{}: {last:#?}", path.display());
    }
}
