//! Decides for each listed member whether it was seen to serve. The verdict follows from that.

use quorate_observe::{ClusterSnapshot, Fault, MemberSnapshot, MemberState, Reach, Reachability};

/// From the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    /// It serves this host. Or only the path from here fails, as through a tunnel, and its peers reach it.
    Seen,
    /// By a defragmentation.
    Paused,
    /// One of its probes has not ended.
    Pending,
    Fails,
}

impl Service {
    pub(super) fn of(member: &MemberSnapshot, model: &Reachability) -> Self {
        let is_working = model.member(member.id).is_some_and(|found| found.state == Reach::Working);
        let service = match &member.state {
            MemberState::NotPolled | MemberState::Silent { .. } => Self::Pending,
            // An alarm is the whole cluster's problem.
            MemberState::Healthy | MemberState::Impaired { fault: Fault::Alarm { .. } } => {
                Self::of_responding(member)
            }
            // A member publishes its client URLs before it first serves.
            MemberState::Unreachable { .. } if is_working && !member.client_urls.is_empty() => {
                Self::Seen
            }
            _ => Self::Fails,
        };
        let is_defragmenting = member.is_defragmenting.known() == Some(&true);
        if service != Self::Seen && is_defragmenting { Self::Paused } else { service }
    }

    fn of_responding(member: &MemberSnapshot) -> Self {
        // A learner serves no linearizable reads.
        let is_reading = !member.is_learner && member.linearizable_read.is_pending();
        if member.is_stalled() {
            Self::Fails
        } else if is_reading || member.term.is_stale() {
            Self::Pending
        } else {
            Self::Seen
        }
    }

    /// An endpoint whose first probe has not ended may lead to a server that is not listed.
    pub(super) fn worst(cluster: &ClusterSnapshot, model: &Reachability) -> Self {
        let members = cluster.members.iter().map(|member| Self::of(member, model));
        let endpoint = cluster.has_pending_endpoint.then_some(Self::Pending);
        members.chain(endpoint).max().unwrap_or(Self::Pending)
    }
}
