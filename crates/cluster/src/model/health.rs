//! Decides what a member's silence means, from how its addresses fail and from what the other members say. Pure.
//!
//! ```text
//! an address answers ───────────────────────────► well, impaired, refuses us
//! all fail ─┬─ another member hears it ─────────► unreachable from here
//!           ├─ nobody was asked since ──────────► silent
//!           ├─ its own machine refuses ─────────► dead
//!           ├─ another member has lost it ──────► hung (takes connections) or lost
//!           └─ nobody can tell ─────────────────► unreachable from here
//! ```

use std::time::Duration;

use super::{Address, Contact, Failure, Hearing, MemberState, Origin};

/// After this long a member that another one should have been asked about is judged without it.
const WITNESS_PATIENCE: Duration = Duration::from_secs(6);

/// What another member says, or that it has not been asked since the silence began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answered {
    /// Its word, newer than the silence.
    Says(Hearing),
    /// It could tell, but its last word is older.
    NotYet,
}

/// Everything known about a member of which no address answers as it should.
pub(super) struct Silence<'a> {
    /// All addresses that were tried.
    pub addresses: &'a [Address],
    /// The other members' words.
    pub peers: &'a [Answered],
    /// How long no address has answered.
    pub since: Duration,
    /// Whether an address on loopback is the member's own: some member has answered at one that it advertises.
    pub loopback_is_theirs: bool,
}

/// The state of a member that does not answer, or not to us.
pub(super) fn judge(silence: &Silence<'_>) -> MemberState {
    let since = silence.since;
    let failures = || {
        silence.addresses.iter().filter_map(|address| match &address.contact {
            Contact::Fails { failure, reason, .. } => Some((address, *failure, reason)),
            Contact::NotAsked | Contact::Answers => None,
        })
    };
    if let Some((refusal, reason)) = failures().find_map(|(_, failure, reason)| match failure {
        Failure::Refused(refusal) => Some((refusal, reason.clone())),
        _ => None,
    }) {
        return MemberState::RefusesUs { refusal, reason };
    }
    let says = |wanted: fn(&Hearing) -> bool| {
        silence.peers.iter().any(|w| matches!(w, Answered::Says(hearing) if wanted(hearing)))
    };
    if says(|hearing| *hearing == Hearing::Hears) {
        return MemberState::Unreachable { since, is_heard: true };
    }
    let is_lost = says(|hearing| matches!(hearing, Hearing::HasLost { .. }));
    let is_waiting = silence.peers.contains(&Answered::NotYet);
    if is_waiting && !is_lost && since < WITNESS_PATIENCE {
        return MemberState::Silent { since };
    }
    let is_own = |address: &Address| {
        address.origin != Origin::Given
            && (!is_loopback(&address.url) || silence.loopback_is_theirs)
    };
    if failures()
        .any(|(address, failure, _)| failure == Failure::ConnectionRefused && is_own(address))
    {
        return MemberState::Dead { since };
    }
    if !is_lost {
        return MemberState::Unreachable { since, is_heard: false };
    }
    match failures().any(|(_, failure, _)| failure == Failure::NoAnswer) {
        true => MemberState::Hung { since },
        false => MemberState::Lost { since },
    }
}

/// Whether the URL names this machine, whichever machine reads it.
pub(super) fn is_loopback(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = rest.split('/').next().unwrap_or(rest);
    host.starts_with("127.") || host.starts_with("localhost") || host.starts_with("[::1]")
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEARINGS: [Answered; 4] = [
        Answered::NotYet,
        Answered::Says(Hearing::Hears),
        Answered::Says(Hearing::HasLost { since: Duration::from_secs(3) }),
        Answered::Says(Hearing::CannotTell),
    ];

    const FAILURES: [Failure; 3] =
        [Failure::ConnectionRefused, Failure::NoAnswer, Failure::NoConnection];

    fn address(origin: Origin, url: &str, failure: Failure) -> Address {
        let since = Duration::from_secs(9);
        let contact = Contact::Fails { failure, reason: "x".into(), since };
        Address { url: url.into(), origin, contact }
    }

    fn state(addresses: &[Address], peers: &[Answered], seconds: u64) -> MemberState {
        let since = Duration::from_secs(seconds);
        judge(&Silence { addresses, peers, since, loopback_is_theirs: false })
    }

    /// Over all mixtures of two addresses, two peers and ages: a member that anybody hears is never given up, and
    /// silence without a refusal by its own machine never makes it dead.
    #[test]
    fn silence_alone_is_never_death() {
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
                HEARINGS.iter().flat_map(|a| HEARINGS.iter().map(move |b| (a, b)))
            {
                for seconds in [0, 3, 60] {
                    let both = [one.clone(), two.clone()];
                    let state = state(&both, &[*first, *second], seconds);
                    let is_heard = [first, second].contains(&&HEARINGS[1]);
                    assert!(!(is_heard && state.may_be_given_up()), "{state:?}");
                    let refused = both.iter().any(|address| {
                        address.origin != Origin::Given
                            && matches!(
                                address.contact,
                                Contact::Fails { failure: Failure::ConnectionRefused, .. }
                            )
                    });
                    assert!(refused || !matches!(state, MemberState::Dead { .. }), "{state:?}");
                    let is_lost = [first, second].contains(&&HEARINGS[2]);
                    assert!(refused || is_lost || !state.may_be_given_up(), "{state:?}");
                    n_dead += usize::from(matches!(state, MemberState::Dead { .. }));
                }
            }
        }
        assert!(n_dead > 0, "some members are dead");
    }

    /// The same refusal on loopback means nothing where the cluster may be on another machine.
    #[test]
    fn a_tunnel_that_is_gone_kills_nobody() {
        let here =
            [address(Origin::Advertised, "http://localhost:2379", Failure::ConnectionRefused)];
        let cannot_tell = [Answered::Says(Hearing::CannotTell)];
        assert!(matches!(
            state(&here, &cannot_tell, 60),
            MemberState::Unreachable { is_heard: false, .. }
        ));
        let since = Duration::from_secs(60);
        let theirs =
            Silence { addresses: &here, peers: &cannot_tell, since, loopback_is_theirs: true };
        assert_eq!(judge(&theirs), MemberState::Dead { since });
    }

    /// A killed member waits for one word of the others, however old their last one is, and not for ever.
    #[test]
    fn words_do_not_flicker() {
        let own = [address(Origin::Advertised, "http://10.0.0.3:2379", Failure::ConnectionRefused)];
        assert_eq!(state(&own, &[Answered::NotYet], 1).word(), "no response");
        assert_eq!(state(&own, &[HEARINGS[2]], 1).word(), "dead");
        assert_eq!(state(&own, &[Answered::NotYet, HEARINGS[2]], 1).word(), "dead");
        assert_eq!(state(&own, &[Answered::NotYet], 9).word(), "dead");
    }

    /// What takes connections and is lost by another hangs; without the other's word it may be the way from here.
    #[test]
    fn hung_needs_a_report() {
        let silent = [address(Origin::Advertised, "http://10.0.0.3:2379", Failure::NoAnswer)];
        assert_eq!(state(&silent, &[HEARINGS[2]], 9).word(), "hung");
        assert_eq!(state(&silent, &[], 9).word(), "unreachable from here");
        let gone = [address(Origin::Advertised, "http://10.0.0.3:2379", Failure::NoConnection)];
        assert_eq!(state(&gone, &[HEARINGS[2]], 9).word(), "lost");
    }
}
