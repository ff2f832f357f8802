//! `.snap` files: the Raft snapshot, including the v2 store, that etcd up to 3.6 reads at startup.
//!
//! etcd 3.7 still writes them, but reads its membership from the database.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use quorate_proto::{raftpb, snappb};
use serde_json::{Map, Value, json};

use crate::error::{Error, Result};
use crate::rows::{Member, member_key, parse_member_key};

/// Maximum `.snap` file size. Real ones are a few kilobytes.
const FILE_MAX: u64 = 256 << 20;
/// Capacity of the v2 store's event history.
const EVENT_CAPACITY: usize = 1000;

/// Name of the file for a snapshot: `%016x-%016x.snap` of term and index.
pub fn file_name(term: u64, index: u64) -> String {
    format!("{term:016x}-{index:016x}.snap")
}

/// Parses the term and index from a `.snap` file name.
pub fn parse_file_name(name: &str) -> Option<(u64, u64)> {
    let (term, index) = name.strip_suffix(".snap")?.split_once('-')?;
    let number =
        |text: &str| (text.len() == 16).then(|| u64::from_str_radix(text, 16).ok()).flatten();
    Some((number(term)?, number(index)?))
}

/// Encodes a `.snap` file.
pub fn encode(snapshot: &raftpb::Snapshot) -> Vec<u8> {
    let data = Bytes::from(snapshot.encode_to_vec());
    let crc = crc32c::crc32c(&data);
    snappb::Snapshot { crc, data: Some(data) }.encode_to_vec()
}

/// Reads and verifies a `.snap` file. Reports corruption in the same cases in which etcd would
/// rename the file to `.broken`.
pub fn read(path: &Path) -> Result<raftpb::Snapshot> {
    let length = std::fs::metadata(path).map_err(Error::io("stat", path))?.len();
    if length > FILE_MAX {
        return Err(Error::damaged(
            path,
            0,
            format!("the .snap file is too large ({length} bytes)"),
        ));
    }
    decode(std::fs::read(path).map_err(Error::io("read", path))?.into(), path)
}

/// Like [`read`], for bytes in memory. `path` is for error messages.
pub fn decode(bytes: Bytes, path: &Path) -> Result<raftpb::Snapshot> {
    let Envelope { crc, data, offset } =
        Envelope::decode(bytes).map_err(|(offset, what)| Error::damaged(path, offset, what))?;
    let damaged = |what: String| Error::damaged(path, offset, what);
    if crc == 0 || data.is_empty() {
        return Err(damaged("empty snapshot".to_owned()));
    }
    let found = crc32c::crc32c(&data);
    if found != crc {
        let end = offset + data.len() as u64;
        let what = format!("the checksum of the bytes up to {end} is {found:08x}, not {crc:08x}");
        return Err(damaged(what));
    }
    raftpb::Snapshot::decode(data).map_err(|error| damaged(format!("not a raft snapshot: {error}")))
}

/// `snappb.Snapshot` and the file offset of its data. Decoded field by field, so that errors have
/// an offset.
struct Envelope {
    crc: u32,
    data: Bytes,
    offset: u64,
}

impl Envelope {
    const CRC: u32 = 1;
    const DATA: u32 = 2;

    fn decode(bytes: Bytes) -> Result<Envelope, (u64, String)> {
        let file_len = bytes.len();
        let mut rest = bytes;
        let mut envelope = Envelope { crc: 0, data: Bytes::new(), offset: 0 };
        while !rest.is_empty() {
            let at = (file_len - rest.len()) as u64;
            envelope
                .decode_field(&mut rest, file_len)
                .map_err(|error| (at, format!("invalid snapshot envelope: {error}")))?;
        }
        if envelope.offset == 0 {
            envelope.offset = file_len as u64;
        }
        Ok(envelope)
    }

    fn decode_field(
        &mut self,
        rest: &mut Bytes,
        file_len: usize,
    ) -> Result<(), prost::DecodeError> {
        use prost::encoding::{DecodeContext, bytes, decode_key, skip_field, uint32};
        let (tag, wire) = decode_key(rest)?;
        let context = DecodeContext::default();
        match (tag, wire) {
            (Envelope::CRC, _) => uint32::merge(wire, &mut self.crc, rest, context),
            (Envelope::DATA, _) => {
                bytes::merge(wire, &mut self.data, rest, context)?;
                self.offset = (file_len - rest.len() - self.data.len()) as u64;
                Ok(())
            }
            _ => skip_field(wire, tag, rest, context),
        }
    }
}

/// Lists the `.snap` files in a directory with their indexes, newest first, without reading them.
pub fn list(dir: &Path) -> Result<Vec<(u64, PathBuf)>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(Error::io("list", dir))? {
        let path = entry.map_err(Error::io("list", dir))?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        if let Some((_, index)) = name.and_then(parse_file_name) {
            found.push((index, path));
        }
    }
    found.sort_by(|a, b| b.cmp(a));
    Ok(found)
}

/// The members and removed member IDs in a v2 store, which etcd up to 3.6 reads at startup. Returns
/// `None` if the JSON is invalid.
pub fn v2_members(json: &[u8]) -> Option<(Vec<Member>, BTreeSet<u64>)> {
    let store: Value = serde_json::from_slice(json).ok()?;
    let membership = &store["Root"]["Children"]["0"]["Children"];
    let empty = Map::new();
    let children = |node: &'_ Value| node["Children"].as_object().cloned();
    let by_id = children(&membership["members"]).unwrap_or_else(|| empty.clone());
    let mut members = Vec::with_capacity(by_id.len());
    for (id, dir_node) in &by_id {
        let text = |name: &str| dir_node["Children"][name]["Value"].as_str();
        let mut member: Member =
            serde_json::from_str(&with_placeholder_id(text("raftAttributes")?)?).ok()?;
        // A member that has never started has published nothing.
        if let Some(attributes) = text("attributes") {
            let published: Member = serde_json::from_str(&with_placeholder_id(attributes)?).ok()?;
            (member.name, member.client_urls) = (published.name, published.client_urls);
        }
        member.id = parse_member_key(id.as_bytes())?;
        members.push(member);
    }
    members.sort_by_key(|member| member.id);
    let removed = children(&membership["removed_members"]).unwrap_or(empty);
    let removed = removed.keys().map(|id| parse_member_key(id.as_bytes()));
    Some((members, removed.collect::<Option<_>>()?))
}

/// Adds a placeholder ID to a member's attributes, so that they parse as a [`Member`].
fn with_placeholder_id(attributes: &str) -> Option<String> {
    let mut attributes: Map<String, Value> = serde_json::from_str(attributes).ok()?;
    attributes.insert("id".to_owned(), json!(0));
    Some(Value::Object(attributes).to_string())
}

/// The minimal v2 store that etcd accepts for these members, as JSON.
pub fn v2_store(members: &[Member], index: u64) -> Vec<u8> {
    let dir_node = |path: &str, children: Map<String, Value>| node(path, "", Some(children));
    let mut by_id = Map::new();
    for member in members {
        let id = member_key(member.id);
        let path = format!("/0/members/{id}");
        let attributes = format!("{path}/raftAttributes");
        let mut raft = json!({ "peerURLs": member.peer_urls });
        if member.is_learner {
            raft["isLearner"] = json!(true);
        }
        let raft = node(&attributes, &raft.to_string(), None);
        by_id.insert(id, dir_node(&path, Map::from_iter([("raftAttributes".to_owned(), raft)])));
    }
    let members = Map::from_iter([("members".to_owned(), dir_node("/0/members", by_id))]);
    let root = Map::from_iter([
        ("0".to_owned(), dir_node("/0", members)),
        ("1".to_owned(), dir_node("/1", Map::new())),
    ]);
    let store = json!({
        "Root": dir_node("/", root),
        "WatcherHub": {
            "EventHistory": {
                "Queue": {
                    "Events": vec![Value::Null; EVENT_CAPACITY],
                    "Size": 0, "Front": 0, "Back": 0, "Capacity": EVENT_CAPACITY,
                },
                "StartIndex": 0, "LastIndex": 0, "DuplicateIndex": 0,
            },
        },
        "CurrentIndex": index,
        "Stats": {},
        "CurrentVersion": 2,
    });
    store.to_string().into_bytes()
}

/// Adds the keys and the index of `keys`, a v2 store without members, to the output of [`v2_store`].
pub(crate) fn with_v2_keys(store: &[u8], keys: &[u8]) -> Option<Vec<u8>> {
    let (mut store, keys): (Value, Value) =
        (serde_json::from_slice(store).ok()?, serde_json::from_slice(keys).ok()?);
    store["CurrentIndex"] = keys["CurrentIndex"].as_u64()?.into();
    store["Root"]["Children"]
        .as_object_mut()?
        .extend(keys["Root"]["Children"].as_object()?.clone());
    Some(store.to_string().into_bytes())
}

/// A node of the v2 store's JSON: a directory if it has `children`, otherwise a key.
pub(crate) fn node(path: &str, value: &str, children: Option<Map<String, Value>>) -> Value {
    json!({
        "Path": path,
        "CreatedIndex": 0,
        "ModifiedIndex": 0,
        "ExpireTime": "0001-01-01T00:00:00Z",
        "Value": value,
        "Children": children,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A snapshot round-trips, and a flipped bit is reported at the start of the checksummed data.
    #[test]
    fn snapshots_are_checked() {
        let member = Member { id: 5, peer_urls: vec!["http://a:1".into()], ..Default::default() };
        let metadata = raftpb::SnapshotMetadata { index: Some(3), ..Default::default() };
        let data = Some(Bytes::from(v2_store(&[member], 3)));
        let snapshot = raftpb::Snapshot { data, metadata: Some(metadata) };
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(file_name(1, 3));
        let mut bytes = encode(&snapshot);
        std::fs::write(&path, &bytes).unwrap();
        assert_eq!(read(&path).unwrap(), snapshot);
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&path, &bytes).unwrap();
        // The data follows two tagged varints: the checksum and the data length.
        let begin = bytes.len() - snapshot.encoded_len();
        let error = read(&path).unwrap_err();
        assert!(error.to_string().contains(&format!("offset {begin}: the checksum")), "{error}");
        let error = decode(bytes[..middle].to_vec().into(), &path).unwrap_err();
        let field = begin - prost::length_delimiter_len(snapshot.encoded_len()) - 1;
        assert!(error.to_string().contains(&format!("offset {field}: ")), "{error}");
    }

    /// Members round-trip through the v2 store, and invalid JSON is rejected.
    #[test]
    fn members_are_in_the_v2_store() {
        let peer_urls = vec!["http://a:1".to_owned()];
        let voter = Member { id: 5, peer_urls: peer_urls.clone(), ..Default::default() };
        let learner = Member { id: 0x1f, peer_urls, is_learner: true, ..Default::default() };
        let members = vec![voter, learner];
        assert_eq!(v2_members(&v2_store(&members, 3)), Some((members, BTreeSet::new())));
        assert_eq!(v2_members(b"[1"), None);
        let (none, _) = v2_members(b"{}").unwrap();
        assert!(none.is_empty());
    }

    #[test]
    fn names_are_read_back() {
        assert_eq!(parse_file_name(&file_name(1, 0x2a)), Some((1, 42)));
        assert_eq!(parse_file_name("000000000000002a.snap.db"), None);
    }
}
