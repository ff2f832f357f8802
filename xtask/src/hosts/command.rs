//! Installs Kubernetes, Compose and the test hosts' Debian system into the cache, and links them to where the tests expect
//! them. No service is installed on this host.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use testbed::hosts::{COMPOSE, compose_dir, script, system_dir};
use testbed::{KUBERNETES, kubernetes_dir};

use crate::prerequisites::{self, DEBOOTSTRAP};
use crate::{reference, repo};

const ADD_ONS: [&str; 2] = ["kubernetes-helm=4.2.0", "coredns=1.8.4"];
const PROGRAMS: [&str; 9] = [
    "coredns",
    "helm",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-proxy",
    "kube-scheduler",
    "kubeadm",
    "kubectl",
    "kubelet",
];

#[derive(clap::Args, Default)]
pub struct Options {
    /// Rebuild even if they are cached
    #[arg(long)]
    force: bool,
}

pub fn run(options: &Options) -> Result<()> {
    provide(&kubernetes_dir(), &PROGRAMS, options.force, download_kubernetes)?;
    provide(&compose_dir(), &["docker-compose"], options.force, download_compose)?;
    provide(&system_dir()?, &["usr"], options.force, create_system)
}

/// Links `target` to its directory in the cache, which `fill` rebuilds if it lacks one of `entries`.
fn provide(
    target: &Path,
    entries: &[&str],
    force: bool,
    fill: fn(&Path) -> Result<()>,
) -> Result<()> {
    let name = target.file_name().context("target path has no name")?;
    let cached = repo::cache_dir().join("hosts").join(name);
    if force || !entries.iter().all(|entry| cached.join(entry).exists()) {
        reference::replace(&cached, fill)?;
    }
    reference::symlink(&cached, target)?;
    println!("hosts: {}", target.display());
    Ok(())
}

/// Downloads the Kubernetes server binaries. Debian does not package them, and compiling them would take longer than
/// the whole test suite.
fn download_kubernetes(dir: &Path) -> Result<()> {
    let parts = ["server", "client"].map(|part| format!("kubernetes-{part}={KUBERNETES}"));
    let packages = [&parts[..], &ADD_ONS.map(str::to_owned)].concat();
    download(dir, &format!("Kubernetes {KUBERNETES}, Helm and CoreDNS"), &packages, &PROGRAMS)
}

/// Debian has only Compose's first version.
fn download_compose(dir: &Path) -> Result<()> {
    download(dir, "Docker Compose", &[format!("docker-compose={COMPOSE}")], &["docker-compose"])
}

/// Moves `programs` from conda-forge's `packages` into `dir`.
pub fn download(dir: &Path, what: &str, packages: &[String], programs: &[&str]) -> Result<()> {
    ensure!(
        repo::has_program("micromamba"),
        "cannot install {what} from conda-forge: micromamba is not on the PATH. \
         Install micromamba, then run this command again."
    );
    println!("xtask: downloading {what} from conda-forge");
    let prefix = dir.join("environment");
    repo::output(reference::conda_create(&prefix).args(packages))?;
    for &name in programs {
        fs::rename(prefix.join("bin").join(name), dir.join(name)).context(name.to_owned())?;
    }
    Ok(fs::remove_dir_all(prefix)?)
}

fn create_system(dir: &Path) -> Result<()> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "cannot create the test hosts' system: debootstrap needs root. Run this with sudo."
    );
    prerequisites::install("hosts", &[DEBOOTSTRAP])?;
    println!("hosts: creating a Debian system (900 MB, about two minutes)");
    let mut create = Command::new("unshare");
    create.args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "bash"]);
    repo::output(create.arg(script("root.sh")).arg(dir).arg(kubernetes_dir())).map(drop)
}
