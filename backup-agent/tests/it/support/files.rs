//! Creates and damages the files that tests pass to the agent.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use age::secrecy::ExposeSecret;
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
