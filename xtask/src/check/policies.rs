//! Checks the dependencies against `deny.toml`, and lints the hosted workflows. Both tools come from conda-forge, so this is not
//! among the checks of a quick run.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::source::listed;
use crate::{hosts, reference, repo};

const PACKAGES: [&str; 2] = ["cargo-deny=0.19.0", "actionlint=1.7.12"];

/// Downloads the tools and the crates of every platform, and returns the tools' directory.
pub fn install() -> Result<PathBuf> {
    let dir = reference::cached_dir("lint", &PACKAGES.join("-").replace('=', "-"), |fresh| {
        let (packages, programs) = (PACKAGES.map(str::to_owned), ["cargo-deny", "actionlint"]);
        hosts::download(fresh, "cargo-deny and actionlint", &packages, &programs)
    })?;
    repo::run(repo::cargo().args(["fetch", "--quiet", "--locked"]))?;
    Ok(dir)
}

pub fn check() -> Result<()> {
    let tools = install()?;
    let run = |name: &str, args: &[String]| {
        repo::run(Command::new(tools.join(name)).current_dir(repo::root()).args(args))
    };
    run(
        "cargo-deny",
        &["--frozen", "--workspace", "check", "licenses", "sources"].map(str::to_owned),
    )?;
    run("actionlint", &listed(".github/workflows/*")?)
}
