//! What must survive a restart: the count towards a snapshot, a moved WAL, and the means to correct a peer URL.

use super::fixture::{Caller, POLLING, TIMEOUT, until_logged};
use super::probes::page;
use crate::support::servers::ours;
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::wal::{Reader, Replay};
use quorate_proto::etcdserverpb as pb;
use std::fs;
use std::sync::Arc;
use testbed::wait::until;

/// Only a snapshot record lets the WAL be purged. No single run has enough entries for one.
#[tokio::test]
async fn entries_count_towards_a_snapshot_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 1, &["--snapshot-count=40"]);
    let member = &mut cluster.members[0];
    for _ in 0..2 {
        member.restart();
        let caller = Caller::to(&member.client_url).await;
        for _ in 0..25 {
            caller.put("key", "value").await.unwrap();
        }
    }
    let (disk, wal): (Arc<dyn Disk>, _) = (Arc::new(OsDisk), member.data_dir.join("member/wal"));
    until("a snapshot record", POLLING, async || {
        let replay = Reader::open(&disk, &wal).and_then(|mut reader| Replay::read(&mut reader));
        replay.is_ok_and(|replay| replay.snapshots.iter().any(|record| record.index() >= 40))
    })
    .await;
}

#[tokio::test]
async fn a_member_rejoins_after_only_its_wal_segments_were_moved() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 2, &[]);
    let member = &mut cluster.members[1];
    member.stop();
    let (old, new) = (member.data_dir.join("member/wal"), dir.path().join("new-disk"));
    fs::create_dir(&new).unwrap();
    for path in OsDisk.list(&old).unwrap() {
        if path.extension().is_some_and(|extension| extension == "wal") {
            fs::rename(&path, new.join(path.file_name().unwrap())).unwrap();
        }
    }
    fs::remove_dir_all(old).unwrap();
    member.set("wal-dir", new.display());
    member.restart();
    Caller::to(&member.client_url).await.put("key", "value").await.unwrap();
}

/// Both members are needed to commit the correction.
#[tokio::test]
async fn a_mistyped_peer_url_can_be_corrected_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 2, &[]);
    let (url, right) = (cluster.members[0].client_url.clone(), cluster.members[1].peer_url.clone());
    let members = Caller::to(&url).await.members(true).await;
    let id = members.iter().find(|member| member.peer_ur_ls == [right.clone()]).unwrap().id;
    let update = async |peer_url: &str| {
        let request = pb::MemberUpdateRequest { id, peer_ur_ls: vec![peer_url.to_owned()] };
        Caller::to(&url).await.cluster().member_update(request).await.unwrap();
    };
    update(&testbed::free_url()).await;
    cluster.kill(&[0, 1]);
    cluster.start_again(&[0, 1]);
    until_logged(&cluster.members[0].process, "using the URL that it advertises", 1).await;
    update(&right).await;
    let members = Caller::to(&url).await.members(true).await;
    assert!(members.iter().any(|member| member.peer_ur_ls == [right.clone()]));
}

/// The old connection keeps the cluster working, so only the metric shows the mistake before the next restart.
#[tokio::test]
async fn a_peer_at_a_mistyped_url_is_reported_as_inactive() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 2, &[]);
    let url = cluster.members[0].client_url.clone();
    let right = cluster.members[1].peer_url.clone();
    let wrong = testbed::free_url();
    cluster.members[1].set("initial-advertise-peer-urls", &wrong);
    cluster.members[1].restart();
    let caller = Caller::to(&url).await;
    let members = caller.members(true).await;
    let id = members.iter().find(|member| member.peer_ur_ls == [right.clone()]).unwrap().id;
    for (peer_url, active) in [(&right, 1), (&wrong, 0), (&right, 1)] {
        let request = pb::MemberUpdateRequest { id, peer_ur_ls: vec![peer_url.clone()] };
        caller.cluster().member_update(request).await.unwrap();
        until(&format!("{active} active peers at {peer_url}"), POLLING, async || {
            let metrics = page(url.trim_start_matches("http://"), "/metrics", TIMEOUT).unwrap();
            let mut lines = metrics.lines();
            let sample = lines.find(|line| line.starts_with("etcd_network_active_peers{"));
            sample.is_some_and(|sample| sample.ends_with(&format!(" {active}")))
        })
        .await;
        caller.put("key", "value").await.unwrap();
    }
}
