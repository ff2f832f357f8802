//! Builds each client program with its language's toolchain and pinned library versions.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use testbed::Client;

use crate::{reference, repo};

/// Without this, kubeadm reports version 0.0.0 and rejects configurations for real versions.
const KUBEADM_VERSION: &str = "-ldflags=-X k8s.io/component-base/version.gitVersion=v1.37.2";

/// Describes the build for the progress message.
pub fn recipe(client: Client) -> &'static str {
    match client {
        Client::Go37 | Client::Go35 | Client::Informer | Client::Load => {
            "a Go build of about half a minute"
        }
        Client::Python => "six wheels from PyPI",
        Client::PythonV2 => "three packages from PyPI",
        Client::Patroni => "thirteen packages from PyPI, and PostgreSQL from conda-forge",
        Client::Rust => "a cargo build of about a minute",
        Client::Java => "about forty packages from Maven Central",
        Client::Node => "about forty packages from npm",
        Client::Kubernetes | Client::Kubeadm | Client::K3s => "a Go build of a few minutes",
        Client::KubernetesTypes => "a Go build of about a minute",
        Client::H2spec | Client::Grafana => "a Go build of a few seconds",
    }
}

/// The program that builds or downloads the client.
pub fn toolchain(client: Client) -> &'static str {
    match client {
        Client::Python | Client::PythonV2 => "pip3",
        Client::Patroni => "micromamba",
        Client::Rust => "cargo",
        Client::Java => "mvn",
        Client::Node => "npm",
        _ => "go",
    }
}

/// Fills the empty `dir` with an executable named `client` and its dependencies.
pub fn build_into(client: Client, dir: &Path) -> Result<()> {
    match client {
        Client::Go37
        | Client::Informer
        | Client::Load
        | Client::Kubernetes
        | Client::KubernetesTypes
        | Client::H2spec
        | Client::K3s
        | Client::Grafana => go(client, dir, &[]),
        Client::Kubeadm => go(client, dir, &[KUBEADM_VERSION]),
        Client::Go35 => go(client, dir, &["-modfile=old.mod", "-tags=old"]),
        Client::Python | Client::PythonV2 => python(client, dir),
        Client::Patroni => patroni(client, dir),
        Client::Rust => rust(client, dir),
        Client::Java => java(client, dir),
        Client::Node => node(client, dir),
    }
}

fn go(client: Client, dir: &Path, flags: &[&str]) -> Result<()> {
    let work = tempfile::tempdir()?;
    let mut build = reference::go_command(work.path(), "build")?;
    build.current_dir(client.sources()).args(flags).arg("-o").arg(dir.join("client"));
    repo::run(build.arg("."))
}

/// Copies the client's sources into `dir`. Its dependencies are later downloaded into the same
/// directory, so nothing is installed system-wide.
fn copy_sources(client: Client, dir: &Path) -> Result<()> {
    for entry in fs::read_dir(client.sources())? {
        let path = entry?.path();
        if path.is_file() {
            fs::copy(&path, dir.join(path.file_name().unwrap_or_default()))?;
        }
    }
    Ok(())
}

fn python(client: Client, dir: &Path) -> Result<()> {
    copy_sources(client, dir)?;
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"]);
    pip.arg("--root-user-action=ignore").arg("--target").arg(dir.join("modules"));
    repo::output(pip.arg("--requirement").arg(dir.join("requirements.txt"))).map(drop)
}

fn patroni(client: Client, dir: &Path) -> Result<()> {
    python(client, dir)?;
    // PostgreSQL's binaries contain their own path, and `dir` is about to be renamed.
    let renamed = dir.with_file_name(client.dir_name()?);
    let mut create = reference::conda_create(&dir.join("postgresql"));
    create.arg("--relocate-prefix").arg(renamed.join("postgresql"));
    repo::output(create.arg("postgresql=17")).map(drop)
}

/// Built outside the workspace. The library needs `protoc`.
fn rust(client: Client, dir: &Path) -> Result<()> {
    // Cached, so that editing the program does not rebuild the library.
    let target = repo::cache_dir().join("clients/rust-target");
    let mut build = repo::cargo();
    build.current_dir(client.sources()).env("CARGO_TARGET_DIR", &target);
    repo::run(build.args(["build", "--locked", "--quiet"]))?;
    fs::copy(target.join("debug/client"), dir.join("client"))?;
    Ok(())
}

/// Uses Maven only to download the library, and compiles with `javac`. Maven's compiler plugin
/// would need forty more packages.
fn java(client: Client, dir: &Path) -> Result<()> {
    copy_sources(client, dir)?;
    let mut maven = Command::new("mvn");
    maven.current_dir(dir).args(["--batch-mode", "--quiet", "dependency:copy-dependencies"]);
    repo::output(maven.arg("-DoutputDirectory=modules"))?;
    let sources = reference::files_with_suffix(dir, ".java")?;
    let mut compiler = Command::new("javac");
    compiler.current_dir(dir).args(["-cp", "modules/*", "-d", "classes"]);
    repo::run(compiler.args(sources))
}

/// Installs the locked versions without running their install scripts.
fn node(client: Client, dir: &Path) -> Result<()> {
    copy_sources(client, dir)?;
    let mut npm = Command::new("npm");
    npm.current_dir(dir).args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]);
    repo::output(&mut npm).map(drop)
}

/// Unpacks the Prometheus packages without installing them, which would start services.
pub fn prometheus(dir: &Path) -> Result<()> {
    let work = tempfile::tempdir()?;
    reference::unpack_debian(&["prometheus", "prometheus-node-exporter"], work.path())?;
    for name in ["prometheus", "promtool", "prometheus-node-exporter"] {
        fs::copy(work.path().join("usr/bin").join(name), dir.join(name))?;
    }
    Ok(())
}
