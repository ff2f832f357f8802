//! The queries that screens send to a cluster, and their replies. Workers answer them live, and a replay answers them
//! from the recording.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_client::EtcdError;
use quorate_client::proto::mvccpb;
use quorate_host::examination::MemberLog;
use quorate_keyspace::usage::Usage;
use serde::{Deserialize, Serialize};

use crate::past::PastReply;
use crate::value::Rendered;

/// A read request. It gets the same kind of reply from a cluster as from a recording.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Query {
    /// The direct children of a prefix (a folder in the key tree), within a key range.
    Folder {
        prefix: Vec<u8>,
        /// The inclusive start of the range.
        from: Vec<u8>,
        /// The exclusive end of the range. A zero byte means no upper bound.
        to: Vec<u8>,
        /// Whether to read from the end of the range.
        is_from_end: bool,
    },
    /// The keys at any depth under a prefix that match a [`crate::widgets::Filter`].
    Search {
        prefix: Vec<u8>,
        text: String,
    },
    /// Like `Search`, in names and values. Secrets, and the values under the prefixes in `hide`, are not searched.
    SearchValues {
        prefix: Vec<u8>,
        text: String,
        hide: Vec<String>,
    },
    /// The current value of the selected key. The read starts after a pause, during which cancelling it costs nothing.
    Preview {
        key: Vec<u8>,
    },
    /// The size of the selected prefix, as far as that is cheap to read. It starts after the same pause.
    PrefixSize {
        prefix: Vec<u8>,
    },
    /// One key at a revision. Revision 0 means the current one.
    Value {
        key: Vec<u8>,
        revision: i64,
    },
    /// The last value of a deleted key.
    Deleted {
        key: Vec<u8>,
    },
    /// The space used under a prefix. Reads every key.
    Usage {
        prefix: Vec<u8>,
    },
    /// Streams changes under a prefix until it is cancelled.
    Watch {
        prefix: Vec<u8>,
        /// The start revision. 0 means from now on.
        from: i64,
    },
    /// The number of keys with a prefix.
    Count {
        prefix: Vec<u8>,
    },
    /// A short sample of the writes from now on, by prefix.
    WriteSample,
    Leases,
    /// Like `Leases`, for one lease.
    OneLease {
        id: i64,
    },
    /// The number of keys attached to a lease.
    Lease {
        id: i64,
    },
    /// Users, roles, and whether authentication is on.
    Auth,
    /// Follows the log of this host's member with this data directory, until it is cancelled.
    Log {
        data_dir: PathBuf,
    },
}

/// A reply, or why there is none.
pub type Response = Result<Reply, String>;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    Folder(Vec<Entry>),
    /// The reply to [`Query::Search`], sent repeatedly as it grows.
    Matches(Matches),
    PrefixSize(PrefixSize),
    Value(Found),
    /// The reply to [`Query::Deleted`]. `None` if the remaining history has no trace of the key.
    Deleted(Option<Deleted>),
    Usage(Box<Usage>),
    /// Progress of [`Query::Usage`], sent any number of times before the result. The unit is keys, or bytes for a file.
    Scanning {
        done: u64,
        total: u64,
    },
    /// The reply to [`Query::Watch`], which gets many replies.
    Watch(WatchUpdate),
    Count {
        n_keys: u64,
        /// The store's revision when they were counted.
        revision: i64,
    },
    WriteSample(WriteSample),
    Leases(Leases),
    Lease {
        n_keys: u64,
    },
    /// The reply to [`Query::Lease`] for a lease that no longer exists.
    LeaseExpired,
    Auth(Auth),
    /// Never recorded, because it may contain secrets.
    #[serde(skip)]
    Log(Arc<MemberLog>),
    /// The reply to a [`crate::past::PastQuery`].
    #[serde(skip)]
    Past(PastReply),
    /// The result of a [`crate::value::RenderJob`].
    #[serde(skip)]
    Rendered(Arc<Rendered>),
}

/// A direct child of a prefix. Together, the entries of a reply cover the whole requested range.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// A group of keys that share a longer prefix.
    Folder {
        prefix: Vec<u8>,
        n_keys: u64,
    },
    Key(KeyRow),
    /// A range of keys that has not been read.
    Gap {
        /// The inclusive start, at or before the first key.
        from: Vec<u8>,
        /// The exclusive end.
        to: Vec<u8>,
        n_keys: u64,
    },
}

/// What a search has found so far.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Matches {
    /// In key order. A folder whose name matches stands for all its keys.
    pub entries: Vec<Entry>,
    pub n_searched: u64,
    pub n_total: u64,
    pub end: Option<SearchEnd>,
    /// The values that were not searched, because they are hidden or encrypted.
    #[serde(default)]
    pub n_hidden: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SearchEnd {
    Complete,
    TooManyMatches,
}

/// The space that the first keys of a prefix use, with their values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrefixSize {
    pub n_keys: u64,
    pub bytes: u64,
    /// The keys after those.
    pub n_unread: u64,
    /// The largest children, largest first.
    pub parts: Vec<PrefixPart>,
}

impl PrefixSize {
    /// The most keys that are read from a cluster. etcd counts the remaining keys for every page.
    pub const KEYS_MAX: u64 = 1000;
}

/// A key or a folder directly under a prefix.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrefixPart {
    pub path: Vec<u8>,
    pub n_keys: u64,
    pub bytes: u64,
}

/// A key without its value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    pub key: Vec<u8>,
    pub version: i64,
    /// Revision of the last change.
    pub mod_revision: i64,
    /// The lease it is attached to; 0 for none.
    pub lease: i64,
    /// 0 in a recording of release 0.3.
    #[serde(default)]
    pub create_revision: i64,
}

impl From<&mvccpb::KeyValue> for KeyRow {
    fn from(kv: &mvccpb::KeyValue) -> Self {
        Self {
            key: kv.key.to_vec(),
            version: kv.version,
            mod_revision: kv.mod_revision,
            lease: kv.lease,
            create_revision: kv.create_revision,
        }
    }
}

impl From<&quorate_keyspace::Entry> for KeyRow {
    fn from(entry: &quorate_keyspace::Entry) -> Self {
        Self {
            key: entry.key.to_vec(),
            version: entry.version,
            mod_revision: entry.mod_revision,
            lease: entry.lease,
            create_revision: entry.create_revision,
        }
    }
}

/// A key's state at a revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    Value(KeyValue),
    Nothing,
    Compacted,
}

impl Found {
    /// The revision of the last change. As in etcd's comparisons, it is 0 for an absent key.
    pub fn mod_revision(&self) -> i64 {
        if let Self::Value(value) = self { value.mod_revision } else { 0 }
    }
}

/// A key with its value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    pub key: Vec<u8>,
    /// Omitted from recordings.
    pub value: Vec<u8>,
    /// The value's size in bytes.
    pub size: u64,
    /// Revision that created the key.
    pub create_revision: i64,
    /// Revision of the last change.
    pub mod_revision: i64,
    pub version: i64,
    /// The lease it is attached to; 0 for none.
    pub lease: i64,
    /// Whether it came from a serializable read without quorum, so it may be stale.
    pub is_local: bool,
}

impl KeyValue {
    pub fn lease_text(&self) -> String {
        if self.lease == 0 { "no lease".into() } else { format!("lease {:x}", self.lease) }
    }
}

/// A key that was deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deleted {
    /// The key's last value.
    pub value: KeyValue,
    /// The revision that deleted it.
    pub at: i64,
    /// Whether this is certainly the last deletion. Recent history is scanned in full, but older history is only
    /// sampled.
    pub is_last: bool,
}

/// Rewrites a permission error into a hint to use a narrower prefix.
pub fn reason(error: &str, command: &str) -> String {
    match error.contains(EtcdError::PermissionDenied.text()) {
        true => format!("permission denied; try a prefix you can read: :{command} PREFIX"),
        false => error.to_owned(),
    }
}

/// The puts and deletes that a short watch saw.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteSample {
    /// When it ended.
    pub at: Timestamp,
    pub duration: Duration,
    pub writes: u64,
    /// The size of their keys and values.
    pub bytes: u64,
    /// The hottest prefixes, hottest first.
    pub prefixes: Vec<SampledPrefix>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampledPrefix {
    pub prefix: Vec<u8>,
    pub writes: u64,
    pub bytes: u64,
}

/// An update from a watch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchUpdate {
    /// The watch has started or resumed.
    Begun,
    /// The watched member is not responding. Changes resume when any member responds.
    Silent,
    /// All changes before this revision have been delivered.
    Reached(i64),
    Changes(Vec<Change>),
    /// Changes up to this revision were compacted before they could be read.
    Missed {
        /// The oldest remaining revision.
        from: i64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub revision: i64,
    pub key: Vec<u8>,
    pub is_delete: bool,
    /// Bytes of the new value.
    pub size: u64,
    /// Changes since its creation; 1 for a new key.
    pub version: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leases {
    pub n_total: u64,
    /// The leases that were loaded, which may be fewer.
    pub rows: Vec<Lease>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub id: i64,
    /// The remaining TTL in seconds.
    pub left: i64,
    /// The granted TTL in seconds.
    pub granted: i64,
    /// The attached keys that were loaded.
    pub keys: Vec<Vec<u8>>,
    /// How many more keys are attached.
    #[serde(default)]
    pub n_more_keys: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Auth {
    /// Whether authentication is enabled. Servers before 3.5 do not report it.
    pub is_on: Option<bool>,
    pub users: Vec<User>,
    pub roles: Vec<Role>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    pub roles: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    pub name: String,
    pub grants: Vec<Grant>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub key: Vec<u8>,
    /// The exclusive end of the range. Empty for a single key, and a zero byte for no upper bound.
    pub end: Vec<u8>,
    pub may_read: bool,
    pub may_write: bool,
}
