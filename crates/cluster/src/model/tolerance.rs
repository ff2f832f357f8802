//! Fault tolerance. A voter that is alive adds to it only while it keeps up with the log, because it cannot acknowledge
//! writes otherwise. The voters that remain after a failure must also reach each other.

use std::time::Duration;

use super::{
    ClusterSnapshot, Fault, MemberSnapshot, MemberState, ONCE_INTERVAL, PeerContact, Role,
};

/// Three default election timeouts. A shorter pause is a matter for the latency rules.
pub(crate) const STALL_AFTER: Duration = Duration::from_secs(3);

/// A shorter stall means nothing. Polls of one round are not simultaneous, so a busy member often appears stalled for a moment.
pub(super) const POLL_SKEW: Duration = Duration::from_millis(ONCE_INTERVAL.as_millis() as u64 / 2);

/// Bounds the search through combinations of failures. Seven voters tolerate this many.
const FAILURES_MAX: usize = 3;

impl MemberSnapshot {
    /// For how long both members have been reporting that they cannot reach each other. One report is not enough: etcd
    /// marks a peer inactive after a single failed request, and can leave it so while their streams work.
    pub(crate) fn cut_off_from(&self, other: &MemberSnapshot) -> Option<Duration> {
        let lost = |subject: &MemberSnapshot, peer: &MemberSnapshot| {
            subject.peer_reports.iter().find_map(|report| match report.says {
                PeerContact::HasLost { since } if report.peer == peer.id => Some(since),
                _ => None,
            })
        };
        Some(lost(self, other)?.min(lost(other, self)?))
    }

    /// Whether it has applied nothing since an earlier round of polling saw newer entries.
    pub(crate) fn has_missed_a_round(&self) -> bool {
        self.progress.known().is_some_and(|it| it.apply_stalled >= POLL_SKEW)
    }

    /// Whether it reports a stalled disk, or is a voter that applies nothing although it believes it has a leader.
    ///
    /// A partitioned member notices within an election timeout that it has no leader. One that is blocked on its disk
    /// notices nothing. A new learner may just be waiting for its snapshot.
    pub(crate) fn is_stalled(&self) -> bool {
        let has_leader = matches!(self.role.known(), Some(Role::Leader | Role::Follower));
        self.progress
            .known()
            .is_some_and(|it| it.is_disk_stalled || (has_leader && it.apply_stalled >= STALL_AFTER))
    }
}

impl ClusterSnapshot {
    /// Whether the member is a voter that responds, but does not keep up with a cluster that serves without it.
    pub fn is_left_behind(&self, member: &MemberSnapshot) -> bool {
        let is_behind = match &member.state {
            MemberState::Impaired { fault: Fault::NoLeader | Fault::ReadsFail { .. } } => true,
            MemberState::AccessDenied { .. } => {
                let reports = || member.peer_reports.iter().map(|report| report.says);
                reports().next().is_some() && reports().all(|says| says != PeerContact::Hears)
            }
            _ => member.is_stalled(),
        };
        // A defragmentation delays applying entries, but not logging them.
        let is_defragmenting = member.is_defragmenting.known() == Some(&true);
        is_behind
            && !is_defragmenting
            && !member.is_learner
            && self.is_serving.known() == Some(&true)
    }

    /// The pairs of responding members that have been unable to reach each other for long enough to rule out a restart.
    /// A member that is left behind is not listed, since it counts for nothing anyway.
    pub(crate) fn broken_links(&self) -> Vec<(&MemberSnapshot, &MemberSnapshot)> {
        let members =
            self.members.iter().filter(|it| it.term.known().is_some() && !self.is_left_behind(it));
        let pairs = members
            .clone()
            .enumerate()
            .flat_map(|(at, one)| members.clone().skip(at + 1).map(move |other| (one, other)));
        pairs.filter(|(one, other)| one.cut_off_from(other) >= Some(STALL_AFTER)).collect()
    }

    /// How many more voters can fail before writes stop. `None` if quorum is lost or unknown.
    pub fn fault_tolerance(&self) -> Option<usize> {
        let quorum = self.quorum.last()?;
        let behind = self.members.iter().filter(|member| self.is_left_behind(member)).count();
        let margin = quorum.margin()?.saturating_sub(behind);
        if self.broken_links().is_empty() {
            return Some(margin);
        }
        let counts = |it: &&MemberSnapshot| {
            !it.is_learner && it.state.is_alive() && !self.is_left_behind(it)
        };
        let voters: Vec<_> = self.members.iter().filter(counts).collect();
        let failures = 1..=margin.min(FAILURES_MAX);
        Some(failures.take_while(|n| survives(&voters, *n, quorum.needed())).count())
    }
}

/// Whether one of the voters reaches enough of the others to lead them. `needed` includes that voter.
pub(crate) fn can_form_quorum(voters: &[&MemberSnapshot], needed: usize) -> bool {
    voters.iter().any(|leader| {
        voters.iter().filter(|voter| leader.cut_off_from(voter).is_none()).count() >= needed
    })
}

/// Whether the voters can form a quorum after any `failures` of them have failed.
fn survives(voters: &[&MemberSnapshot], failures: usize, needed: usize) -> bool {
    let Some(further) = failures.checked_sub(1) else { return can_form_quorum(voters, needed) };
    (0..voters.len())
        .all(|at| survives(&[&voters[..at], &voters[at + 1..]].concat(), further, needed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{PeerReport, Progress, Refusal, Value, samples};

    fn tolerance(change: impl FnOnce(&mut MemberSnapshot)) -> Option<usize> {
        let mut cluster = samples::healthy();
        change(&mut cluster.members[2]);
        cluster.fault_tolerance()
    }

    #[test]
    fn a_voter_that_does_not_keep_up_adds_no_fault_tolerance() {
        assert_eq!(tolerance(|_| {}), Some(1));
        for fault in [Fault::NoLeader, Fault::ReadsFail { reason: "no response".into() }] {
            assert_eq!(tolerance(|member| member.state = MemberState::Impaired { fault }), Some(0));
        }
        let stalled = Value::Known(Progress { apply_stalled: STALL_AFTER, ..Progress::default() });
        assert_eq!(tolerance(|member| member.progress = stalled), Some(0));
    }

    #[test]
    fn a_broken_link_matters_once_it_has_lasted() {
        let mut cluster = samples::healthy();
        samples::cut_link(&mut cluster, [1, 2], Duration::ZERO);
        assert_eq!(cluster.fault_tolerance(), Some(1));
        samples::cut_link(&mut cluster, [1, 2], STALL_AFTER);
        assert_eq!(cluster.fault_tolerance(), Some(0));
        cluster.members[1].peer_reports.clear();
        assert_eq!(cluster.fault_tolerance(), Some(1), "only one side reports it");
    }

    #[test]
    fn a_voter_that_denies_access_counts_unless_its_peers_have_lost_it() {
        let with_report = |says| {
            tolerance(|member| {
                let (refusal, reason) = (Refusal::CertificateExpired, String::new());
                member.state = MemberState::AccessDenied { refusal, reason };
                member.peer_reports = vec![PeerReport { peer: member.id, says }];
            })
        };
        assert_eq!(with_report(PeerContact::Hears), Some(1));
        assert_eq!(with_report(PeerContact::HasLost { since: STALL_AFTER }), Some(0));
    }
}
