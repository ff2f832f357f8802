//! Tests the artifacts of one architecture. `packaging/README.md` lists the steps, and names the script of each.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};

use super::elf::Arch;
use super::tarball;
use crate::prerequisites::{self, Prerequisite};
use crate::reference::{self, DEBIAN_RELEASE, Version};
use crate::{released, repo, stores};

const PREREQUISITES: [Prerequisite; 12] = [
    prerequisites::DEBOOTSTRAP,
    Prerequisite {
        program: "systemd-nspawn",
        package: "systemd-container",
        why: "booting the test system",
    },
    Prerequisite { program: "lintian", package: "lintian", why: "linting the .deb" },
    Prerequisite { program: "rpmlint", package: "rpmlint", why: "linting the .rpm" },
    Prerequisite { program: "podman", package: "podman", why: "a container engine" },
    Prerequisite {
        program: "runc",
        package: "runc",
        why: "a container runtime that supports hybrid cgroups",
    },
    Prerequisite {
        program: "/usr/lib/podman/netavark",
        package: "netavark",
        why: "container networks",
    },
    Prerequisite {
        program: "/usr/lib/podman/aardvark-dns",
        package: "aardvark-dns",
        why: "resolving the names of containers",
    },
    Prerequisite { program: "iptables", package: "iptables", why: "publishing container ports" },
    Prerequisite { program: "docker-compose", package: "docker-compose", why: "the compose files" },
    Prerequisite { program: "ip", package: "iproute2", why: "a network namespace for podman" },
    Prerequisite { program: "rpm", package: "rpm", why: "inspecting the .rpm" },
];
const QEMU: Prerequisite = Prerequisite {
    program: "qemu-aarch64-static",
    package: "qemu-user-static",
    why: "running the other architecture",
};
const KUBERNETES_TESTS: [&str; 2] = ["cluster_in_pods artifacts::", "hosts containers::"];

/// Installs the linters, the container engine, etcd, an S3 server and the last release. Returns the root directory of the test system.
pub fn prepare() -> Result<PathBuf> {
    if !rustix::process::geteuid().is_root() {
        bail!("--try needs root to install the packages in a test system. Run it with sudo.");
    }
    prerequisites::install("release", &PREREQUISITES)?;
    reference::ensure(Version::V3_7_4, false)?;
    reference::ensure(Version::V3_5_1, false)?;
    stores::run(&stores::Options::default())?;
    released::ensure("quorate")?;
    busybox()?;
    centos_glibc()?;
    debian_root()
}

/// Of a foreign architecture's artifacts, only the tarball is run.
pub fn run(arch: Arch, files: &[PathBuf], is_dev: bool) -> Result<()> {
    let root = prepare()?;
    let named = |end: &str| {
        Vec::from_iter(files.iter().filter(|file| file.to_string_lossy().ends_with(end)))
    };
    let (debs, rpms) = (named(".deb"), named(".rpm"));
    for tarball in named(&format!("/{}", tarball::file_name(arch))) {
        try_tarball(arch, tarball)?;
    }
    if !debs.is_empty() {
        lint(&debs, &rpms, is_dev)?;
    }
    if !arch.is_native() {
        return Ok(());
    }
    for (format, packages) in
        [("deb", debs), ("rpm", rpms)].iter().filter(|(_, all)| !all.is_empty())
    {
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "bash", "packaging/try.sh", format]).arg(&root);
        unshare.arg(testbed::released_dir("quorate").join("quorate"));
        repo::run(unshare.args(packages).current_dir(repo::root()))?;
    }
    // The first image is the server's.
    let Some(&image) = named(".oci.tar").first() else { return Ok(()) };
    run_isolated("packaging/container/try.py", image, &[])
}

/// Runs the tests that install the chart, the images and the plugin in `dir` under a real kubelet.
pub fn run_on_kubernetes(dir: &Path) -> Result<()> {
    let mut test = Command::new(env::current_exe()?);
    test.args(["test", "--skip-check", "--full"]).args(KUBERNETES_TESTS);
    repo::run(test.env(testbed::ARTIFACTS, dir))
}

fn try_tarball(arch: Arch, file: &Path) -> Result<()> {
    let etcd = |version| reference::ensure(version, false).map(|dir| dir.join("etcd"));
    let mut options = vec![
        ("etcd", etcd(Version::V3_7_4)?),
        ("old-etcd", etcd(Version::V3_5_1)?),
        ("versitygw", testbed::versitygw()),
        ("busybox", busybox()?),
        ("centos", centos_glibc()?),
    ];
    if !arch.is_native() {
        prerequisites::install("release", &[QEMU])?;
        options.push(("emulator", format!("qemu-{}-static", arch.machine()).into()));
        let native = Arch::ALL.into_iter().filter(|arch| arch.is_native());
        let native = native.map(|arch| file.with_file_name(tarball::file_name(arch)));
        options.extend(native.filter(|file| file.exists()).map(|file| ("native", file)));
    }
    let options = options.iter().map(|(name, value)| format!("--{name}={}", value.display()));
    run_isolated("packaging/tarball.py", file, &Vec::from_iter(options))
}

/// Runs a script on an artifact and an empty directory. It has private namespaces, so its processes and mounts end with it.
fn run_isolated(script: &str, artifact: &Path, arguments: &[String]) -> Result<()> {
    let stage = tempfile::Builder::new().prefix("quorate-trial-").tempdir_in("/var/tmp")?;
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    unshare.args(["python3", script]).arg(artifact).arg(stage.path()).args(arguments);
    repo::run(unshare.current_dir(repo::root()))
}

fn lint(debs: &[&PathBuf], rpms: &[&PathBuf], is_dev: bool) -> Result<()> {
    // `lintian.tags` and `rpmlint.toml` list the suppressed findings, with reasons.
    let mut lintian = Command::new("lintian");
    if is_dev {
        // The `dev` profile has no debug information.
        lintian.args(["--suppress-tags", "debug-file-with-no-debug-symbols"]);
    }
    lintian.args(["--allow-root", "--fail-on", "error,warning", "--suppress-tags-from-file"]);
    repo::run(lintian.arg(repo::root().join("packaging/lint/lintian.tags")).args(debs))?;
    let mut rpmlint = Command::new("rpmlint");
    rpmlint.args(["--strict", "--config"]).arg(repo::root().join("packaging/lint/rpmlint.toml"));
    repo::run(rpmlint.args(rpms))
}

/// Alpine's shell and tools, as one static program.
fn busybox() -> Result<PathBuf> {
    let dir = reference::cached_dir("roots", "busybox", |fresh| {
        reference::unpack_debian(&["busybox-static"], fresh)
    })?;
    Ok(dir.join("bin/busybox"))
}

/// Returns a root directory with CentOS 7's glibc.
fn centos_glibc() -> Result<PathBuf> {
    let dir = reference::cached_dir("roots", "centos-7", |fresh| {
        let platform = if Arch::Amd64.is_native() { "linux-64" } else { "linux-aarch64" };
        let mut create = reference::conda_create(&fresh.join("environment"));
        repo::output(create.arg(format!("sysroot_{platform}=2.17"))).map(drop)
    })?;
    Ok(dir.join(format!("environment/{}-conda-linux-gnu/sysroot", env::consts::ARCH)))
}

/// Returns the root directory of a pristine Debian, creating it on first use.
fn debian_root() -> Result<PathBuf> {
    reference::cached_dir("roots", DEBIAN_RELEASE, |fresh| {
        println!("release: bootstrapping a Debian test system (400 MB, a few minutes)");
        let mut bootstrap = Command::new("debootstrap");
        bootstrap.args(["--variant=minbase", "--include=systemd,systemd-sysv,rpm", DEBIAN_RELEASE]);
        repo::output(bootstrap.arg(fresh))?;
        repo::run(Command::new("bash").arg(testbed::hosts::script("libc.sh")).arg(fresh))
    })
}
