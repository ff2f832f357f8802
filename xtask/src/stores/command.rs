//! Builds versitygw into the cache with `go install`, and links it to where the tests expect it.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use testbed::{VERSITYGW, versitygw_dir};

use crate::{reference, repo};

#[derive(clap::Args, Default)]
pub struct Options {
    /// Rebuild even if it is cached
    #[arg(long)]
    force: bool,
}

pub fn run(options: &Options) -> Result<()> {
    let start = Instant::now();
    let cached = repo::cache_dir().join("stores").join(format!("versitygw-{VERSITYGW}"));
    if options.force || !cached.join("versitygw").exists() {
        println!("versitygw {VERSITYGW}: building (takes a few minutes)");
        reference::replace(&cached, install)?;
    }
    let target = versitygw_dir();
    link(&cached, &target)?;
    let seconds = start.elapsed().as_secs_f64();
    println!("versitygw {VERSITYGW}: {} ({seconds:.1} s)", target.display());
    Ok(())
}

fn install(dir: &Path) -> Result<()> {
    let work = tempfile::tempdir()?;
    let mut install = reference::go_install(work.path())?;
    install.env("GOBIN", dir);
    repo::run(install.arg(format!("github.com/versity/versitygw/cmd/versitygw@{VERSITYGW}")))
}

fn link(cached: &Path, target: &Path) -> Result<()> {
    let shown = || target.display().to_string();
    fs::create_dir_all(target.parent().context("target path has no parent")?)
        .with_context(shown)?;
    if target.is_symlink() {
        fs::remove_file(target).with_context(shown)?;
    }
    symlink(cached, target).with_context(shown)
}
