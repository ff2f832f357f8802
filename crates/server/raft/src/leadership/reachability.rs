//! Transfers leadership away from a leader that its followers cannot connect to.
//!
//! In a one-way partition the leader's outgoing connections work, but incoming ones fail. A follower that runs a release
//! without tunnels cannot use the leader's connections. The heartbeats prevent an election, while every proposal and read
//! on that follower waits for a relay stream that never opens.

use std::time::Duration;

use crate::handle::Raft;
use crate::peer::transport::PeerStats;

/// Minimum time without a request from a peer before that peer counts as cut off. Peers send several per election
/// timeout.
const SILENCE_LIMIT_MIN: Duration = Duration::from_secs(3);

/// Runs until it is dropped.
pub(crate) async fn watch<O: Send + 'static>(raft: Raft<O>) {
    let (heartbeat, election) = (raft.shared.config.heartbeat, raft.shared.config.election);
    let time_limit = (3 * election).max(SILENCE_LIMIT_MIN);
    let mut ticks = raft.shared.heartbeats();
    // How long this leader has been cut off. It is counted in ticks instead of elapsed time, so that a process pause
    // does not trigger a transfer before the peers' queued requests have been handled.
    let mut cut_off_for = Duration::ZERO;
    loop {
        ticks.tick().await;
        if !raft.is_leader() || !is_cut_off(&raft, time_limit) {
            cut_off_for = Duration::ZERO;
            continue;
        }
        cut_off_for += heartbeat;
        if cut_off_for < election {
            continue;
        }
        cut_off_for = Duration::ZERO;
        let Some(successor) = raft.best_successor() else { continue };
        tracing::warn!(
            to = format_args!("{successor:x}"),
            "transferring leadership: this leader can reach a quorum, but a quorum cannot connect to it. Check \
             that the other members can reach its advertised peer URLs"
        );
        if let Err(error) = raft.transfer_leader(successor).await {
            tracing::warn!(%error, "failed to transfer leadership");
        }
    }
}

/// True if too few voters can connect to this member to form a quorum, although the voters that this member can connect
/// to could form a quorum without it.
fn is_cut_off<O: Send + 'static>(raft: &Raft<O>, time_limit: Duration) -> bool {
    let membership = raft.membership();
    let voters: Vec<_> = membership.membership.counting().collect();
    let quorum = voters.len() / 2 + 1;
    let own = raft.shared.config.member_id;
    let others: Vec<PeerStats> =
        voters.iter().filter(|id| **id != own).map(|id| raft.peer_stats(*id)).collect();
    // A peer that has never sent a request may still be starting, so its silence counts from its first response.
    let can_reach_us = |peer: &&PeerStats| {
        peer.last_request_at.or(peer.active_since).is_none_or(|at| at.elapsed() < time_limit)
    };
    let is_reachable = |peer: &&PeerStats| peer.active_since.is_some();
    others.iter().filter(can_reach_us).count() + 1 < quorum
        && others.iter().filter(is_reachable).count() >= quorum
}
