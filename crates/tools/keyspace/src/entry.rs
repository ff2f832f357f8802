//! What a view returns: `Entry` is a key's metadata without its value, and `Change` is one write.

use bytes::Bytes;
use quorate_proto::mvccpb::KeyValue;
use serde::Serialize;
use sha2::{Digest, Sha256};

/// A key as a view shows it. [`crate::View::value`] reads the value.
#[derive(Clone, Debug)]
pub struct Entry {
    pub key: Bytes,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    /// 0 for none.
    pub lease: i64,
    /// The length of the value.
    pub size: u64,
    /// The value's hash. Values are compared by hash, because revisions are not comparable across clusters or after a snapshot restore.
    pub(crate) digest: [u8; 16],
    /// With `mod_revision`, locates the value in a file.
    pub(crate) sub_revision: i64,
    /// Where a plan has kept the value.
    pub(crate) stashed_at: Option<u64>,
}

impl Entry {
    pub(crate) fn of(kv: &KeyValue) -> Self {
        let mut digest = [0; 16];
        digest.copy_from_slice(&Sha256::digest(&kv.value)[..16]);
        Self {
            // A slice would keep the whole page or response in memory.
            key: Bytes::copy_from_slice(&kv.key),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            lease: kv.lease,
            size: kv.value.len() as u64,
            digest,
            sub_revision: 0,
            stashed_at: None,
        }
    }

    pub(crate) fn with_value(&self, value: Bytes) -> KeyValue {
        let Self { create_revision, mod_revision, version, lease, .. } = *self;
        KeyValue { key: self.key.clone(), create_revision, mod_revision, version, value, lease }
    }

    /// Whether both have the same value and the same lease.
    pub fn has_same_content(&self, other: &Self) -> bool {
        (self.digest, self.lease) == (other.digest, other.lease)
    }
}

/// One write to one key.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    pub key: &'a [u8],
    pub revision: i64,
    pub kind: ChangeKind,
    /// The new value. Empty for a deletion.
    pub value: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    Created,
    Changed,
    Deleted,
}

impl<'a> Change<'a> {
    /// A deletion is a `KeyValue` with version 0, in a file as in a watch event.
    pub(crate) fn of(kv: &'a KeyValue, revision: i64) -> Self {
        let kind = match kv.version {
            0 => ChangeKind::Deleted,
            1 => ChangeKind::Created,
            _ => ChangeKind::Changed,
        };
        Self { key: &kv.key, revision, kind, value: &kv.value }
    }
}
