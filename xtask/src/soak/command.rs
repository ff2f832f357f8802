//! Starts a cluster, and injects the faults of a seed.

use std::path::PathBuf;

use anyhow::{Context, Result};
use testbed::{Cluster, Plan};

use crate::durability::{Injection, Soak};
use crate::{reference, repo};

#[derive(clap::Args)]
pub struct Options {
    /// Test in-place migration instead: repeatedly kill etcd clusters under load, and start Quorate on their data
    #[arg(long)]
    takeover: bool,
    /// Number of faults to inject
    #[arg(long, default_value_t = 200)]
    rounds: u64,
    /// Number of cluster members
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// Number of concurrent writers
    #[arg(long, default_value_t = 16)]
    writers: usize,
    /// Seed for the faults. The same seed gives the same rounds [default: the PID]
    #[arg(long)]
    seed: Option<u64>,
    /// A flag for the server, for example `--server-flag=--storage-engine=sled`
    #[arg(long = "server-flag")]
    server_flags: Vec<String>,
    /// Use this server binary instead of building Quorate's, for example etcd
    #[arg(long)]
    server: Option<PathBuf>,
    /// Build with the release profile
    #[arg(long)]
    release: bool,
}

pub fn run(options: &Options) -> Result<()> {
    if options.takeover {
        return run_migration(options.rounds);
    }
    let server = match &options.server {
        Some(server) => server.clone(),
        None => build(options.release)?,
    };
    let seed = options.seed.unwrap_or_else(|| u64::from(std::process::id()));
    println!("soak: {} rounds, seed {seed}", options.rounds);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let dir = tempfile::Builder::new().prefix("quorate-soak-").tempdir()?;
    let members = options.members;
    let plan = Plan { program: &server, members, dir: dir.path(), extra: &options.server_flags };
    let soak = Soak::new(Cluster::start(&plan)?, options.writers);
    let injections = (1..=options.rounds).map(|round| Injection::draw(seed, round, members));
    let outcome = runtime.block_on(soak.run(injections));
    if outcome.is_err() {
        println!("soak: data and logs are kept in {}", dir.keep().display());
    }
    outcome.with_context(|| format!("repeat with --seed {seed}"))
}

/// Runs the migration suite's randomised tests.
fn run_migration(rounds: u64) -> Result<()> {
    let mut test = repo::cargo();
    // Selecting the whole workspace reuses the normal test build.
    test.args(["test", "--locked", "--workspace", "--test", "takeover", "--"]);
    test.args([
        "--include-ignored",
        "--nocapture",
        "--test-threads=1",
        "three_of_",
        "a_killed_etcd_",
    ]);
    test.env("TAKEOVER_ROUNDS", rounds.to_string());
    test.env("QUORATE_REFERENCE_DIR", reference::install_dir());
    repo::run(&mut test)
}

fn build(is_release: bool) -> Result<PathBuf> {
    Ok(repo::build_binaries(&["quorate-server"], is_release)?.join("quorate-server"))
}
