//! Detects v2 API keys in a data directory. Up to etcd 3.5 they are stored in the newest `.snap`
//! file and later log entries, never in the database.

use prost::Message;
use quorate_proto::etcdserverpb::InternalRaftRequest;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

use super::survivor::Survivor;
use crate::error::Result;
use crate::request::writes_v2_key;
use crate::snap;

/// The relevant part of the v2 store: user keys are the children of `/1`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Store {
    root: DirNode<DirNode<IgnoredAny>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DirNode<T> {
    #[serde(default = "Option::default")]
    children: Option<BTreeMap<String, T>>,
}

impl<T> Default for DirNode<T> {
    fn default() -> DirNode<T> {
        DirNode { children: None }
    }
}

fn has_keys(json: &[u8]) -> bool {
    let store: Store = serde_json::from_slice(json).unwrap_or_default();
    let dirs = store.root.children.unwrap_or_default();
    let keys = dirs.get("1").and_then(|dir| dir.children.as_ref());
    keys.is_some_and(|keys| !keys.is_empty())
}

impl Survivor {
    /// Whether the member holds v2 keys. May count keys that recent entries deleted.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn has_v2_keys(&self) -> Result<bool> {
        let files = snap::list(&self.data_dir().snap()).unwrap_or_default();
        let newest = files.iter().find_map(|(index, path)| Some((*index, snap::read(path).ok()?)));
        let (index, snapshot) = newest.unwrap_or_default();
        if has_keys(snapshot.data.as_deref().unwrap_or_default()) {
            return Ok(true);
        }
        for entry in self.range(index + 1, self.replay().last_index()) {
            let data = entry?.data.unwrap_or_default();
            // Nearly all entries are v3 requests, so rule those out first.
            if InternalRaftRequest::decode(data.clone()).is_err() && writes_v2_key(data) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// etcd's internal keys do not count.
    #[test]
    fn only_users_keys_count() {
        let store = |keys: &str| {
            let own =
                r#""0":{"Path":"/0","Children":{"members":{"Path":"/0/members","Children":{}}}}"#;
            format!(
                r#"{{"Root":{{"Path":"/","Children":{{{own},"1":{{"Path":"/1","Children":{keys}}}}}}}}}"#
            )
        };
        assert!(!has_keys(store("{}").as_bytes()) && !has_keys(store("null").as_bytes()));
        assert!(has_keys(store(r#"{"a":{"Path":"/1/a","Value":"1","Children":null}}"#).as_bytes()));
        assert!(!has_keys(b"") && !has_keys(br#"{"Root":{"Children":null}}"#));
    }
}
