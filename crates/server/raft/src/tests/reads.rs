//! Reads see every write that was acknowledged before they began, across any leader changes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use quorate_proto::quoratepb as pb;
use quorate_proto::raftpb::ConfChangeType;
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, conf_change, eventually};
use super::faults::others;
use super::machine::put;
use crate::peer::wire;

/// A read that follows a write acknowledged by any member never returns an older state.
#[tokio::test(flavor = "multi_thread")]
async fn reads_are_never_stale() {
    let cluster = Cluster::start(3).await;
    let mut written = 0;
    for _ in 0..4 {
        let leader = cluster.leader().await;
        let rest = others(leader);
        cluster.net.cut(leader, &rest);
        // The majority side elects a new leader and accepts writes. The minority side must not serve reads.
        let stale = {
            let raft = cluster.raft(leader);
            tokio::spawn(async move { timeout(Duration::from_secs(2), raft.read_index()).await })
        };
        let next = cluster.leader_among(&rest).await;
        written = cluster.raft(next).propose(put("k", "v")).await.unwrap();
        if let Ok(Ok(index)) = stale.await.unwrap() {
            // Possible only if the read completed before the partition took effect, and so before the write was
            // requested. The real check is below.
            assert!(index < written);
        }
        cluster.net.heal();
        for id in 1..=3 {
            let index = cluster.raft(id).read_index().await.unwrap();
            assert!(index >= written, "member {id} read at {index}, before {written}");
            assert!(cluster.raft(id).applied_index() >= written);
        }
    }
    assert!(written > 0);
    cluster.stop().await;
}

/// A leader is replaced while its followers' earlier responses are still in flight. When they arrive after a read has
/// begun, they must not confirm its leadership. This happens when a leader's process pauses and resumes.
#[tokio::test(flavor = "multi_thread")]
async fn earlier_responses_do_not_confirm_a_read() {
    let cluster = Cluster::start(3).await;
    let old = cluster.leader().await;
    cluster.fill(old, 0..3).await;
    let followers = others(old);
    let raft = cluster.raft(old);
    for follower in &followers {
        cluster.net.hold(*follower, old, true);
        // Also block this follower's requests, so that the old leader does not hear from its successor.
        cluster.net.cut_calls(*follower, &[old]);
    }
    let written = raft.shared.log.last().index + 1;
    let writer = raft.clone();
    let write = tokio::spawn(async move { writer.propose(put("k", "old")).await });
    for follower in &followers {
        let log = cluster.raft(*follower).shared.log.clone();
        eventually("the entry", || (log.last().index == written).then_some(())).await;
        cluster.net.hold(old, *follower, true);
    }
    let new = cluster.leader_among(&followers).await;
    cluster.raft(new).propose(put("k", "new")).await.unwrap();

    let reader = raft.shared.leader_ops.clone();
    let read = tokio::spawn(async move { reader.read_index(None).await });
    sleep(Duration::from_millis(20)).await;
    cluster.net.hold(followers[0], old, false);
    // The old leader has a majority for the entry, and sends the commit index to the other follower.
    eventually("the write", || (raft.commit_index() == written).then_some(())).await;
    sleep(Duration::from_millis(20)).await;
    cluster.net.hold(followers[1], old, false);
    let read = timeout(Duration::from_secs(1), read).await;
    assert!(!matches!(read, Ok(Ok(Ok(_)))), "a stale read at {written}: {read:?}");
    write.abort();
    cluster.stop().await;
}

/// With five members, the leader and the requesting follower are not a majority. A follower gives the same
/// answer to a quorum check as to a heartbeat.
#[tokio::test(flavor = "multi_thread")]
async fn quorum_check_and_heartbeat_get_the_same_answer() {
    let cluster = Cluster::start(5).await;
    let leader = cluster.leader().await;
    for id in 1..=5 {
        cluster.raft(id).propose(put("k", "v")).await.unwrap();
        assert!(cluster.raft(id).read_index().await.unwrap() >= cluster.raft(id).applied_index());
    }
    let follower = cluster.raft(leader % 5 + 1);
    let vote = cluster.raft(leader).shared.log.vote().unwrap();
    let mut earlier = vote;
    earlier.leader_id.term -= 1;
    for (vote, follows) in [(vote, true), (earlier, false)] {
        for only_asks in [true, false] {
            let ballot = Some(wire::ballot_to(&vote));
            let request = pb::AppendRequest { ballot, only_asks, ..Default::default() };
            let requests = futures::stream::iter([request]).boxed();
            let mut answers = follower
                .peer_handler()
                .append(crate::Caller { id: leader, founding: None }, requests);
            let answer = answers.next().await.unwrap().unwrap();
            assert_eq!(answer.higher.is_none(), follows, "{only_asks} {vote}: {answer:?}");
        }
    }
    cluster.stop().await;
}

/// A leader asks only as many followers as it needs. After its own removal it needs one more.
#[tokio::test(flavor = "multi_thread")]
async fn quorum_check_contacts_only_needed_followers() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.fill(leader, 0..3).await;
    let (raft, reads) = (cluster.raft(leader), 50);
    let read = || raft.shared.leader_ops.read_index(None);
    read().await.unwrap();
    sleep(Duration::from_millis(50)).await;
    let before = cluster.net.quorum_checks.load(Ordering::Relaxed);
    for _ in 0..reads {
        read().await.unwrap();
    }
    let quorum_checks = cluster.net.quorum_checks.load(Ordering::Relaxed) - before;
    assert!(
        (reads..reads * 3 / 2).contains(&quorum_checks),
        "{quorum_checks} quorum checks for {reads} reads"
    );

    let removal = conf_change(ConfChangeType::ConfChangeRemoveNode, leader);
    raft.propose_conf_change(removal).await.unwrap();
    let mut answered = 0;
    while raft.is_leader() {
        answered += usize::from(read().await.is_ok());
    }
    assert!(answered > 3, "{answered} reads between the removal and the next leader");
    cluster.stop().await;
}

/// A single member reads without involving raft's thread. With two members, it must ask the other.
#[tokio::test]
async fn only_a_single_member_skips_the_quorum_check() {
    let mut cluster = Cluster::start(1).await;
    let one = cluster.raft(cluster.leader().await);
    let written = one.propose(put("k", "v")).await.unwrap();
    assert_eq!(one.read_index().now_or_never(), Some(Ok(written)));

    one.propose_conf_change(conf_change(ConfChangeType::ConfChangeAddNode, 2)).await.unwrap();
    cluster.prepare(2, &[]);
    cluster.run(2).await;
    let counts = || one.membership().membership.members[&2].counts().then_some(());
    eventually("member 2 to count towards the quorum", counts).await;
    cluster.net.cut(1, &[2]);
    assert!(timeout(Duration::from_millis(300), one.read_index()).await.is_err());
    cluster.stop().await;
}

/// Health probes are reads, so a single member whose writes are stuck must not answer them.
#[tokio::test(flavor = "multi_thread")]
async fn stuck_single_member_serves_no_reads() {
    let cluster = Cluster::start(1).await;
    let one = cluster.raft(cluster.leader().await);
    let written = one.propose(put("k", "1")).await.unwrap();
    {
        let _stuck = cluster.nodes[&1].live.lock();
        assert!(one.propose(put("k", "2")).now_or_never().is_none());
        while one.commit_index() == written {
            std::thread::yield_now();
        }
        assert_eq!(one.read_index().now_or_never(), None);
    }
    assert_eq!(one.read_index().await, Ok(written + 1));
    cluster.stop().await;
}
