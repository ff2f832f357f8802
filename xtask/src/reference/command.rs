//! Installs the requested etcd versions, from the cache if possible.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use testbed::Version;

use super::{cache, obtain};

#[derive(clap::Args)]
pub struct Options {
    /// Install only these versions [default: all]
    #[arg(long, value_delimiter = ',')]
    only: Vec<Version>,
    /// Rebuild even if they are cached
    #[arg(long)]
    force: bool,
}

pub fn run(options: &Options) -> Result<()> {
    let selected =
        if options.only.is_empty() { Version::ALL.to_vec() } else { options.only.clone() };
    for version in selected {
        let start = Instant::now();
        let dir = ensure(version, options.force)?;
        let seconds = start.elapsed().as_secs_f64();
        println!("etcd {version}: {} ({seconds:.1} s)", dir.display());
    }
    Ok(())
}

/// Installs one version if needed, and returns its directory.
pub fn ensure(version: Version, force: bool) -> Result<PathBuf> {
    let target = cache::version_dir(version);
    if !force && cache::is_complete(version, &target) {
        return Ok(target);
    }
    let cached = cache::cached(version)?;
    if force || !cache::is_complete(version, &cached) {
        println!("etcd {version}: installing ({})", obtain::recipe(version));
        cache::replace(&cached, |fresh| obtain::install_into(version, fresh))?;
    }
    cache::link(version, &cached, &target)?;
    Ok(target)
}
