//! Builds versitygw into the cache with `go install`, and links it to where the tests expect it.

use std::path::Path;
use std::time::Instant;

use anyhow::Result;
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
    reference::symlink(&cached, &target)?;
    let seconds = start.elapsed().as_secs_f64();
    println!("versitygw {VERSITYGW}: {} ({seconds:.1} s)", target.display());
    Ok(())
}

/// Installs versitygw if it is missing, and otherwise prints nothing.
pub fn ensure() -> Result<()> {
    if versitygw_dir().join("versitygw").exists() { Ok(()) } else { run(&Options::default()) }
}

fn install(dir: &Path) -> Result<()> {
    let work = tempfile::tempdir()?;
    let mut install = reference::go_command(work.path(), "install")?;
    install.env("GOBIN", dir);
    repo::run(install.arg(format!("github.com/versity/versitygw/cmd/versitygw@{VERSITYGW}")))
}
