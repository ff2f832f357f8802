//! Creates, reads and damages the files that tests pass to the agent.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use age::secrecy::ExposeSecret;
use prost::Message;
use quorate_client::proto::mvccpb::KeyValue;
use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::rows::{RevisionKey, bucket};
use tempfile::TempDir;

pub fn temp_dir() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

pub fn unpack(archive: &Path) -> TempDir {
    let dir = temp_dir();
    let mut tar = Command::new("tar");
    testbed::output(tar.arg("-xzf").arg(archive).arg("-C").arg(dir.path())).expect("unpacked");
    dir
}

pub fn write_script(path: &Path, script: &str) {
    fs::write(path, script).expect("written");
    fs::set_permissions(path, PermissionsExt::from_mode(0o755)).expect("executable");
}

/// Writes a new private key, and returns the public one.
pub fn write_age_key(path: &Path) -> String {
    let identity = age::pq::Identity::generate();
    fs::write(path, identity.to_string().expose_secret()).expect("written");
    identity.to_public().to_string()
}

/// Flips one bit in the middle of a file.
pub fn flip_a_bit(path: &Path) {
    let mut bytes = fs::read(path).expect("readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).expect("written");
}

/// The keys that a server would load from a database.
pub fn stored_keys(database: &Database) -> BTreeMap<Vec<u8>, KeyValue> {
    let rows = database.bucket(bucket::KEY).expect("readable").expect("a bucket").rows();
    let mut keys = BTreeMap::new();
    for row in rows.expect("rows") {
        let (revision, value) = row.expect("a row");
        let kv = KeyValue::decode(value).expect("a key and its value");
        if RevisionKey::decode(&revision).expect("a revision").is_tombstone {
            keys.remove(&kv.key[..]);
        } else {
            keys.insert(kv.key.to_vec(), kv);
        }
    }
    keys
}
