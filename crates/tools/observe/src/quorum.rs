//! Counts voters, for the headline, the rules, the plans and recovery. They differ in the proof that they need:
//!
//! | Count | A voter is up if |
//! |---|---|
//! | [`Reachability::votes`] | it is known to work |
//! | [`ClusterSnapshot::presumed_votes`] | it works, or has only just stopped responding |
//! | [`ClusterSnapshot::dependable_votes`] | it works, and keeps up with the log |

use serde::{Deserialize, Serialize};

use super::{
    ClusterSnapshot, Evidence, MemberReach, MemberSnapshot, MemberState, Reach, Reachability,
};

/// An entry of a member list, from a cluster, a data directory or a backup.
pub trait Listed {
    fn is_learner(&self) -> bool;
}

impl Listed for MemberSnapshot {
    fn is_learner(&self) -> bool {
        self.is_learner
    }
}

impl Listed for MemberReach {
    fn is_learner(&self) -> bool {
        self.is_learner
    }
}

pub fn count_voters<'a, M: Listed + 'a>(members: impl IntoIterator<Item = &'a M>) -> usize {
    members.into_iter().filter(|member| !member.is_learner()).count()
}

/// Whether `n` of `n_voters` voters form a quorum.
pub fn is_majority(n: usize, n_voters: usize) -> bool {
    Quorum { voters: n_voters, up: n }.margin().is_some()
}

/// Voters and how many of them are up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum {
    pub voters: usize,
    pub up: usize,
}

impl Quorum {
    fn of<'a, M: Listed + 'a>(
        members: impl Iterator<Item = &'a M> + Clone,
        is_up: impl Fn(&M) -> bool,
    ) -> Self {
        let voters = count_voters(members.clone());
        Self { voters, up: count_voters(members.filter(|member| is_up(member))) }
    }

    /// The quorum size: more than half of the voters.
    pub fn needed(self) -> usize {
        self.voters / 2 + 1
    }

    /// How many more voters can fail. `None` if quorum is already lost.
    pub fn margin(self) -> Option<usize> {
        self.up.checked_sub(self.needed())
    }
}

impl Reachability {
    pub fn votes(&self) -> Quorum {
        Quorum::of(self.members.iter(), |voter| voter.state == Reach::Working)
    }

    pub fn n_voters(&self, state: Reach) -> usize {
        count_voters(self.members.iter().filter(|voter| voter.state == state))
    }

    /// Whether a quorum is not ruled out, and enough voters work. One that is still being polled gets the benefit of
    /// the doubt, so that a single late response raises no alarm.
    pub(super) fn has_majority(&self) -> bool {
        let votes = Quorum::of(self.members.iter(), |voter| {
            voter.state == Reach::Working || voter.evidence == Evidence::Pending
        });
        self.quorum != Reach::Broken && votes.margin().is_some()
    }
}

impl ClusterSnapshot {
    pub fn voters(&self) -> impl Iterator<Item = &MemberSnapshot> + Clone {
        self.members.iter().filter(|member| !member.is_learner)
    }

    /// The voters that are down, or not known to be alive.
    pub fn absent_voters(&self) -> impl Iterator<Item = &MemberSnapshot> {
        self.voters().filter(|voter| !voter.state.is_alive())
    }

    pub(super) fn presumed_votes(&self) -> Quorum {
        let model = self.reachability();
        Quorum::of(self.voters(), |voter| {
            matches!(voter.state, MemberState::Silent { .. })
                || model.member(voter.id).is_some_and(|found| found.state == Reach::Working)
        })
    }

    /// Whether a plan may rely on the member to acknowledge writes. If it responds and the cluster serves reads, it
    /// must have served a linearizable read, which proves that it has applied everything that was committed.
    pub fn is_dependable(&self, member: &MemberSnapshot) -> bool {
        let has_evidence = match member.state {
            MemberState::Healthy | MemberState::Impaired { .. } => {
                member.linearizable_read.known().is_some() || self.is_serving.known() != Some(&true)
            }
            _ => member.state.is_alive() && !member.state.is_undecided(),
        };
        has_evidence && !self.is_left_behind(member)
    }

    pub fn dependable_votes(&self) -> Quorum {
        self.dependable_votes_without(None)
    }

    /// The count after `leaving` has been removed.
    pub fn dependable_votes_without(&self, leaving: Option<&MemberSnapshot>) -> Quorum {
        let remaining =
            self.voters().filter(|voter| leaving.is_none_or(|gone| gone.id != voter.id));
        Quorum::of(remaining, |voter| self.is_dependable(voter))
    }
}
