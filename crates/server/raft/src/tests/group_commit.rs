//! Many proposals share one sync.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use openraft::raft::AppendEntriesRequest;

use super::cluster::Cluster;
use super::machine::put;
use crate::peer::wire;
use crate::type_config::{Entry, EntryData, LogId};

/// 64 concurrent callers need far fewer syncs than proposals.
#[tokio::test(flavor = "multi_thread")]
async fn proposals_share_syncs() {
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    let before = cluster.nodes[&1].syncs.0.load(Ordering::Relaxed);
    let callers = (0..64).map(|caller| {
        let raft = cluster.raft(1);
        tokio::spawn(async move {
            for i in 0..20 {
                raft.propose(put(&format!("{caller}-{i}"), "v")).await.unwrap();
            }
        })
    });
    for caller in callers.collect::<Vec<_>>() {
        caller.await.unwrap();
    }
    let syncs = cluster.nodes[&1].syncs.0.load(Ordering::Relaxed) - before;
    // Without group commit there would be one sync each. The actual ratio depends on the host's load.
    assert!(syncs < 64 * 20 / 2, "{syncs} syncs for {} proposals", 64 * 20);
    assert_eq!(cluster.settled().await.keys.len(), 64 * 20);
    cluster.stop().await;
}

/// A follower with a backlog of small appends does not sync each one. Otherwise a follower with a slower disk would
/// never catch up.
#[tokio::test]
async fn a_backlog_of_appends_shares_syncs() {
    let long_election = |config: &mut crate::RaftConfig| config.election = Duration::from_secs(3);
    let cluster = Cluster::start_with(3, long_election, 1).await;
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    cluster.fill(follower, 0..3).await;
    cluster.net.cut(leader, &[follower]);
    let raft = cluster.raft(follower);
    let (vote, last) = (raft.shared.log.vote().unwrap(), raft.shared.log.last());
    let appends = (last.index..last.index + 50).map(move |index| {
        let entry = Entry { log_id: LogId { index: index + 1, ..last }, payload: EntryData::Blank };
        let prev_log_id = Some(LogId { index, ..last });
        let request =
            AppendEntriesRequest { vote, prev_log_id, entries: vec![entry], leader_commit: None };
        wire::append_to(&request, Default::default())
    });
    let syncs = || cluster.nodes[&follower].syncs.0.load(Ordering::Relaxed);
    let before = syncs();
    let answers = raft.peer_handler().append(
        crate::Caller { id: leader, founding: None },
        futures::stream::iter(appends).boxed(),
    );
    assert_eq!(answers.map(Result::unwrap).count().await, 50);
    assert_eq!(raft.shared.log.last().index, last.index + 50);
    assert!(syncs() - before < 40, "{} syncs", syncs() - before);
    cluster.stop().await;
}
