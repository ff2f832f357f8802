//! The objects of a key file, with the field order of `etcdctl`, which omits zeros and empty values.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_proto::etcdserverpb::ResponseHeader;
use quorate_proto::mvccpb::KeyValue;
use serde::{Deserialize, Serialize};

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, expecting = "a header")]
pub(super) struct Header {
    #[serde(skip_serializing_if = "is_default")]
    pub cluster_id: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub member_id: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub revision: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub raft_term: u64,
}

impl From<ResponseHeader> for Header {
    fn from(header: ResponseHeader) -> Self {
        let ResponseHeader { cluster_id, member_id, revision, raft_term } = header;
        Self { cluster_id, member_id, revision, raft_term }
    }
}

/// Unknown fields are rejected, because a misspelt `value` would otherwise be read as an empty one.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with a key and a value")]
pub(super) struct Pair {
    key: String,
    #[serde(skip_serializing_if = "is_default")]
    create_revision: i64,
    #[serde(skip_serializing_if = "is_default")]
    mod_revision: i64,
    #[serde(skip_serializing_if = "is_default")]
    version: i64,
    #[serde(skip_serializing_if = "is_default")]
    value: String,
    #[serde(skip_serializing_if = "is_default")]
    lease: i64,
}

impl Pair {
    pub fn of(kv: &KeyValue) -> Self {
        Self {
            key: BASE64_STANDARD.encode(&kv.key),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            value: BASE64_STANDARD.encode(&kv.value),
            lease: kv.lease,
        }
    }

    /// The error never quotes the value, which may be a secret.
    pub fn decode(self) -> Result<KeyValue, String> {
        let key = BASE64_STANDARD.decode(&self.key).map_err(|_| "a key is not base64")?;
        if key.is_empty() {
            return Err("an entry has no key".into());
        }
        let value = BASE64_STANDARD
            .decode(&self.value)
            .map_err(|_| format!("the value of {} is not base64", key.escape_ascii()))?;
        // A script may leave out the numbers, and version 0 would mean a deletion.
        Ok(KeyValue {
            key: key.into(),
            create_revision: self.create_revision.max(1),
            mod_revision: self.mod_revision.max(1),
            version: self.version.max(1),
            value: value.into(),
            lease: self.lease,
        })
    }
}
