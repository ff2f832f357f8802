//! Counts how many voters can fail, given the [model of reachability](super::reachability). A voter counts only
//! while it keeps up with the log, and the voters that remain after a failure must reach each other.

use std::time::Duration;

use serde::Serialize;

use super::{MemberId, MemberSnapshot, ONCE_INTERVAL, PeerContact, Reach, Reachability, Role};

/// How long a member or a link must make no progress to count as stalled: three default election timeouts. The latency
/// rules report shorter pauses.
pub const STALL_AFTER: Duration = Duration::from_secs(3);

/// Stalls shorter than this are ignored. Polls of one round are not simultaneous, so a busy member often appears
/// stalled for a moment.
pub(super) const POLL_SKEW: Duration = Duration::from_millis(ONCE_INTERVAL.as_millis() as u64 / 2);

/// Bounds the search through combinations of failures. Nine voters tolerate this many.
const FAILURES_MAX: usize = 4;

/// How many more voters can fail, whichever they are, before writes stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Tolerance {
    /// If everything unknown is broken.
    pub at_least: usize,
    /// If everything unknown works.
    pub at_most: usize,
}

impl MemberSnapshot {
    /// Whether a peer receives messages from it, although it does not respond here.
    pub fn has_peer_contact(&self) -> bool {
        self.peer_reports.iter().any(|report| report.contact == PeerContact::InContact)
    }

    /// Whether it has applied nothing since an earlier round of polling saw newer entries.
    pub fn has_missed_a_round(&self) -> bool {
        self.progress.known().is_some_and(|progress| progress.apply_stalled >= POLL_SKEW)
    }

    /// Whether it reports a stalled disk, or is a voter that applies nothing although it believes it has a leader.
    ///
    /// A partitioned member notices within an election timeout that it has no leader. One that is blocked on its disk
    /// notices nothing. A new learner may just be waiting for its snapshot.
    pub fn is_stalled(&self) -> bool {
        let has_leader = matches!(self.role.known(), Some(Role::Leader | Role::Follower));
        self.progress.known().is_some_and(|progress| {
            progress.is_disk_stalled || (has_leader && progress.apply_stalled >= STALL_AFTER)
        })
    }
}

/// Counts the failures twice: with only the voters and links known to work, and with all that are not known to be
/// broken.
pub(super) fn of(model: &Reachability) -> Tolerance {
    let needed = model.votes().needed();
    let works = |from, to| model.link(from, to).state == Reach::Working;
    // One direction is often enough for etcd, but a member can also keep writing to a stream whose reader is gone.
    let are_connected = |one, other| works(one, other) && works(other, one);
    let working = voters(model, |state| state == Reach::Working);
    let possible = possible_voters(model);
    if working == possible && has_full_mesh(&working, working.len(), &are_connected) {
        // It does not matter which voters fail. This spares an idle dashboard the search.
        let spare = working.len().saturating_sub(needed).min(FAILURES_MAX);
        return Tolerance { at_least: spare, at_most: spare };
    }
    Tolerance {
        at_least: max_failures(&working, &|rest| has_full_mesh(rest, needed, &are_connected)),
        at_most: max_failures(&possible, &|rest| may_elect(model, rest)),
    }
}

/// Whether a quorum could form if everything unknown worked.
pub(super) fn may_form_quorum(model: &Reachability) -> bool {
    may_elect(model, &possible_voters(model))
}

fn possible_voters(model: &Reachability) -> Vec<MemberId> {
    voters(model, |state| state != Reach::Broken)
}

fn voters(model: &Reachability, counts: impl Fn(Reach) -> bool) -> Vec<MemberId> {
    let counted = model.voters().filter(|voter| counts(voter.state) && !voter.is_left_behind);
    counted.map(|voter| voter.id).collect()
}

/// Whether one of the voters may reach enough of the others to lead them.
fn may_elect(model: &Reachability, voters: &[MemberId]) -> bool {
    let may_work = |from, to| model.link(from, to).state != Reach::Broken;
    // etcd and Quorate both carry the messages of two members over the connections of either.
    let may_lead = |leader, voter| may_work(leader, voter) || may_work(voter, leader);
    let needed = model.votes().needed();
    voters.iter().any(|leader| {
        voters.iter().filter(|voter| *voter == leader || may_lead(*leader, **voter)).count()
            >= needed
    })
}

/// Whether `needed` of the voters are all connected to each other. Less does not guarantee an election, because the
/// only voter that reaches a quorum may not have the longest log.
pub fn has_full_mesh(
    voters: &[MemberId],
    needed: usize,
    are_connected: &impl Fn(MemberId, MemberId) -> bool,
) -> bool {
    let Some(peers_needed) = needed.checked_sub(1) else { return true };
    (0..voters.len().saturating_sub(peers_needed)).any(|at| {
        let later = voters[at + 1..].iter().copied();
        let peers: Vec<_> = later.filter(|other| are_connected(voters[at], *other)).collect();
        has_full_mesh(&peers, peers_needed, are_connected)
    })
}

/// The largest number of failures after which the remaining voters always satisfy `is_quorum`.
fn max_failures(voters: &[MemberId], is_quorum: &impl Fn(&[MemberId]) -> bool) -> usize {
    let counts = 1..=FAILURES_MAX.min(voters.len());
    counts.take_while(|count| survives(voters, *count, 0, is_quorum)).count()
}

/// Tries each choice of `failures` voters from the index `first` on.
fn survives(
    voters: &[MemberId],
    failures: usize,
    first: usize,
    is_quorum: &impl Fn(&[MemberId]) -> bool,
) -> bool {
    let Some(more) = failures.checked_sub(1) else { return is_quorum(voters) };
    (first..voters.len())
        .all(|at| survives(&[&voters[..at], &voters[at + 1..]].concat(), more, at, is_quorum))
}
