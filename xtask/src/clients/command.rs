//! Builds the client programs into the cache, and links them to where the tests expect them.

use std::time::Instant;

use anyhow::Result;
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
    for &client in Client::ALL {
        let start = Instant::now();
        ensure(client, options.force)?;
        let seconds = start.elapsed().as_secs_f64();
        println!("client {}: {} ({seconds:.1} s)", client.name(), client.dir()?.display());
    }
    ensure_prometheus(options.force)
}

/// Unpacks Prometheus, unless it is cached. Debian's version suffices, because the rule and query syntax has long been stable.
pub fn ensure_prometheus(force: bool) -> Result<()> {
    let cached = repo::cache_dir().join("clients/prometheus");
    if force || !cached.exists() {
        println!("client prometheus: unpacking two Debian packages");
        reference::replace(&cached, make::prometheus)?;
    }
    reference::symlink(&cached, &prometheus_dir())
}

/// Builds one program, unless it is cached.
pub fn ensure(client: Client, force: bool) -> Result<()> {
    let name = client.dir_name()?;
    let (cached, target) = (repo::cache_dir().join("clients").join(&name), client.dir()?);
    if force || !cached.join("client").exists() {
        eprintln!("client {}: building ({})", client.name(), make::recipe(client));
        reference::replace(&cached, |fresh| make::build_into(client, fresh))?;
    }
    reference::symlink(&cached, &target)
}
