//! Multi-member tests: replication, relaying, membership changes, leadership transfer and catching up.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_proto::raftpb::ConfChangeType;
use tokio::time::Instant;

use super::cluster::{Cluster, conf_change, eventually, promotion};
use super::machine::put;
use crate::{ProposeError, TransferError};

fn follower_of(leader: u64) -> u64 {
    leader % 3 + 1
}

/// Three members quickly elect a leader, and a proposal through any member reaches all of them.
#[tokio::test(flavor = "multi_thread")]
async fn three_members_replicate() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for id in 1..=3 {
        let raft = cluster.raft(id);
        let index = raft.propose(put(&format!("through{id}"), "v")).await.unwrap();
        // The member that responded has applied the entry.
        assert!(raft.applied_index() >= index);
        assert!(raft.read_index().await.unwrap() >= index);
    }
    let state = cluster.settled().await;
    assert_eq!(state.keys.len(), 3);
    assert_eq!(cluster.raft(leader).match_indexes().len(), 3);
    cluster.stop().await;
}

/// A follower's proposal completes long before the next heartbeat, because the commit index is sent immediately.
#[tokio::test(flavor = "multi_thread")]
async fn commit_index_reaches_followers_immediately() {
    let slow = |config: &mut crate::RaftConfig| {
        config.heartbeat = Duration::from_millis(500);
        config.election = Duration::from_secs(3);
    };
    let cluster = Cluster::start_with(3, slow, 1).await;
    let leader = cluster.leader().await;
    let raft = cluster.raft(follower_of(leader));
    raft.propose(put("warm", "up")).await.unwrap();
    let start = Instant::now();
    for i in 0..10 {
        raft.propose(put("a", &i.to_string())).await.unwrap();
    }
    assert!(start.elapsed() < Duration::from_secs(2), "ten in {:?}", start.elapsed());
    cluster.stop().await;
}

/// A restarted follower catches up from the log, and a restarted cluster loses nothing.
#[tokio::test(flavor = "multi_thread")]
async fn restarted_members_keep_all_writes() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = follower_of(leader);
    cluster.fill(leader, 0..20).await;
    cluster.kill(follower).await;
    cluster.fill(leader, 20..40).await;
    cluster.run(follower).await;
    assert_eq!(cluster.settled().await.keys.len(), 40);
    for id in 1..=3 {
        cluster.kill(id).await;
    }
    for id in 1..=3 {
        cluster.run(id).await;
    }
    let leader = cluster.leader().await;
    cluster.fill(leader, 40..41).await;
    assert_eq!(cluster.settled().await.keys.len(), 41);
    cluster.stop().await;
}

/// A member that needs purged entries gets a snapshot, then entries.
#[tokio::test(flavor = "multi_thread")]
async fn lagging_member_gets_a_snapshot() {
    let settings = |config: &mut crate::RaftConfig| {
        config.snapshot_count = 10;
        config.snapshot_catchup_entries = 5;
    };
    let mut cluster = Cluster::start_with(3, settings, 1).await;
    let leader = cluster.leader().await;
    let follower = follower_of(leader);
    cluster.fill(leader, 0..5).await;
    cluster.kill(follower).await;
    let missed = cluster.nodes[&follower].live.lock().keys.len() as u64;
    cluster.fill(leader, 5..105).await;
    // The log is purged in the background once the state is durable, which can be slow on a busy disk.
    let others: Vec<_> = (1..=3).filter(|id| *id != follower).collect();
    eventually("the logs to be purged past the follower", || {
        others.iter().all(|id| cluster.purged(*id) > missed + 50).then_some(())
    })
    .await;
    cluster.run(follower).await;
    cluster.fill(leader, 105..110).await;
    assert_eq!(cluster.settled().await.keys.len(), 110);
    assert!(cluster.net.snapshots.load(Ordering::Relaxed) >= 1);
    // Its log, which now starts after the snapshot, also survives a restart.
    cluster.kill(follower).await;
    cluster.fill(leader, 110..115).await;
    cluster.run(follower).await;
    assert_eq!(cluster.settled().await.keys.len(), 115);
    cluster.stop().await;
}

/// Leadership moves promptly to the requested member, one term later.
#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_transferred() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.fill(leader, 0..3).await;
    let term = cluster.raft(leader).term();
    let target = follower_of(leader);
    let start = Instant::now();
    cluster.raft(leader).transfer_leader(target).await.unwrap();
    assert!(start.elapsed() < Duration::from_millis(500), "took {:?}", start.elapsed());
    assert_eq!(cluster.leader().await, target);
    assert_eq!(cluster.raft(target).term(), term + 1);
    assert_eq!(
        cluster.raft(leader).transfer_leader(target).await.unwrap_err(),
        TransferError::NotLeader
    );
    cluster.fill(leader, 3..6).await;
    assert_eq!(cluster.settled().await.keys.len(), 6);
    cluster.stop().await;
}

/// Proposals made during a transfer are neither lost nor duplicated. Rejected ones are retried on the new leader.
#[tokio::test(flavor = "multi_thread")]
async fn proposals_survive_a_transfer() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let raft = cluster.raft(leader);
    let writer = tokio::spawn(async move {
        for i in 0..200 {
            raft.propose(put(&format!("k{i}"), "v")).await.unwrap();
        }
    });
    for _ in 0..3 {
        let leader = cluster.leader().await;
        cluster.raft(leader).transfer_leader(follower_of(leader)).await.unwrap();
    }
    writer.await.unwrap();
    assert_eq!(cluster.settled().await.keys.len(), 200);
    cluster.stop().await;
}

/// Adding a second member does not cost a single-member cluster its quorum. The new member counts once it has joined.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_grows_from_one() {
    let mut cluster = Cluster::start(1).await;
    cluster.leader().await;
    let one = cluster.raft(1);
    one.propose_conf_change(conf_change(ConfChangeType::ConfChangeAddNode, 2)).await.unwrap();
    let membership = one.membership().membership.clone();
    assert!(membership.members[&2].is_joining && membership.voters().count() == 2);
    one.propose(put("alone", "still")).await.unwrap();

    cluster.prepare(2, &[]);
    cluster.run(2).await;
    eventually("member 2 to count towards the quorum", || {
        cluster.raft(1).membership().membership.members[&2].counts().then_some(())
    })
    .await;
    cluster.raft(2).propose(put("b", "2")).await.unwrap();
    cluster.settled().await;

    // Shrink the cluster to one member again, and check that adding another voter also keeps the quorum.
    one.propose_conf_change(conf_change(ConfChangeType::ConfChangeRemoveNode, 2)).await.unwrap();
    cluster.kill(2).await;
    one.propose_conf_change(conf_change(ConfChangeType::ConfChangeAddNode, 3)).await.unwrap();
    cluster.prepare(3, &[]);
    cluster.run(3).await;
    eventually("member 3 to count towards the quorum", || {
        one.membership().membership.members[&3].counts().then_some(())
    })
    .await;

    // It now counts towards the quorum, so nothing commits without it.
    cluster.kill(3).await;
    let blocked =
        tokio::time::timeout(Duration::from_millis(700), one.propose(put("c", "3"))).await;
    assert!(blocked.is_err());
    cluster.run(3).await;
    cluster.leader().await;
    one.propose(put("c", "4")).await.unwrap();
    cluster.stop().await;
}

/// A learner replicates but does not vote. It counts once promoted, and is notified when removed.
#[tokio::test(flavor = "multi_thread")]
async fn learner_is_promoted_and_removed() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = follower_of(leader);
    let through = cluster.raft(follower);
    let add = conf_change(ConfChangeType::ConfChangeAddLearnerNode, 4);
    through.propose_conf_change(add).await.unwrap();
    cluster.prepare(4, &[]);
    cluster.run(4).await;
    cluster.fill(leader, 0..5).await;
    assert_eq!(cluster.settled().await.keys.len(), 5);
    assert!(through.membership().membership.members[&4].is_learner);

    through.propose_conf_change(promotion(4)).await.unwrap();
    assert!(through.membership().membership.members[&4].counts());

    let remove = conf_change(ConfChangeType::ConfChangeRemoveNode, 4);
    through.propose_conf_change(remove).await.unwrap();
    cluster.removed.lock().insert(4);
    assert!(!through.membership().membership.members.contains_key(&4));
    let mut removed_rx = cluster.raft(4).removed();
    tokio::time::timeout(Duration::from_secs(10), removed_rx.wait_for(|removed| *removed))
        .await
        .expect("a removed member is notified")
        .unwrap();
    cluster.fill(follower, 5..6).await;
    cluster.stop().await;
}

/// The leader can be removed, and the others continue.
#[tokio::test(flavor = "multi_thread")]
async fn leader_is_removed() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let remove = conf_change(ConfChangeType::ConfChangeRemoveNode, leader);
    cluster.raft(leader).propose_conf_change(remove).await.unwrap();
    cluster.removed.lock().insert(leader);
    cluster.kill(leader).await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let next = cluster.leader_among(&others).await;
    cluster.fill(next, 0..5).await;
    assert_eq!(cluster.raft(next).membership().membership.members.len(), 2);
    cluster.stop().await;
}

/// If a membership change reaches a removed leader that has not stepped down yet, the next leader makes the change.
#[tokio::test(flavor = "multi_thread")]
async fn removed_leader_makes_no_further_changes() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.raft(follower_of(leader));
    follower
        .propose_conf_change(conf_change(ConfChangeType::ConfChangeRemoveNode, leader))
        .await
        .unwrap();
    follower
        .propose_conf_change(conf_change(ConfChangeType::ConfChangeAddLearnerNode, 4))
        .await
        .unwrap();
    assert_ne!(follower.membership().mark.leader_member_id, leader);
    cluster.stop().await;
}

/// A member that responded recently may be dead now. A change that would need it is rejected, and writes continue.
#[tokio::test(flavor = "multi_thread")]
async fn membership_change_requires_a_responsive_new_quorum() {
    let is_unhealthy = |error: ProposeError| error.to_string().ends_with("unhealthy cluster");
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (raft, dead) = (cluster.raft(leader), follower_of(leader));
    cluster.fill(dead, 0..1).await;
    cluster.kill(dead).await;
    let remove = |id| conf_change(ConfChangeType::ConfChangeRemoveNode, id);
    assert!(is_unhealthy(raft.propose_conf_change(remove(follower_of(dead))).await.unwrap_err()));
    raft.propose_conf_change(remove(dead)).await.unwrap();
    raft.propose_conf_change(remove(follower_of(dead))).await.unwrap();

    raft.propose_conf_change(conf_change(ConfChangeType::ConfChangeAddLearnerNode, 4))
        .await
        .unwrap();
    cluster.prepare(4, &[]);
    cluster.run(4).await;
    cluster.fill(4, 1..2).await;
    cluster.kill(4).await;
    assert!(is_unhealthy(raft.propose_conf_change(promotion(4)).await.unwrap_err()));
    cluster.fill(leader, 2..3).await;
    cluster.stop().await;
}

/// Concurrent changes from several members are serialized.
#[tokio::test(flavor = "multi_thread")]
async fn membership_changes_are_serialized() {
    let cluster = Cluster::start(3).await;
    cluster.leader().await;
    let change = |through: u64, id: u64| {
        let raft = cluster.raft(through);
        async move {
            let add = conf_change(ConfChangeType::ConfChangeAddLearnerNode, id);
            raft.propose_conf_change(add).await
        }
    };
    let (a, b, c) = tokio::join!(change(1, 11), change(2, 12), change(3, 13));
    assert!(a.is_ok() && b.is_ok() && c.is_ok(), "{a:?} {b:?} {c:?}");
    let state = cluster.settled().await;
    assert_eq!(state.applied.unwrap().membership.membership.members.len(), 6);
    cluster.stop().await;
}

/// Updated peer URLs reach every member.
#[tokio::test(flavor = "multi_thread")]
async fn urls_are_updated() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let mut update = conf_change(ConfChangeType::ConfChangeUpdateNode, 2);
    update.context = Some(r#"{"id":2,"peerURLs":["http://127.0.0.1:9"]}"#.into());
    cluster.raft(follower_of(leader)).propose_conf_change(update).await.unwrap();
    let state = cluster.settled().await;
    let members = &state.applied.as_ref().unwrap().membership.membership.members;
    assert_eq!(members[&2].peer_urls, ["http://127.0.0.1:9"]);
    cluster.fill(leader, 0..1).await;
    cluster.stop().await;
}

/// An invalid change is rejected and has no effect.
#[tokio::test(flavor = "multi_thread")]
async fn removing_the_last_voter_is_rejected() {
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    let remove = conf_change(ConfChangeType::ConfChangeRemoveNode, 1);
    let error = cluster.raft(1).propose_conf_change(remove).await.unwrap_err();
    assert!(matches!(error, ProposeError::ChangeRefused(_)), "{error:?}");
    cluster.fill(1, 0..1).await;
    cluster.stop().await;
}

/// A lagging member validates a change against an old membership. That change must not bring a removed member back.
#[tokio::test(flavor = "multi_thread")]
async fn changes_are_checked_against_the_current_membership() {
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    let raft = cluster.raft(1);
    let refusal = async |change| raft.propose_conf_change(change).await.unwrap_err().to_string();
    assert!(refusal(promotion(2)).await.ends_with("member not found"));
    let update = conf_change(ConfChangeType::ConfChangeUpdateNode, 2);
    assert!(refusal(update).await.ends_with("member not found"));
    let mut same_url = conf_change(ConfChangeType::ConfChangeAddLearnerNode, 1);
    same_url.node_id = Some(2);
    assert!(refusal(same_url).await.ends_with("Peer URLs already exists"));
    assert_eq!(raft.membership().membership.members.len(), 1);
    cluster.stop().await;
}

/// A proposal tied to one term is not passed to the next leader, nor appended when its author becomes leader again.
#[tokio::test(flavor = "multi_thread")]
async fn leader_only_proposal_is_bound_to_its_term() {
    let cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let (raft, second) = (cluster.raft(first), follower_of(first));
    let term = raft.confirm_leadership().await.unwrap().unwrap();
    raft.propose_as_leader(term, put("in time", "v")).await.unwrap();
    raft.transfer_leader(second).await.unwrap();
    assert_eq!(raft.confirm_leadership().await, Ok(None));
    assert_eq!(raft.propose_as_leader(term, put("late", "v")).await, Err(ProposeError::Rejected));
    cluster.leader().await;
    cluster.raft(second).transfer_leader(first).await.unwrap();
    assert_eq!(raft.propose_as_leader(term, put("late", "v")).await, Err(ProposeError::Rejected));
    assert!(cluster.settled().await.keys.keys().eq(["in time"]));
    cluster.stop().await;
}

/// A follower whose directory was emptied stops, because it cannot know what it has acknowledged. The leader continues.
#[tokio::test(flavor = "multi_thread")]
async fn follower_that_lost_its_log_stops() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = follower_of(leader);
    cluster.fill(leader, 0..10).await;
    cluster.settled().await;
    cluster.kill(follower).await;
    cluster.prepare(follower, &[]);
    cluster.run(follower).await;
    let fatal = cluster.raft(follower).fatal();
    let reason = eventually("the follower to stop", || fatal.borrow().clone()).await;
    assert!(reason.to_string().contains("lost entries that it had acknowledged"), "{reason}");
    cluster.kill(follower).await;
    cluster.fill(leader, 10..20).await;
    assert_eq!(cluster.raft(leader).leader(), Some(leader));
    assert!(cluster.raft(leader).fatal().borrow().is_none());
    cluster.stop().await;
}
