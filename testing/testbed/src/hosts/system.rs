//! The files that all hosts of a lab boot from: a cached Debian, and above it a layer with the lab's keys and binaries.

use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::network::{HOSTS_MAX, Network};
use crate::{KUBERNETES, output, programs, reference_home, repository};

/// The release of Docker Compose.
pub const COMPOSE: &str = "5.5.1";
/// Files of the agent's package, and where they are installed.
pub(super) const AGENT_FILES: [(&str, &str); 2] = [
    ("quorate-backup-agent.service", "usr/lib/systemd/system/quorate-backup-agent.service"),
    ("quorate-backup-agent.default", "etc/default/quorate-backup-agent"),
];

/// The path of a script in `testing/testbed/hosts`.
pub fn script(name: &str) -> PathBuf {
    repository().join("testing/testbed/hosts").join(name)
}

/// The directory of the Debian system. Its name includes a hash of the scripts that create it, so that a stale one is never used.
pub fn system_dir() -> Result<PathBuf> {
    let mut hash = DefaultHasher::new();
    hash.write(KUBERNETES.as_bytes());
    for name in ["root.sh", "image.sh", "libc.sh"] {
        hash.write(&fs::read(script(name)).context(name)?);
    }
    Ok(reference_home().join(format!("hosts-{:016x}", hash.finish())))
}

/// Creates the lab's layer, and returns the `lowerdir` option for the hosts' overlays.
pub(super) fn create_layer(layer: &Path, network: &Network, server: &Path) -> Result<String> {
    let system = system_dir()?;
    ensure!(system.exists(), "{} is missing. Run `cargo xtask hosts` first.", system.display());
    output(Command::new("bash").arg(script("ssh.sh")).arg(layer))?;
    let names = (0..HOSTS_MAX).map(|n| format!("{} {}\n", network.address(n), host_name(n)));
    let names: String = names.collect();
    fs::write(layer.join("etc/hosts"), format!("127.0.0.1 localhost\n{names}"))?;

    let bin = layer.join("usr/bin");
    link(&programs::quorate().canonicalize()?, &bin.join(programs::QUORATE))?;
    programs::add_links(&bin)?;
    for (name, path) in AGENT_FILES {
        link(&repository().join("packaging/agent").join(name), &layer.join(path))?;
    }
    link(server, &layer.join("opt/server").join(server.file_name().context("no server")?))?;
    for entry in fs::read_dir(script(""))? {
        let entry = entry?;
        link(&entry.path(), &layer.join("opt/lab").join(entry.file_name()))?;
    }
    Ok(format!("{}:{}", layer.display(), system.canonicalize()?.display()))
}

/// Adds the server's container image to the layer.
pub(super) fn add_image(layer: &Path, server: &Path, version: &str) -> Result<()> {
    let images = layer.join("opt/images");
    fs::create_dir_all(&images)?;
    let mut image = Command::new("bash");
    image.env("IMAGE_GUEST", crate::programs::quorate());
    image.arg(script("image.sh")).arg(format!("etcd:{version}"));
    output(image.arg(images.join("etcd.tar")).arg(server)).map(drop)
}

pub fn compose_dir() -> PathBuf {
    reference_home().join(format!("compose-{COMPOSE}"))
}

/// Adds Compose to the layer, as a plugin of Docker's client.
pub(super) fn add_compose(layer: &Path) -> Result<()> {
    let plugin = layer.join("usr/local/lib/docker/cli-plugins/docker-compose");
    link(&compose_dir().join("docker-compose"), &plugin).context("run `cargo xtask hosts` first")
}

pub(super) fn host_name(index: usize) -> String {
    format!("node{}", index + 1)
}

/// Hard-links a file, or else copies it. A link is safe, because an overlay never writes to a lower layer.
pub(super) fn link(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to.parent().context("path has no parent")?)?;
    if fs::hard_link(from, to).is_err() {
        fs::copy(from, to).with_context(|| format!("cannot copy {}", from.display()))?;
    }
    Ok(())
}
