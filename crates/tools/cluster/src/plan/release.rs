//! Checks that the cluster's release has what a plan's steps need. An older etcd ignores the fields that it does not know, so
//! a request for a learner would add a voter.

use quorate_advice::Call;

use super::{Action, Check, Plan, Verdict};
use crate::findings::minor_and_patch;
use quorate_observe::ClusterSnapshot;

/// Something that not every release of etcd 3 has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    Learners,
    LeaderTransfer,
    Hashes,
}

impl Feature {
    fn of(action: &Action) -> Option<Self> {
        match action {
            Action::AddMember { is_learner: true, .. }
            | Action::PromoteMember { .. }
            | Action::PromoteAdded { .. } => Some(Self::Learners),
            Action::MoveLeader { .. } => Some(Self::LeaderTransfer),
            Action::CompareContents { .. } => Some(Self::Hashes),
            _ => None,
        }
    }

    pub fn is_missing_in(self, version: &str) -> bool {
        let since = if self == Self::Learners { 4 } else { 3 };
        minor_and_patch(version).is_some_and(|(minor, _)| minor < since)
    }

    /// The version of a member that lacks it.
    pub(crate) fn lacking(self, cluster: &ClusterSnapshot) -> Option<&String> {
        cluster.members.iter().filter_map(|it| it.version.last()).find(|it| self.is_missing_in(it))
    }
}

impl Plan {
    /// Blocks the whole plan if any of its steps could not work.
    pub(super) fn for_release(mut self, cluster: &ClusterSnapshot) -> Self {
        let mut needed = self.steps.iter().filter_map(|step| Feature::of(&step.action));
        if let Some((feature, version)) = needed.find_map(|it| Some((it, it.lacking(cluster)?))) {
            let lack = match feature {
                Feature::Learners => {
                    let rejoin = Call::new(["rejoin"]).as_root().elsewhere().line(cluster.place());
                    &format!(
                        "has no learners, and would add a voter at once: run `{rejoin}` on the new member's host instead"
                    )
                }
                Feature::LeaderTransfer => "cannot transfer leadership: that needs 3.3",
                Feature::Hashes => "cannot hash its keys: that needs 3.3",
            };
            let check = Check::new(
                "the release has what the plan needs",
                format!("etcd {version} {lack}"),
                false,
                Verdict::Blocks,
            );
            self.checks.insert(0, check);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use crate::plan::{Operation, plan};
    use quorate_observe::{Value, samples};

    #[test]
    fn one_old_member_blocks_only_the_plans_that_need_more() {
        let mut cluster = samples::healthy();
        let member = cluster.members[2].id;
        let operations = [
            Operation::Defragment { members: Vec::new() },
            Operation::MoveLeader { to: member },
            Operation::AddMember { name: "n4".into(), peer_urls: vec!["http://n4:2380".into()] },
            Operation::Replace { member, name: None, peer_urls: Vec::new() },
            Operation::RepairMember { member, name: None, peer_urls: Vec::new() },
        ];
        for (version, n_possible) in [("3.4.0", 5), ("3.3.11", 2), ("3.2.21", 1)] {
            cluster.members[1].version = Value::Known(version.into());
            for (at, operation) in operations.iter().enumerate() {
                let is_too_old = plan(&cluster, operation)
                    .blocking()
                    .is_some_and(|it| it.found.contains(version));
                assert_eq!(is_too_old, at >= n_possible, "{version} {operation:?}");
            }
        }
    }
}
