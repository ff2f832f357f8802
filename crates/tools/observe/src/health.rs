//! Classifies an unresponsive member from how its addresses fail and what its peers report.
//!
//! ```text
//! an address responds ────────────────────────────────► healthy, impaired, or no access
//! all fail ─┬─ a peer is in contact with it ──────────► not ready (accepts connections, or has just restarted) or unreachable from here
//!           ├─ no peer has been polled since ─────────► no response (undecided)
//!           ├─ a peer is connected, none has lost it ► unreachable from here
//!           ├─ its own host refuses the connection ───► dead
//!           ├─ a peer has lost contact ───────────────► hung (accepts connections) or lost
//!           └─ no peer knows ─────────────────────────► unreachable from here
//! ```

use std::time::Duration;

use super::is_loopback;
use super::{Address, Contact, Failure, MemberState, Origin, PeerContact, Refusal};

/// How long to wait for a peer's report before classifying the member without one.
const PEER_REPORT_TIMEOUT: Duration = Duration::from_secs(6);

/// A peer's report about an unresponsive member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerVerdict {
    /// A report made after the member stopped responding.
    Reported(PeerContact),
    /// The peer should know, but its last report predates the failure.
    NotYet,
}

/// The evidence about a member that has no working address.
pub(super) struct FailureEvidence<'a> {
    /// All addresses that were tried.
    pub addresses: &'a [Address],
    pub peers: &'a [PeerVerdict],
    /// Whether a peer's contact is only moments old. A member in a crash loop is in contact for much of the time.
    pub has_just_reconnected: bool,
    /// Whether a peer reports an active connection to it.
    pub is_connected: bool,
    /// How long all addresses have been failing.
    pub since: Duration,
    /// Whether the members run on this host, so that a loopback address leads to one of them. True once a member has
    /// responded at a loopback address that it advertises.
    pub members_are_local: bool,
}

/// Classifies a member that does not respond or denies access.
pub(super) fn classify(facts: &FailureEvidence<'_>) -> MemberState {
    let since = facts.since;
    let failures = || {
        facts.addresses.iter().filter_map(|address| match &address.contact {
            Contact::Fails { failure, reason, .. } => Some((address, *failure, reason)),
            Contact::NotPolled | Contact::Answers => None,
        })
    };
    let any_peer = |predicate: fn(&PeerContact) -> bool| {
        let mut peers = facts.peers.iter();
        peers.any(|peer| matches!(peer, PeerVerdict::Reported(contact) if predicate(contact)))
    };
    let has_peer_contact = any_peer(|contact| *contact == PeerContact::InContact);
    if let Some((refusal, reason)) = failures().find_map(|(_, failure, reason)| match failure {
        // Another program's response is no sign of life. A proxy accepts connections for a dead member, too.
        Failure::Refused(Refusal::NotEtcd) if !has_peer_contact => None,
        Failure::Refused(refusal) => Some((refusal, reason.clone())),
        _ => None,
    }) {
        return MemberState::AccessDenied { refusal, reason };
    }
    // A configured address may be a tunnel or a balancer, and so may a loopback address of a remote cluster.
    let is_own_address = |address: &Address| {
        address.origin != Origin::Given && (!is_loopback(&address.url) || facts.members_are_local)
    };
    let fails_at_own_address =
        |how| failures().any(|(address, failure, _)| failure == how && is_own_address(address));
    if has_peer_contact {
        if facts.has_just_reconnected || fails_at_own_address(Failure::NoAnswer) {
            return MemberState::NotReady { since };
        }
        // A member that is not ready shows that only when its probe times out, long after another address has failed.
        let is_pending =
            |address: &Address| address.contact == Contact::NotPolled && is_own_address(address);
        if facts.addresses.iter().any(is_pending) {
            return MemberState::Silent { since };
        }
        return MemberState::Unreachable { since, has_peer_contact: true };
    }
    let is_lost = any_peer(|contact| matches!(contact, PeerContact::HasLost { .. }));
    let is_waiting = facts.peers.contains(&PeerVerdict::NotYet);
    if is_waiting && !is_lost && since < PEER_REPORT_TIMEOUT {
        return MemberState::Silent { since };
    }
    // A firewall can refuse connections, too.
    if fails_at_own_address(Failure::ConnectionRefused) && (is_lost || !facts.is_connected) {
        return MemberState::Dead { since };
    }
    if !is_lost {
        return MemberState::Unreachable { since, has_peer_contact: false };
    }
    match failures().any(|(_, failure, _)| failure == Failure::NoAnswer) {
        true => MemberState::Hung { since },
        false => MemberState::Lost { since },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER_VERDICTS: [PeerVerdict; 4] = [
        PeerVerdict::NotYet,
        PeerVerdict::Reported(PeerContact::InContact),
        PeerVerdict::Reported(PeerContact::HasLost { since: Duration::from_secs(3) }),
        PeerVerdict::Reported(PeerContact::CannotTell),
    ];

    const FAILURES: [Failure; 3] =
        [Failure::ConnectionRefused, Failure::NoAnswer, Failure::NoConnection];

    fn address(origin: Origin, url: &str, failure: Failure) -> Address {
        let since = Duration::from_secs(9);
        let contact = Contact::Fails { failure, reason: "x".into(), since };
        Address { url: url.into(), origin, contact }
    }

    fn state(addresses: &[Address], peers: &[PeerVerdict], seconds: u64) -> MemberState {
        let since = Duration::from_secs(seconds);
        classify(&FailureEvidence {
            addresses,
            peers,
            has_just_reconnected: false,
            is_connected: false,
            since,
            members_are_local: false,
        })
    }

    #[test]
    fn a_member_is_undecided_until_its_last_probe_has_ended() {
        let refused = address(Origin::PeerHost, "http://10.0.1.1:2379", Failure::ConnectionRefused);
        let hung = address(Origin::Advertised, "http://10.0.0.1:2379", Failure::NoAnswer);
        let pending = Address { contact: Contact::NotPolled, ..hung.clone() };
        let peers = [PeerVerdict::Reported(PeerContact::InContact)];
        assert!(state(&[refused.clone(), pending], &peers, 2).is_undecided());
        assert!(matches!(state(&[refused, hung], &peers, 5), MemberState::NotReady { .. }));
    }

    /// Exhaustive over two addresses, two peers and several durations: a member that any peer can reach is never
    /// considered down, and no member is considered dead unless its own host refuses the connection.
    #[test]
    fn no_response_alone_never_means_dead() {
        let origins = [Origin::Given, Origin::Advertised, Origin::PeerHost];
        let addresses = || {
            origins.iter().flat_map(|origin| {
                FAILURES.iter().map(|failure| address(*origin, "https://10.0.0.3:2379", *failure))
            })
        };
        let mut n_dead = 0;
        for (one, two) in addresses().flat_map(|one| addresses().map(move |two| (one.clone(), two)))
        {
            for (first, second) in
                PEER_VERDICTS.iter().flat_map(|a| PEER_VERDICTS.iter().map(move |b| (a, b)))
            {
                for seconds in [0, 3, 60] {
                    let both = [one.clone(), two.clone()];
                    let state = state(&both, &[*first, *second], seconds);
                    let has_peer_contact = [first, second].contains(&&PEER_VERDICTS[1]);
                    assert!(!(has_peer_contact && state.is_removable()), "{state:?}");
                    let refused = both.iter().any(|address| {
                        address.origin != Origin::Given
                            && matches!(
                                address.contact,
                                Contact::Fails { failure: Failure::ConnectionRefused, .. }
                            )
                    });
                    assert!(refused || !matches!(state, MemberState::Dead { .. }), "{state:?}");
                    let is_lost = [first, second].contains(&&PEER_VERDICTS[2]);
                    assert!(refused || is_lost || !state.is_removable(), "{state:?}");
                    n_dead += usize::from(matches!(state, MemberState::Dead { .. }));
                }
            }
        }
        assert!(n_dead > 0, "some members are dead");
    }

    /// A refused loopback connection proves nothing if the cluster may be on another host, behind a tunnel.
    #[test]
    fn closed_tunnel_does_not_mean_dead() {
        let here =
            [address(Origin::Advertised, "http://localhost:2379", Failure::ConnectionRefused)];
        let cannot_tell = [PeerVerdict::Reported(PeerContact::CannotTell)];
        assert!(matches!(
            state(&here, &cannot_tell, 60),
            MemberState::Unreachable { has_peer_contact: false, .. }
        ));
        let since = Duration::from_secs(60);
        let local = FailureEvidence {
            addresses: &here,
            peers: &cannot_tell,
            has_just_reconnected: false,
            is_connected: false,
            since,
            members_are_local: true,
        };
        assert_eq!(classify(&local), MemberState::Dead { since });
    }

    /// A killed member stays undecided until one peer reports on it, or until the wait times out.
    #[test]
    fn state_waits_for_a_peer_report() {
        let own = [address(Origin::Advertised, "http://10.0.0.3:2379", Failure::ConnectionRefused)];
        assert_eq!(state(&own, &[PeerVerdict::NotYet], 1).label(), "no response");
        assert_eq!(state(&own, &[PEER_VERDICTS[2]], 1).label(), "dead");
        assert_eq!(state(&own, &[PeerVerdict::NotYet, PEER_VERDICTS[2]], 1).label(), "dead");
        assert_eq!(state(&own, &[PeerVerdict::NotYet], 9).label(), "dead");
    }

    /// Only silence at the member's own address says something about the member. Any other may be due to the path.
    #[test]
    fn a_member_that_peers_reach_can_still_be_not_ready() {
        for (origin, failure, expected) in [
            (Origin::Advertised, Failure::NoAnswer, "not ready"),
            (Origin::Given, Failure::NoAnswer, "unreachable from here"),
            (Origin::Advertised, Failure::NoConnection, "unreachable from here"),
        ] {
            let state =
                state(&[address(origin, "http://10.0.0.3:2379", failure)], &[PEER_VERDICTS[1]], 9);
            assert_eq!((state.label(), state.is_alive()), (expected, expected != "not ready"));
        }
    }

    /// "Hung" needs a peer's report. Without one, the network path from here may be at fault.
    #[test]
    fn hung_needs_a_report() {
        let silent = [address(Origin::Advertised, "http://10.0.0.3:2379", Failure::NoAnswer)];
        assert_eq!(state(&silent, &[PEER_VERDICTS[2]], 9).label(), "hung");
        assert_eq!(state(&silent, &[], 9).label(), "unreachable from here");
        let gone = [address(Origin::Advertised, "http://10.0.0.3:2379", Failure::NoConnection)];
        assert_eq!(state(&gone, &[PEER_VERDICTS[2]], 9).label(), "lost");
    }
}
