//! Reruns a benchmark with an optimised xtask, because an unoptimised client would be the bottleneck.

use anyhow::Result;

use crate::repo;

/// Builds xtask and `packages` in release mode, and reruns the current command with that xtask.
pub fn run_optimised(packages: &[&str]) -> Result<()> {
    eprintln!("bench: building with the release profile (the first build takes several minutes)");
    if !packages.is_empty() {
        repo::build_binaries(packages, true)?;
    }
    repo::run(repo::cargo().args(["build", "--release", "--locked", "--package", "xtask"]))?;
    let args: Vec<_> = std::env::args_os().skip(1).chain(["--built".into()]).collect();
    let mut optimised = std::process::Command::new(repo::target_dir().join("release/xtask"));
    repo::run(optimised.args(args).current_dir(repo::root()))
}
