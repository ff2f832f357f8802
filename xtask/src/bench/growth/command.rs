//! Measures each server at each size, and prints the tables.

use std::path::PathBuf;

use anyhow::Result;

use super::keys;
use super::results::{Column, Measurements, table};
use super::watchers_and_leases::{self, Resource};
use crate::bench::optimised::run_optimised;
use crate::{reference, repo};

#[derive(clap::Args)]
pub struct Options {
    /// Key counts to measure
    #[arg(long, value_delimiter = ',', default_values_t = [100_000, 1_000_000, 10_000_000])]
    keys: Vec<u64>,
    /// Watcher and lease counts to measure
    #[arg(long, value_delimiter = ',', default_values_t = [10, 1_000, 100_000])]
    crowds: Vec<u64>,
    /// Measure only Quorate
    #[arg(long)]
    skip_etcd: bool,
    /// Use this server binary instead of building Quorate's
    #[arg(long)]
    server: Option<PathBuf>,
    /// This process is already the release build
    #[arg(long, hide = true)]
    built: bool,
}

/// Measures with an optimised build and prints one table for each kind of growth.
pub fn run(options: &Options) -> Result<()> {
    if !options.built {
        let needs_server = options.server.is_none();
        return run_optimised(if needs_server { &["quorate-server"] } else { &[] });
    }
    let ours = options.server.clone();
    let mut subjects = vec![(
        "Quorate",
        ours.unwrap_or_else(|| repo::target_dir().join("release/quorate-server")),
    )];
    if !options.skip_etcd {
        let dir = reference::ensure(reference::Version::V3_7_4, false)?;
        subjects.push(("etcd 3.7.4", dir.join("etcd")));
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let print_table =
        |what: &str, sizes: &[u64], measure: &dyn Fn(&PathBuf, u64) -> Result<Measurements>| {
            let mut columns = Vec::new();
            for &size in sizes {
                for (server, program) in &subjects {
                    eprintln!("bench: {server} with {size} {what}");
                    columns.push(Column { server, size, measurements: measure(program, size)? });
                }
            }
            if !columns.is_empty() {
                println!("{}", table(what, &columns));
            }
            anyhow::Ok(())
        };
    print_table("keys", &options.keys, &|program, size| {
        runtime.block_on(keys::measure(program, size))
    })?;
    for resource in [Resource::Watchers, Resource::Leases] {
        print_table(resource.name(), &options.crowds, &|program, size| {
            runtime.block_on(watchers_and_leases::measure(program, resource, size))
        })?;
    }
    Ok(())
}
