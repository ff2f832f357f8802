//! Everything that can be done to a cluster, as data, and the one way from there to a plan: menus, typed commands and the
//! remedies of findings all go through [`plan`].

use std::path::PathBuf;

use serde::{Serialize, Serializer};

use super::{Plan, auth, defragment, keys, members, alarm_recovery, replace, snapshot_file, space};
use crate::model::{ClusterSnapshot, MemberId};

/// Something to be done, with all that has to be known for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "act", rename_all = "snake_case")]
pub enum Act {
    /// Gives back free file space, one member after the other.
    Defragment {
        /// Which; none means all.
        members: Vec<MemberId>,
    },
    /// Drops history.
    Compact {
        /// Up to which revision; none means the present one.
        revision: Option<i64>,
    },
    /// The way out of NOSPACE: compact, defragment, disarm, prove a write.
    MakeRoom,
    /// Ends alarms whose reason is gone.
    Disarm {
        /// Whose; none means all.
        member: Option<MemberId>,
    },
    /// The way out of CORRUPT: compare the contents, replace the member that differs, compare again, disarm.
    CureCorruption {
        /// The member that differs.
        member: MemberId,
        /// The new member's name; none means the old one's.
        name: Option<String>,
        /// The new member's peer URLs; none means the old one's.
        peer_urls: Vec<String>,
    },
    /// Hands the leadership to a voter.
    MoveLeader {
        /// Whom.
        to: MemberId,
    },
    /// Adds a learner, waits until it has the log, gives it its vote.
    AddMember {
        /// Its name.
        name: String,
        /// Its peer URLs.
        peer_urls: Vec<String>,
    },
    /// Gives a learner its vote.
    Promote {
        /// Whom.
        member: MemberId,
    },
    /// Removes a member for good.
    Remove {
        /// Whom.
        member: MemberId,
    },
    /// Removes a member and puts a new one in its place.
    Replace {
        /// Whom.
        member: MemberId,
        /// The new member's name; none means the old one's.
        name: Option<String>,
        /// The new member's peer URLs; none means the old one's.
        peer_urls: Vec<String>,
    },
    /// Tells the cluster where a member's peers find it.
    UpdatePeerUrls {
        /// Whose.
        member: MemberId,
        /// The new ones.
        peer_urls: Vec<String>,
    },
    /// Saves the database to a file on this machine. Changes no cluster.
    SaveSnapshot {
        /// Where to.
        file: PathBuf,
        /// From whom; none means a healthy follower.
        member: Option<MemberId>,
    },
    /// Writes a key, if it still is as it was read.
    Put {
        /// The key.
        #[serde(serialize_with = "text")]
        key: Vec<u8>,
        /// The new value; never serialised.
        #[serde(skip)]
        value: Vec<u8>,
        /// The key's `mod_revision` when it was read; 0 if it did not exist.
        read_at: i64,
        /// The lease that a new key goes with; 0 for none. An existing key keeps its own.
        lease: i64,
    },
    /// Deletes a key or a range, if it still is as it was read.
    Delete {
        /// The key, or the first one.
        #[serde(serialize_with = "text")]
        key: Vec<u8>,
        /// Which keys.
        reach: Reach,
        /// One key: its `mod_revision` when it was read. Several: the store's revision when they were counted.
        read_at: i64,
        /// How many keys that are.
        n_keys: u64,
    },
    /// Ends a lease, which deletes its keys.
    RevokeLease {
        /// Which.
        lease: i64,
        /// How many keys hang on it.
        n_keys: u64,
    },
    /// Changes users, roles or whether there is a login.
    Account {
        /// How.
        change: AccountChange,
    },
}

/// Which keys a deletion reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    /// The key alone.
    One,
    /// All that begin with it.
    Prefix,
}

/// A change of users and roles.
#[derive(Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "change", rename_all = "snake_case")]
#[allow(missing_docs, reason = "the names are etcdctl's")]
pub enum AccountChange {
    AddUser {
        user: String,
        #[serde(skip)]
        password: Option<String>,
    },
    ChangePassword {
        user: String,
        #[serde(skip)]
        password: String,
    },
    RemoveUser {
        user: String,
    },
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    AddRole {
        role: String,
    },
    RemoveRole {
        role: String,
    },
    Grant {
        role: String,
        permission: Permission,
    },
    Revoke {
        role: String,
        permission: Permission,
    },
    EnableLogin,
    DisableLogin,
}

// Without the passwords.
impl std::fmt::Debug for AccountChange {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&auth::title(self))
    }
}

/// What a role may do with which keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Permission {
    /// The key, or the first one.
    #[serde(serialize_with = "text")]
    pub key: Vec<u8>,
    /// Which keys.
    pub reach: Reach,
    /// Reading.
    pub may_read: bool,
    /// Writing.
    pub may_write: bool,
}

pub(super) fn text<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&String::from_utf8_lossy(bytes))
}

/// What an act would check, do and mean for this cluster. Nothing is asked and nothing is changed here.
pub fn plan(cluster: &ClusterSnapshot, act: &Act) -> Plan {
    match act {
        Act::Defragment { members } => defragment::of_members(cluster, members),
        Act::Compact { revision } => space::compact(cluster, *revision),
        Act::MakeRoom => alarm_recovery::make_room(cluster),
        Act::Disarm { member } => space::disarm(cluster, *member),
        Act::CureCorruption { member, name, peer_urls } => {
            alarm_recovery::cure_corruption(cluster, *member, name.as_deref(), peer_urls)
        }
        Act::MoveLeader { to } => members::move_leader(cluster, *to),
        Act::AddMember { name, peer_urls } => replace::join(cluster, name, peer_urls),
        Act::Promote { member } => members::promote(cluster, *member),
        Act::Remove { member } => members::remove(cluster, *member),
        Act::Replace { member, name, peer_urls } => {
            replace::replace(cluster, *member, name.as_deref(), peer_urls)
        }
        Act::UpdatePeerUrls { member, peer_urls } => {
            members::update_peer_urls(cluster, *member, peer_urls)
        }
        Act::SaveSnapshot { file, member } => snapshot_file::save_snapshot(cluster, file, *member),
        Act::Put { key, value, read_at, lease } => keys::put(cluster, key, value, *read_at, *lease),
        Act::Delete { key, reach, read_at, n_keys } => {
            keys::delete(cluster, key, *reach, *read_at, *n_keys)
        }
        Act::RevokeLease { lease, n_keys } => keys::revoke_lease(cluster, *lease, *n_keys),
        Act::Account { change } => auth::change(cluster, change),
    }
}
