//! The operator's request, from which a plan is built: an operation on the cluster, or a restore of keys.

use quorate_advice::Call;
use quorate_cluster::findings::rejoin_command;
use quorate_cluster::plan::{Operation, Plan, plan, remove_before_rejoin};
use quorate_observe::MemberId;

use crate::app::World;
use crate::past::{PreparedRestore, Restore};

#[derive(Debug, Clone)]
pub enum Intent {
    Operation(Operation),
    /// Removes a member. The `rejoin` command then configures, adds and starts its replacement, at whatever address that has.
    Replace {
        member: MemberId,
        rejoin: String,
    },
    Restore(Box<PreparedRestore>),
}

impl Intent {
    /// A replacement uses `rejoin` where that works, unless the operator has described the new member.
    pub fn of(operation: Operation, world: &World) -> Self {
        match operation {
            Operation::Replace { member, name: None, .. }
                if let Some(rejoin) = rejoin_command(world.newest(), member) =>
            {
                Self::Replace { member, rejoin }
            }
            operation => Self::Operation(operation),
        }
    }

    /// Plans against the latest snapshot.
    pub fn plan(&self, world: &World) -> Plan {
        match self {
            Self::Operation(operation) => {
                let mut plan = plan(world.newest(), operation);
                if let Operation::Replace { member, .. } = operation
                    && rejoin_command(world.newest(), *member).is_some()
                {
                    let rejoin = Call::new(["rejoin"]).elsewhere().line(&world.settings.place);
                    plan.effects.insert(0, format!("You will start the new member by hand. To let `{rejoin}` do that, omit the new name and URL."));
                }
                plan
            }
            Self::Replace { member, rejoin } => {
                let mut plan = remove_before_rejoin(world.newest(), *member);
                plan.effects
                    .push(format!("Afterwards, run this on its host or a new one: {rejoin}"));
                plan
            }
            Self::Restore(restore) => restore.plan(world),
        }
    }

    /// A short label, matching the palette command.
    pub fn label(&self) -> &'static str {
        let operation = match self {
            Self::Operation(operation) => operation,
            Self::Replace { .. } => return "replace",
            Self::Restore(prepared) if let Restore::Transfer(keys) = &prepared.restore => {
                return keys.verb();
            }
            Self::Restore(_) => return "restore",
        };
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
