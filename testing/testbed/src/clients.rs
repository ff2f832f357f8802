//! Locates the test programs that use third-party clients. `cargo xtask clients` builds them.

use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::reference::{Version, reference_home};
use super::repository::repository;

/// A test program, named for the library or tool that it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Client {
    /// Go's clientv3 3.7.4.
    #[strum(serialize = "go-3.7.4")]
    Go37,
    /// Go's clientv3 3.5.0.
    #[strum(serialize = "go-3.5.0")]
    Go35,
    /// Python's etcd3.
    Python,
    /// python-etcd, for the v2 API.
    PythonV2,
    /// Patroni, with PostgreSQL.
    Patroni,
    /// The crate etcd-client.
    Rust,
    /// Java's jetcd.
    Java,
    /// Node's etcd3.
    Node,
    /// API servers of Kubernetes 1.37.
    Kubernetes,
    /// Encodes objects with Kubernetes' Go types, for `crates/tools/kubernetes`.
    KubernetesTypes,
    /// kubeadm 1.37, which runs preflight checks against an external etcd.
    Kubeadm,
    /// An informer of client-go, for the test hosts.
    Informer,
    /// The HTTP/2 conformance suite.
    H2spec,
    /// The requests that k3s sends at startup.
    K3s,
    /// Validates dashboards against Grafana's schema.
    Grafana,
    /// The load generator of `cargo xtask bench`.
    Load,
}

impl Client {
    pub const ALL: &[Self] = <Self as strum::VariantArray>::VARIANTS;

    pub fn name(self) -> &'static str {
        self.into()
    }

    /// The etcd version to compare with: the newest that supports the client's API.
    pub fn measure(self) -> Version {
        if self == Self::PythonV2 { Version::V3_4_23 } else { Version::V3_7_4 }
    }

    /// The program's source directory.
    pub fn sources(self) -> PathBuf {
        match self {
            Self::Go37 | Self::Go35 => repository().join("server/tests/clients/go"),
            Self::KubernetesTypes => repository().join("crates/tools/kubernetes/gotypes"),
            Self::Load => repository().join("xtask/load"),
            _ => repository().join("server/tests/clients").join(self.name()),
        }
    }

    /// Includes a hash of the sources, so that a stale build is never run.
    pub fn dir_name(self) -> Result<String> {
        let mut hash = DefaultHasher::new();
        hash_dir(&self.sources(), &mut hash)?;
        Ok(format!("{}-{:016x}", self.name(), hash.finish()))
    }

    /// The directory of the built program.
    pub fn dir(self) -> Result<PathBuf> {
        Ok(reference_home().join("clients").join(self.dir_name()?))
    }

    /// A command that starts the program, without arguments.
    ///
    /// # Panics
    /// If the program has not been built, so that the test cannot pass without running it.
    pub fn command(self) -> Command {
        let dir = self.dir().expect("read the client's sources");
        let path = dir.join("client");
        assert!(path.exists(), "{} is missing. Run `cargo xtask clients` first.", path.display());
        Command::new(path)
    }
}

/// The directory in which `cargo xtask clients` installs the Prometheus binaries.
pub fn prometheus_dir() -> PathBuf {
    reference_home().join("clients/prometheus")
}

/// `prometheus`, `promtool` or `prometheus-node-exporter`.
///
/// # Panics
/// If the binary is missing, so that the test cannot pass without running it.
pub fn prometheus(program: &str) -> PathBuf {
    let path = prometheus_dir().join(program);
    assert!(path.exists(), "{} is missing. Run `cargo xtask clients` first.", path.display());
    path
}

/// Hashes file names and contents in sorted order.
fn hash_dir(dir: &Path, hash: &mut DefaultHasher) -> Result<()> {
    let entries = fs::read_dir(dir).with_context(|| dir.display().to_string())?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    for path in paths {
        // Build artifacts from running a program in place.
        if ["__pycache__", "target", "node_modules"].iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            hash_dir(&path, hash)?;
            continue;
        }
        hash.write(path.file_name().unwrap_or_default().as_encoded_bytes());
        hash.write(&fs::read(&path).with_context(|| path.display().to_string())?);
    }
    Ok(())
}
