//! Partitions, leader loss, slow lines.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::cluster::{Cluster, eventually};
use super::machine::put;
use crate::{ProposeError, TransferError};

pub(super) fn others(leader: u64) -> Vec<u64> {
    (1..=3).filter(|id| *id != leader).collect()
}

/// A leader that is cut off commits nothing, stops calling itself leader, and takes back what it could not commit.
#[tokio::test(flavor = "multi_thread")]
async fn minority_refuses() {
    let cluster = Cluster::start(3).await;
    let old = cluster.leader().await;
    cluster.fill(old, 0..3).await;
    let rest = others(old);
    cluster.net.cut(old, &rest);
    let raft = cluster.raft(old);
    let write = timeout(Duration::from_millis(400), raft.propose(put("lost", "x"))).await;
    assert!(write.is_err(), "a minority cannot commit");
    let read = timeout(Duration::from_millis(400), raft.read_index()).await;
    assert!(read.is_err(), "a minority cannot read");
    let new = cluster.leader_among(&rest).await;
    cluster.fill(new, 3..6).await;
    eventually("the old leader to know that it leads nobody", || {
        raft.leader().is_none().then_some(())
    })
    .await;
    cluster.net.heal();
    let state = cluster.settled().await;
    assert_eq!(state.keys.len(), 6);
    assert!(!state.keys.contains_key("lost"));
    cluster.stop().await;
}

/// After the leader dies the others have a new one within two election timeouts, and nothing acknowledged is lost.
#[tokio::test(flavor = "multi_thread")]
async fn leader_loss_is_short() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.fill(leader, 0..10).await;
    cluster.kill(leader).await;
    let start = Instant::now();
    let rest = others(leader);
    eventually("a new leader", || {
        let next = cluster.raft(rest[0]).leader()?;
        (next != leader).then_some(next)
    })
    .await;
    assert!(start.elapsed() < Duration::from_millis(1500), "took {:?}", start.elapsed());
    cluster.raft(rest[1]).propose(put("after", "v")).await.unwrap();
    cluster.run(leader).await;
    assert_eq!(cluster.settled().await.keys.len(), 11);
    cluster.stop().await;
}

/// A member that was alone comes back without disturbing the leader: pre-vote.
#[tokio::test(flavor = "multi_thread")]
async fn returning_member_does_not_disturb() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let lonely = others(leader)[0];
    let term = cluster.raft(leader).term();
    cluster.net.cut(lonely, &others(lonely));
    eventually("the lonely member to miss its leader", || {
        cluster.raft(lonely).leader().is_none().then_some(())
    })
    .await;
    tokio::time::sleep(Duration::from_millis(900)).await;
    cluster.net.heal();
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(cluster.raft(lonely).term(), term);
    cluster.stop().await;
}

/// Answers that take longer than a heartbeat interval do not unseat the leader.
#[tokio::test(flavor = "multi_thread")]
async fn slow_lines_keep_their_leader() {
    let cluster = Cluster::start(3).await;
    cluster.net.slow_down(Duration::from_millis(40));
    let leader = cluster.leader().await;
    let term = cluster.raft(leader).term();
    for id in 1..=3 {
        cluster.fill(id, id as u32 * 10..id as u32 * 10 + 5).await;
        cluster.raft(id).read_index().await.unwrap();
    }
    assert_eq!(cluster.raft(leader).term(), term);
    cluster.stop().await;
}

/// A log that is purged after every entry and keeps one, under ten writers through all members, with a member that is
/// away for a while: nothing is lost and no member fails.
#[tokio::test(flavor = "multi_thread")]
async fn smallest_log_under_load() {
    let settings = |config: &mut crate::RaftConfig| {
        config.snapshot_count = 1;
        config.snapshot_catchup_entries = 1;
    };
    let mut cluster = Cluster::start_with(3, settings, 1).await;
    let leader = cluster.leader().await;
    let away = others(leader)[0];
    for round in 0..3 {
        let writers: Vec<_> = (0..10u64)
            .map(|writer| {
                let through = if writer % 2 == 0 { leader } else { others(leader)[1] };
                let raft = cluster.raft(through);
                tokio::spawn(async move {
                    for i in 0..20 {
                        match raft.propose(put(&format!("{round}-{writer}-{i}"), "v")).await {
                            // A member that fell behind the one entry that is kept got it inside a snapshot, and
                            // a snapshot holds no outcomes: its caller hears of a timeout, as etcd's does (3.7.4
                            // with these settings and a follower that pauses: 4 of 400). The write must still be
                            // there, which is checked below.
                            Ok(_) | Err(ProposeError::Timeout(_)) => {}
                            Err(error) => panic!("{error}"),
                        }
                    }
                })
            })
            .collect();
        if round == 1 {
            cluster.kill(away).await;
        }
        for writer in writers {
            writer.await.unwrap();
        }
        if round == 1 {
            cluster.run(away).await;
        }
    }
    assert_eq!(cluster.settled().await.keys.len(), 600);
    for node in cluster.nodes.values() {
        let raft = node.raft.as_ref().unwrap();
        assert!(raft.fatal().borrow().is_none());
    }
    cluster.stop().await;
}

/// A leader whose packets vanish holds nobody up: what is meant for its successor does not wait behind what was meant
/// for it.
#[tokio::test(flavor = "multi_thread")]
async fn swallowed_leader_holds_nobody_up() {
    let cluster = Cluster::start(3).await;
    let old = cluster.leader().await;
    let rest = others(old);
    cluster.fill(rest[0], 0..3).await;
    cluster.net.swallow(old, true);
    let lost: Vec<_> = (0..60)
        .map(|i| {
            let raft = cluster.raft(rest[0]);
            tokio::spawn(async move {
                // One batch each, more than the line holds.
                tokio::time::sleep(Duration::from_millis(2 * i)).await;
                raft.propose(put(&format!("maybe{i}"), "v")).await.is_ok()
            })
        })
        .collect();
    eventually("a new leader", || {
        let leader = cluster.raft(rest[0]).leader()?;
        (leader != old).then_some(())
    })
    .await;
    let start = Instant::now();
    cluster.fill(rest[0], 3..6).await;
    cluster.raft(rest[1]).read_index().await.unwrap();
    assert!(start.elapsed() < Duration::from_secs(2), "took {:?}", start.elapsed());
    cluster.net.swallow(old, false);
    cluster.settled().await;
    for caller in lost {
        caller.await.unwrap();
    }
    cluster.stop().await;
}

/// Who proposed through a leader that was replaced hears of it from the old leader, when that learns of it, although
/// its member follows another by then: nobody waits for his time to run out.
#[tokio::test(flavor = "multi_thread")]
async fn setbacks_come_from_a_former_leader() {
    let cluster = Cluster::start(3).await;
    let old = cluster.leader().await;
    let rest = others(old);
    for id in &rest {
        cluster.fill(*id, 0..1).await;
    }
    cluster.net.cut_calls(old, &rest);
    let taken = cluster.raft(old).status().last_index + 2;
    let lost = rest.clone().into_iter().map(|id| {
        let raft = cluster.raft(id);
        tokio::spawn(async move { raft.propose(put(&format!("lost{id}"), "v")).await })
    });
    let lost: Vec<_> = lost.collect();
    eventually("the old leader to take the proposals", || {
        (cluster.raft(old).status().last_index >= taken).then_some(())
    })
    .await;
    // Lines to it stay open, but nothing passes: it does not hear of the election either.
    cluster.net.swallow(old, true);
    cluster.leader_among(&rest).await;
    for id in &rest {
        cluster.fill(*id, 1..2).await;
    }
    cluster.net.heal();
    cluster.net.swallow(old, false);
    for caller in lost {
        let heard = caller.await.unwrap();
        assert!(matches!(heard, Err(ProposeError::LeaderChanged)), "heard {heard:?}");
    }
    cluster.settled().await;
    cluster.stop().await;
}

/// A leader without a quorum still reaches a member whose vote the others need to elect another one. It falls silent, so that
/// they get it.
#[tokio::test(flavor = "multi_thread")]
async fn leader_without_quorum_lets_others_elect() {
    let mut cluster = Cluster::start(5).await;
    let old = cluster.leader().await;
    let rest: Vec<u64> = (1..=5).filter(|id| *id != old).collect();
    cluster.kill(rest[3]).await;
    cluster.net.cut(old, &rest[1..3]);
    let new = cluster.leader_among(&rest[..3]).await;
    cluster.fill(new, 0..3).await;
    cluster.net.heal();
    assert_eq!(cluster.settled().await.keys.len(), 3);
    cluster.stop().await;
}

/// Leadership is not offered to a member that is silent or far behind: the leader leads on, in the same term, and takes writes.
#[tokio::test(flavor = "multi_thread")]
async fn transfers_to_members_that_lag_are_refused() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (raft, rest) = (cluster.raft(leader), others(leader));
    let term = raft.term();
    let refused = async |why: &str| {
        let outcome = raft.transfer_leader(rest[0]).await;
        assert_eq!(outcome, Err(TransferError::TargetLags), "{why}");
        let write = timeout(Duration::from_millis(250), raft.propose(put(why, "v"))).await;
        assert!(write.is_ok_and(|outcome| outcome.is_ok()), "{why}: the leader does not lead on");
        assert_eq!(raft.term(), term, "{why}");
    };
    cluster.net.swallow(rest[0], true);
    refused("silent").await;
    cluster.net.swallow(rest[0], false);
    cluster.settled().await;
    cluster.kill(rest[0]).await;
    refused("stopped").await;
    cluster.run(rest[0]).await;
    cluster.settled().await;
    assert_eq!(raft.transfer_leader(rest[0]).await, Ok(()));
    cluster.stop().await;
}
