//! A session that is played again shows what was seen.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use quorate_cluster::model::{ClusterSnapshot, MemberState, Played, Replay, ReplayError};

use crate::cluster::Cluster;
use crate::{is_healthy, named, wait_for, watch};

fn pictures(record: Vec<u8>) -> Vec<Arc<ClusterSnapshot>> {
    let replay = Replay::new(record).expect("a record");
    let pictures = replay.filter_map(|played| match played {
        Played::Picture(picture) => Some(picture),
        Played::Act(_) | Played::Note { .. } => None,
    });
    pictures.collect()
}

/// From memory and from a file: a member's death is in both, with the figures of that time. A file that was cut off plays up to
/// there, one of a later release is refused by its version.
#[tokio::test]
async fn a_session_is_played_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("incident.gz");
    let mut cluster = Cluster::start(3);
    let collector = watch(cluster.endpoints());
    collector.tape().write_to(&file, 1 << 20).expect("a new file");
    wait_for(&collector, "all well", |picture| is_healthy(picture)).await;
    cluster.kill(2);
    let seen = wait_for(&collector, "a dead member", |picture| {
        matches!(named(picture, "n3").state, MemberState::Dead { .. })
    })
    .await;
    tokio::time::sleep(Duration::from_millis(600)).await;
    let played = pictures(collector.tape().last_hour().expect("a record"));
    let same = played.iter().find(|picture| picture.at == seen.at).expect("the same moment");
    let figures = |picture: &ClusterSnapshot| {
        let of = |m: &quorate_cluster::model::MemberSnapshot| {
            (m.state.clone(), m.commit_index.clone(), m.db_size.clone(), m.fsync_p99.clone())
        };
        (picture.round, picture.leader.clone(), picture.members.iter().map(of).collect::<Vec<_>>())
    };
    assert_eq!(figures(same), figures(&seen));
    collector.tape().flush().expect("the file is whole");
    let whole = std::fs::read(&file).expect("the file");
    assert!(pictures(whole.clone()).iter().any(|picture| picture.at == seen.at));
    assert!(collector.tape().write_to(&file, 1 << 20).is_err(), "a record is never overwritten");
    let cut = Replay::new(whole[..whole.len() / 2].to_vec()).expect("it begins well");
    assert!(cut.count() < pictures(whole).len());
    let mut newer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    writeln!(newer, r#"{{"format":"quorate-record","version":99}}"#).expect("memory");
    let refused = Replay::new(newer.finish().expect("memory")).expect_err("it is newer");
    assert!(matches!(refused, ReplayError::TooNew { found: 99 }), "{refused}");
    assert!(Replay::new(b"no record".to_vec()).is_err());
}

/// Every line of a release's recording is still understood.
#[test]
fn recordings_of_every_release_replay() {
    let releases = std::fs::read_dir(testbed::repository().join("testing/released")).expect("the releases");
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
        let pictures = pictures(recording);
        let last = pictures.last().expect("a snapshot of the cluster");
        assert!(pictures.len() > 1 && is_healthy(last), "{}: {last:#?}", path.display());
    }
}
