//! Builds the client programs into the cache, and links them to where the tests expect them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use testbed::{Client, prometheus_dir};

use super::make;
use crate::{reference, repo};

#[derive(clap::Args, Default)]
pub struct Options {
    /// Rebuild even if they are cached
    #[arg(long)]
    force: bool,
}

pub fn run(options: &Options) -> Result<()> {
    for client in Client::ALL {
        let start = Instant::now();
        ensure(client, options.force)?;
        let seconds = start.elapsed().as_secs_f64();
        println!("client {}: {} ({seconds:.1} s)", client.name(), client.dir()?.display());
    }
    ensure_prometheus(options.force)
}

/// Uses Debian's version, because the rule and query syntax has long been stable.
fn ensure_prometheus(force: bool) -> Result<()> {
    let cached = repo::cache_dir().join("clients/prometheus");
    if force || !cached.exists() {
        println!("client prometheus: unpacking two Debian packages");
        reference::replace(&cached, make::prometheus)?;
    }
    link(&cached, &prometheus_dir())
}

fn ensure(client: Client, force: bool) -> Result<()> {
    let name = client.dir_name()?;
    let (cached, target) = (repo::cache_dir().join("clients").join(&name), client.dir()?);
    if force || !cached.join("client").exists() {
        println!("client {}: building ({})", client.name(), make::recipe(client));
        reference::replace(&cached, |fresh| make::into(client, fresh))?;
    }
    link(&cached, &target)
}

/// Uses a symlink, because a client can be a whole directory of modules.
fn link(cached: &Path, target: &Path) -> Result<()> {
    let shown = || target.display().to_string();
    let home = target.parent().context("target path has no parent")?;
    fs::create_dir_all(home).with_context(shown)?;
    if target.is_symlink() {
        fs::remove_file(target).with_context(shown)?;
    }
    symlink(cached, target).with_context(shown)
}
