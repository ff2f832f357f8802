//! Decides for each direction between two members whether one can connect to the other.
//!
//! A member's metrics show which of its peer connections are inactive. Quorate pings each peer, so its report needs no
//! confirmation. etcd marks a peer inactive after a single failed request, and can leave it so while their streams work.
//! So etcd's "inactive" counts only if the reverse direction, the other members or the peer port confirm it, and etcd's
//! "active" only if [heartbeats](super::heartbeats) prove it.

use std::time::Duration;

use super::heartbeats::conclusive_after;
use super::tolerance::POLL_SKEW;
use super::{
    ClusterSnapshot, Evidence, Link, MemberId, MemberReach, MemberSnapshot, MemberState, Port,
    Reach, Role, STALL_AFTER, runs_quorate,
};

/// What a member's metrics show about its connection to a peer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Connection {
    Active,
    Inactive(Duration),
    NotReported,
}

impl Connection {
    fn of(from: &MemberSnapshot, to: &MemberSnapshot) -> Self {
        let Some(inactive) = from.inactive_peers.known() else { return Self::NotReported };
        let found = inactive.iter().find(|inactive| inactive.peer == to.id);
        found.map_or(Self::Active, |inactive| Self::Inactive(inactive.since))
    }

    fn is_inactive_for(self, duration: Duration) -> bool {
        matches!(self, Self::Inactive(since) if since >= duration)
    }
}

/// The other members' connections to `member`.
fn inbound<'a>(
    cluster: &'a ClusterSnapshot,
    member: &'a MemberSnapshot,
) -> impl Iterator<Item = Connection> {
    let others = cluster.members.iter().filter(|other| other.id != member.id);
    others.map(|other| Connection::of(other, member))
}

/// Whether heartbeats prove that every peer that `member` reports as active is sending, except the peers known to be
/// down.
fn is_proven(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> bool {
    let down = cluster.members.iter().filter(|peer| peer.state.is_gone());
    let explained = down.filter(|peer| Connection::of(member, peer) == Connection::Active);
    member.n_unproven_peers <= explained.count()
}

/// Whether a longer observation may still prove the member's connections.
pub(super) fn awaits_proof(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> bool {
    member.inactive_peers.known().is_some()
        && member.latency_window < conclusive_after(cluster.members.len())
        && !is_proven(cluster, member)
}

/// Whether a peer has a working connection to `member`. A peer's report is trusted while its heartbeats are still
/// being counted.
pub(super) fn has_connected_peer(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> bool {
    cluster.members.iter().filter(|peer| peer.id != member.id).any(|peer| {
        Connection::of(peer, member) == Connection::Active
            && (is_proven(cluster, peer) || awaits_proof(cluster, peer))
    })
}

/// How many members have had no connection to `member` for `duration`. Zero if any member has one.
fn n_disconnected(cluster: &ClusterSnapshot, member: &MemberSnapshot, duration: Duration) -> usize {
    match inbound(cluster, member).any(|connection| connection == Connection::Active) {
        true => 0,
        false => inbound(cluster, member).filter(|link| link.is_inactive_for(duration)).count(),
    }
}

/// Classifies both directions between every two members. `members` has the state of each of the cluster's members, in
/// the same order.
pub(super) fn classify_all(cluster: &ClusterSnapshot, members: &[MemberReach]) -> Vec<Link> {
    let ends = || cluster.members.iter().zip(members.iter().map(|member| member.state));
    let mut links = Vec::new();
    for (from, from_state) in ends() {
        for (to, to_state) in ends().filter(|(to, _)| to.id != from.id) {
            let (state, evidence) = match [from_state, to_state].contains(&Reach::Broken) {
                true => (Reach::Broken, Evidence::MemberDown),
                false => classify(cluster, from, to),
            };
            links.push(Link { from: from.id, to: to.id, state, evidence });
        }
    }
    links
}

/// Classifies one direction between two members that are not down. The module comment says which reports count.
fn classify(
    cluster: &ClusterSnapshot,
    from: &MemberSnapshot,
    to: &MemberSnapshot,
) -> (Reach, Evidence) {
    match Connection::of(from, to) {
        Connection::Active if is_proven(cluster, from) => {
            return (Reach::Working, Evidence::Metrics);
        }
        Connection::Active | Connection::NotReported
            if replicates(from, to) || replicates(to, from) =>
        {
            return (Reach::Working, Evidence::Replication);
        }
        Connection::Active | Connection::NotReported => return (Reach::Unknown, Evidence::None),
        Connection::Inactive(since) if since < STALL_AFTER => {
            return (Reach::Unknown, Evidence::Unconfirmed);
        }
        Connection::Inactive(_) => {}
    }
    // When a firewall opens, requests that were already under way still fail, and can mark both directions.
    let hears_all = |member: &MemberSnapshot| member.n_sending_peers + 1 >= cluster.members.len();
    let is_mutual =
        Connection::of(to, from).is_inactive_for(STALL_AFTER) && !hears_all(from) && !hears_all(to);
    // etcd's report needs the reverse direction, a second peer or the peer port.
    let is_quorate = cluster.members.iter().any(runs_quorate);
    let is_conclusive = is_quorate || is_mutual;
    match (n_disconnected(cluster, to, STALL_AFTER), cluster.audit.ports.of(to)) {
        _ if is_conclusive => (Reach::Broken, Evidence::Metrics),
        (2.., _) => (Reach::Broken, Evidence::Peers),
        (1, Some(Port::Refused | Port::Unreachable)) => (Reach::Broken, Evidence::PeerPort),
        _ => (Reach::Unknown, Evidence::Unconfirmed),
    }
}

/// Whether `follower` serves linearizable reads through `leader`, which proves that their connection works.
fn replicates(leader: &MemberSnapshot, follower: &MemberSnapshot) -> bool {
    follower.role.known() == Some(&Role::Follower)
        && follower.leader.known() == Some(&Some(leader.id))
        && follower.linearizable_read.known().is_some()
}

impl ClusterSnapshot {
    /// Whether the member's process may run, but no peer is connected to it. Only then are peer ports probed, because
    /// etcd logs a warning for each connection that does not complete its TLS handshake.
    pub fn is_peer_port_in_question(&self, member: &MemberSnapshot) -> bool {
        member.state == MemberState::NeverStarted
            || (may_run(member) && n_disconnected(self, member, POLL_SKEW) > 0)
    }

    /// Whether a running member's connections, to it or from it, have not been observed for long enough to be trusted.
    pub fn has_unconfirmed_links(&self) -> bool {
        self.members.iter().filter(|member| may_run(member)).any(|member| {
            awaits_proof(self, member)
                || n_disconnected(self, member, Duration::ZERO)
                    > n_disconnected(self, member, STALL_AFTER)
        })
    }

    /// Whether the member runs, but not at the peer URL that the member list has for it.
    pub fn has_stale_peer_url(&self, member: &MemberSnapshot) -> bool {
        // A partition also makes the port unreachable, but it cuts the member's own connections too.
        let is_in_contact = matches!(member.leader.known(), Some(Some(_)))
            || member.has_peer_contact()
            || self.members.iter().any(|other| {
                other.id != member.id
                    && Connection::of(member, other) == Connection::Active
                    && is_proven(self, member)
            });
        let is_wrong = match self.audit.ports.of(member) {
            Some(Port::Refused) => true,
            Some(Port::Unreachable) => is_in_contact,
            Some(Port::Open) => self.has_stray_loopback_url(member) && is_in_contact,
            None => false,
        };
        is_wrong && may_run(member) && n_disconnected(self, member, STALL_AFTER) > 0
    }

    /// Whether these peer URLs would work only on the member's own host, although all its peers are elsewhere.
    pub fn would_cut_off(&self, id: MemberId, peer_urls: &[String]) -> bool {
        let is_local = |url: &String| quorate_net::is_on_every_host(url);
        let mut others = self.members.iter().filter(|member| member.id != id).peekable();
        others.peek().is_some()
            && !others.any(|member| member.peer_urls.iter().all(is_local))
            && peer_urls.iter().all(is_local)
    }

    /// Whether the member's peer URLs work only on its own host, although the cluster uses other addresses.
    pub fn has_stray_loopback_url(&self, member: &MemberSnapshot) -> bool {
        let is_remote = |url: &String| !quorate_net::is_on_every_host(url);
        let has_remote_url = match &self.members[..] {
            [only] => only.client_urls.iter().any(is_remote),
            members => members.iter().flat_map(|member| &member.peer_urls).any(is_remote),
        };
        has_remote_url
            && !member.peer_urls.is_empty()
            && member.peer_urls.iter().all(|url| super::is_loopback(url))
    }
}

/// An etcd member that waits for its peers serves no client, so it looks hung.
fn may_run(member: &MemberSnapshot) -> bool {
    !member.state.is_undecided()
        && (member.state.is_running() || matches!(member.state, MemberState::Hung { .. }))
}
