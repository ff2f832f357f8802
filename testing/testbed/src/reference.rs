//! Locates the real etcd binaries that tests compare with. `cargo xtask reference` installs them.

use std::path::PathBuf;

use super::repository::repository;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The version that Quorate is compatible with.
    V3_7_4,
    /// The release that kubeadm installs. Only the tests on hosts use it.
    V3_6_18,
    /// A release that can be upgraded to 3.6. It has only the server.
    V3_5_37,
    /// From PyPI.
    V3_5_1,
    /// Debian's.
    V3_4_23,
}

impl Version {
    /// `X.Y.Z`.
    pub fn name(self) -> &'static str {
        match self {
            Version::V3_7_4 => "3.7.4",
            Version::V3_6_18 => "3.6.18",
            Version::V3_5_37 => "3.5.37",
            Version::V3_5_1 => "3.5.1",
            Version::V3_4_23 => "3.4.23",
        }
    }
}

/// The path of `etcd`, `etcdctl` or `etcdutl` of a version.
///
/// # Panics
/// If the binary is missing, so that the test cannot pass without comparing.
pub fn reference(version: Version, program: &str) -> PathBuf {
    let path = reference_home().join(version.name()).join(program);
    assert!(path.exists(), "{} is missing. Run `cargo xtask reference` first.", path.display());
    path
}

/// The directory with etcd and the other third-party test binaries.
pub fn reference_home() -> PathBuf {
    match std::env::var_os("QUORATE_REFERENCE_DIR") {
        Some(dir) => PathBuf::from(dir),
        None => repository().join("target/reference"),
    }
}
