//! Fault tolerance. A voter that is alive adds to it only while it keeps up with the log, because it cannot acknowledge
//! writes otherwise.

use std::time::Duration;

use super::{ClusterSnapshot, Fault, MemberSnapshot, MemberState, PeerContact, Role};

/// Three default election timeouts. A shorter pause is a matter for the latency rules.
pub(crate) const STALL_AFTER: Duration = Duration::from_secs(3);

impl MemberSnapshot {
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

    /// How many more voters can fail before writes stop. `None` if quorum is lost or unknown.
    pub fn fault_tolerance(&self) -> Option<usize> {
        let behind = self.members.iter().filter(|member| self.is_left_behind(member)).count();
        Some(self.quorum.last()?.margin()?.saturating_sub(behind))
    }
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
