//! What the screens read from a cluster, as data: questions and their replies. The workers answer them; a record keeps
//! them, and a replay answers from it.

use serde::{Deserialize, Serialize};

/// A question. The same question gets the same kind of reply, from a cluster or from a record.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Question {
    /// What lies directly below a prefix, between two keys.
    Folder {
        /// The prefix.
        prefix: Vec<u8>,
        /// The first key.
        from: Vec<u8>,
        /// The key after the last one; a zero byte for the end of all keys.
        to: Vec<u8>,
        /// Whether to begin with the last keys.
        is_from_end: bool,
    },
    /// One key, as it was at a revision; 0 for now.
    Value {
        /// The key.
        key: Vec<u8>,
        /// The revision.
        revision: i64,
    },
    /// What a key that is not there held last.
    Deleted {
        /// The key.
        key: Vec<u8>,
    },
    /// How much the keys below a prefix hold, by samples.
    Space {
        /// The prefix.
        prefix: Vec<u8>,
    },
    /// Changes below a prefix, until nobody waits for them.
    Watch {
        /// The prefix.
        prefix: Vec<u8>,
        /// The first revision wanted; 0 for from now on.
        from: i64,
    },
    /// How many keys begin with a prefix.
    Count {
        /// The prefix.
        prefix: Vec<u8>,
    },
    /// The leases.
    Leases,
    /// How many keys go with a lease.
    Lease {
        /// Its id.
        id: i64,
    },
    /// Users, roles, and whether authentication is on.
    Auth,
}

/// A reply.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    /// To [`Question::Folder`].
    Folder(Vec<Entry>),
    /// To [`Question::Value`].
    Value(Found),
    /// To [`Question::Deleted`]; `None` if the history that is left does not tell.
    Deleted(Option<Deleted>),
    /// To [`Question::Space`].
    Space(Vec<Share>),
    /// To [`Question::Watch`]; there are many.
    Watch(News),
    /// To [`Question::Count`].
    Count {
        /// How many.
        n_keys: u64,
        /// The store's revision when they were counted.
        revision: i64,
    },
    /// To [`Question::Leases`].
    Leases(Leases),
    /// To [`Question::Lease`].
    Lease {
        /// How many.
        n_keys: u64,
    },
    /// To [`Question::Auth`].
    Auth(Auth),
}

/// One thing directly below a prefix. Between them they cover all keys asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// Keys that have more in common than the prefix.
    Folder {
        /// What they have in common.
        prefix: Vec<u8>,
        /// How many there are.
        n_keys: u64,
    },
    /// A key.
    Key(KeyRow),
    /// Keys that were not read.
    Gap {
        /// The first one, or a place before it.
        from: Vec<u8>,
        /// The key after the last one.
        to: Vec<u8>,
        /// How many there are.
        n_keys: u64,
    },
}

/// A key without its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    /// The key.
    pub key: Vec<u8>,
    /// Changes since its creation.
    pub version: i64,
    /// Revision of the last change.
    pub mod_revision: i64,
    /// The lease it is attached to; 0 for none.
    pub lease: i64,
}

/// What a key held at a revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    /// It was there.
    Value(KeyValue),
    /// It was not there.
    Nothing,
    /// The revision is compacted.
    Compacted,
}

/// A key with its value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    /// The key.
    pub key: Vec<u8>,
    /// The value; left out of records.
    pub value: Vec<u8>,
    /// Bytes of the value.
    pub size: u64,
    /// Revision that created the key.
    pub create_revision: i64,
    /// Revision of the last change.
    pub mod_revision: i64,
    /// Changes since its creation.
    pub version: i64,
    /// The lease it is attached to; 0 for none.
    pub lease: i64,
    /// Whether one member said so by itself, without a majority.
    pub is_local: bool,
}

/// A key that was deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deleted {
    /// What it held last.
    pub value: KeyValue,
    /// The revision that deleted it.
    pub at: i64,
    /// Whether it surely was not there again after that: the newest history is read whole, older one only here and there.
    pub is_last: bool,
}

/// The answer to [`Question::Lease`] about one that is not there any more.
pub const LEASE_ENDED: &str = "the lease has expired";

/// Why there is no answer, with the way to a part of it for users who may not read everything.
pub fn reason(error: &str, word: &str) -> String {
    match error.contains("permission denied") {
        true => format!("permission denied; try a prefix you can read: :{word} PREFIX"),
        false => error.to_owned(),
    }
}

/// What the keys below one prefix hold.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Share {
    /// The prefix, or a single key.
    pub prefix: Vec<u8>,
    /// How many keys there are.
    pub n_keys: u64,
    /// Bytes of keys and values, estimated from the samples.
    pub bytes: u64,
    /// How many of them were read.
    pub n_sampled: u64,
}

/// What a watch tells.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum News {
    /// It has begun, or goes on after a break.
    Begun,
    /// Nothing is heard: changes come when a member answers again.
    Silent,
    /// Everything before this revision was told.
    Reached(i64),
    /// Keys have changed.
    Changes(Vec<Change>),
    /// Changes up to this revision are compacted and were not seen.
    Missed {
        /// The oldest revision that is left.
        from: i64,
    },
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Its revision.
    pub revision: i64,
    /// The key.
    pub key: Vec<u8>,
    /// Whether the key was deleted.
    pub is_delete: bool,
    /// Bytes of the new value.
    pub size: u64,
    /// Changes since its creation; 1 for a new key.
    pub version: i64,
}

/// The leases.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leases {
    /// How many there are.
    pub n_total: u64,
    /// The ones looked at.
    pub rows: Vec<Lease>,
}

/// One lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// Its id.
    pub id: i64,
    /// Seconds left.
    pub left: i64,
    /// Seconds granted.
    pub granted: i64,
    /// The keys that go with it.
    pub keys: Vec<Vec<u8>>,
}

/// Users and roles.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Auth {
    /// Whether authentication is on; servers before 3.5 do not tell.
    pub is_on: Option<bool>,
    /// The users with their roles.
    pub users: Vec<User>,
    /// The roles with their permissions.
    pub roles: Vec<Role>,
}

/// One user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The name.
    pub name: String,
    /// Names of its roles.
    pub roles: Vec<String>,
}

/// One role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// The name.
    pub name: String,
    /// What it permits.
    pub grants: Vec<Grant>,
}

/// One permission.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The first key.
    pub key: Vec<u8>,
    /// The key after the last one; empty for a single key, a zero byte for the end of all keys.
    pub end: Vec<u8>,
    /// Whether it permits reading.
    pub may_read: bool,
    /// Whether it permits writing.
    pub may_write: bool,
}
