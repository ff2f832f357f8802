//! All actions on a cluster, as data. Menus, typed commands and remedies all turn an action into a plan through
//! [`plan`].

use std::path::PathBuf;

use serde::{Serialize, Serializer};

use super::command::Etcdctl;
use super::{
    Plan, Target, defragment, keys, members, nospace, promote, repair, replace, snapshot_file,
    space,
};
use quorate_advice::Flag;
use quorate_observe::{ClusterSnapshot, MemberId};

/// An action that an operator can request, with its arguments.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "act", rename_all = "snake_case")]
pub enum Operation {
    /// Reclaims free file space, one member at a time.
    Defragment {
        /// Empty means all members.
        members: Vec<MemberId>,
    },
    Compact {
        /// `None` means the current revision.
        revision: Option<i64>,
    },
    /// Recovers from NOSPACE: compact, defragment, disarm, then verify a write.
    RecoverNospace,
    /// Disarms alarms whose cause has been fixed.
    Disarm {
        /// `None` means all members.
        member: Option<MemberId>,
    },
    /// Repairs a divergent member: compare hashes, replace it, compare again, then disarm any CORRUPT alarm.
    RepairMember {
        /// The member whose data differs from the majority's.
        member: MemberId,
        /// The new member's name. `None` reuses the old name.
        name: Option<String>,
        /// The new member's peer URLs. Empty reuses the old ones.
        peer_urls: Vec<String>,
    },
    MoveLeader {
        to: MemberId,
    },
    /// Adds a learner, waits until it has caught up, then promotes it.
    AddMember {
        name: String,
        peer_urls: Vec<String>,
    },
    Promote {
        member: MemberId,
    },
    Remove {
        member: MemberId,
    },
    /// Removes a member and adds a new one in its place.
    Replace {
        member: MemberId,
        /// The new member's name. `None` reuses the old name.
        name: Option<String>,
        /// The new member's peer URLs. Empty reuses the old ones.
        peer_urls: Vec<String>,
    },
    UpdatePeerUrls {
        member: MemberId,
        peer_urls: Vec<String>,
    },
    /// Saves a snapshot to a local file. Does not change the cluster.
    SaveSnapshot {
        file: PathBuf,
        /// `None` picks a healthy follower.
        member: Option<MemberId>,
    },
    /// Writes a key if it is unchanged since it was read.
    Put {
        #[serde(serialize_with = "text")]
        key: Vec<u8>,
        /// The new value; never serialised.
        #[serde(skip)]
        value: Vec<u8>,
        /// The key's `mod_revision` when it was read; 0 if it did not exist.
        read_at: i64,
        /// The lease for a new key, or 0 for none. An existing key keeps its lease.
        lease: i64,
    },
    /// Deletes a key or prefix if it is unchanged since it was read.
    Delete {
        /// The key or prefix.
        #[serde(serialize_with = "text")]
        key: Vec<u8>,
        reach: KeyScope,
        /// For one key, its `mod_revision` when it was read. For a prefix, the store's revision when the keys were
        /// counted.
        read_at: i64,
        n_keys: u64,
    },
    /// Revokes a lease, which deletes its keys.
    RevokeLease {
        lease: i64,
        /// The number of attached keys.
        n_keys: u64,
    },
}

/// Whether a key is matched exactly or as a prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyScope {
    One,
    Prefix,
}

pub(super) fn text<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&String::from_utf8_lossy(bytes))
}

/// The command of ours that carries out an action. `None` for an action that only the dashboard can run.
///
/// # Errors
/// The check that blocks the plan.
pub(crate) fn advised_step(
    cluster: &ClusterSnapshot,
    act: &Operation,
) -> Result<Option<quorate_advice::Step>, String> {
    match plan(cluster, act).blocking() {
        Some(check) => Err(check.found.clone()),
        None => Ok(command(cluster, act)),
    }
}

pub(super) fn command(cluster: &ClusterSnapshot, act: &Operation) -> Option<quorate_advice::Step> {
    let tool = Etcdctl::of(cluster);
    let guarded = |words: &[&str]| tool.step(&[words, &[Flag::Guarded.as_ref()]].concat());
    Some(match act {
        Operation::Defragment { members } => {
            let chosen: Vec<_> = members.iter().filter_map(|id| cluster.member(*id)).collect();
            let targets: Vec<_> = chosen.iter().map(|member| Target::of(cluster, member)).collect();
            // A member behind a load balancer has no URL that selects it.
            if chosen.is_empty() || chosen.iter().any(|member| cluster.is_behind_balancer(member)) {
                guarded(&["defrag", Flag::Cluster.as_ref()])
            } else {
                tool.step_at(&targets, &["defrag", Flag::Guarded.as_ref()])
            }
        }
        Operation::Compact { revision } => {
            let revision = revision.or(cluster.revision.last().copied())?;
            tool.step(&["compaction", &revision.to_string(), Flag::Physical.as_ref()])
        }
        Operation::RecoverNospace => guarded(&["alarm", "disarm", Flag::Reclaim.as_ref()]),
        Operation::Disarm { member: None } => guarded(&["alarm", "disarm"]),
        Operation::RepairMember { member, name: None, peer_urls } if peer_urls.is_empty() => {
            guarded(&["repair", &member.to_string()])
        }
        Operation::Replace { member, name: None, peer_urls } if peer_urls.is_empty() => {
            guarded(&["repair", &member.to_string(), Flag::Lost.as_ref()])
        }
        Operation::MoveLeader { to } => guarded(&["move-leader", &to.to_string()]),
        Operation::Promote { member } => guarded(&["member", "promote", &member.to_string()]),
        Operation::Remove { member } => guarded(&["member", "remove", &member.to_string()]),
        Operation::UpdatePeerUrls { member, peer_urls } => {
            let urls = format!("{}={}", Flag::PeerUrls, peer_urls.join(","));
            guarded(&["member", "update", &member.to_string(), &urls])
        }
        _ => return None,
    })
}

/// Plans an action against a snapshot. Sends no requests and changes nothing.
pub fn plan(cluster: &ClusterSnapshot, act: &Operation) -> Plan {
    match act {
        Operation::Defragment { members } => defragment::plan_for_ids(cluster, members),
        Operation::Compact { revision } => space::compact(cluster, *revision),
        Operation::RecoverNospace => nospace::recover(cluster),
        Operation::Disarm { member } => space::disarm(cluster, *member),
        Operation::RepairMember { member, name, peer_urls } => {
            repair::repair(cluster, *member, name.as_deref(), peer_urls)
        }
        Operation::MoveLeader { to } => members::move_leader(cluster, *to),
        Operation::AddMember { name, peer_urls } => replace::join(cluster, name, peer_urls),
        Operation::Promote { member } => promote::promote(cluster, *member),
        Operation::Remove { member } => members::remove(cluster, *member),
        Operation::Replace { member, name, peer_urls } => {
            replace::replace(cluster, *member, name.as_deref(), peer_urls)
        }
        Operation::UpdatePeerUrls { member, peer_urls } => {
            members::update_peer_urls(cluster, *member, peer_urls)
        }
        Operation::SaveSnapshot { file, member } => {
            snapshot_file::save_snapshot(cluster, file, *member)
        }
        Operation::Put { key, value, read_at, lease } => {
            keys::put(cluster, key, value, *read_at, *lease)
        }
        Operation::Delete { key, reach, read_at, n_keys } => {
            keys::delete(cluster, key, *reach, *read_at, *n_keys)
        }
        Operation::RevokeLease { lease, n_keys } => keys::revoke_lease(cluster, *lease, *n_keys),
    }
}
