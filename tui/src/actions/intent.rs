//! The operator's request, from which a plan is built: an operation on the cluster, or a restore of keys.

use quorate_cluster::plan::{Operation, Plan, plan};

use crate::app::World;
use crate::past::PreparedRestore;

#[derive(Debug, Clone)]
pub enum Intent {
    Operation(Operation),
    Restore(Box<PreparedRestore>),
}

impl Intent {
    /// Plans against the latest snapshot.
    pub fn plan(&self, world: &World) -> Plan {
        match self {
            Self::Operation(operation) => plan(world.newest(), operation),
            Self::Restore(restore) => restore.plan(world),
        }
    }

    /// A short label, matching the palette command.
    pub fn label(&self) -> &'static str {
        let Self::Operation(operation) = self else { return "restore" };
        match operation {
            Operation::Defragment { .. } => "defrag",
            Operation::Compact { .. } => "compact",
            Operation::RecoverNospace | Operation::Disarm { .. } => "disarm",
            Operation::RepairMember { .. } | Operation::Replace { .. } => "replace",
            Operation::MoveLeader { .. } => "move-leader",
            Operation::AddMember { .. } => "add",
            Operation::Promote { .. } => "promote",
            Operation::Remove { .. } => "remove",
            Operation::UpdatePeerUrls { .. } => "update",
            Operation::SaveSnapshot { .. } => "snapshot",
            Operation::Put { .. } => "put",
            Operation::Delete { .. } => "del",
            Operation::RevokeLease { .. } => "revoke",
        }
    }
}
