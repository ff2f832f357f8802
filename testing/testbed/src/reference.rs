//! Locates the real etcd binaries that tests compare with. `cargo xtask reference` installs them.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use crate::{notes, programs, repository};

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
    /// Debian 12's.
    V3_4_23,
    /// CentOS 7's release, from conda-forge. It has no learners.
    V3_3_11,
}

impl Version {
    pub const ALL: [Self; 6] =
        [Self::V3_7_4, Self::V3_6_18, Self::V3_5_37, Self::V3_5_1, Self::V3_4_23, Self::V3_3_11];

    /// `X.Y.Z`.
    pub fn name(self) -> &'static str {
        match self {
            Version::V3_7_4 => "3.7.4",
            Version::V3_6_18 => "3.6.18",
            Version::V3_5_37 => "3.5.37",
            Version::V3_5_1 => "3.5.1",
            Version::V3_4_23 => "3.4.23",
            Version::V3_3_11 => "3.3.11",
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

impl FromStr for Version {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|version| version.name() == text);
        found.ok_or_else(|| format!("expected one of {}", Self::ALL.map(Self::name).join(", ")))
    }
}

/// The path of `etcd`, `etcdctl` or `etcdutl` of a version.
///
/// # Panics
/// If the binary is missing, so that the test cannot pass without comparing. `cargo xtask test` then installs the release and
/// starts the test again, or reports it as skipped.
pub fn reference(version: Version, program: &str) -> PathBuf {
    reference_by_name(version.name(), program)
}

/// Like [`reference()`], for a version written as `X.Y.Z`.
pub fn reference_by_name(version: &str, program: &str) -> PathBuf {
    let dir = reference_home().join(version);
    if !dir.exists() {
        notes::add(notes::MISSING_ETCD, version);
    }
    let path = dir.join(program);
    assert!(path.exists(), "{} is missing. Run `cargo xtask reference` first.", path.display());
    path
}

/// Quorate's server labelled `ours`, then etcd 3.7.4 labelled `etcd`, for a test that runs on both.
pub fn both_servers() -> [(&'static str, PathBuf); 2] {
    [("ours", programs::server().to_owned()), ("etcd", reference(Version::V3_7_4, "etcd"))]
}

/// The commit of Quorate's latest release.
pub const LATEST_RELEASE: &str = "114fa879";

/// The directory with that release's `program`, which `cargo xtask test` builds when a test needs it.
pub fn released_dir(program: &str) -> PathBuf {
    reference_home().join(format!("released-{program}-{LATEST_RELEASE}"))
}

/// The directory with etcd and the other third-party test binaries.
pub fn reference_home() -> PathBuf {
    match std::env::var_os("QUORATE_REFERENCE_DIR") {
        Some(dir) => PathBuf::from(dir),
        None => repository().join("target/reference"),
    }
}
