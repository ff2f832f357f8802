//! `cargo xtask …`: commands for developers. No shipped crate depends on this one.

mod bench;
mod check;
mod clients;
mod etcd_suites;
mod fuzz;
mod hosts;
mod reference;
mod release;
mod released;
mod shard;
mod simulate;
mod soak;
mod stores;
mod test;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use xtask_support::{durability, prerequisites, repo};

const EXAMPLES: &str = "\
Examples:
  cargo xtask demo                       Try Quorate on a temporary local cluster
  cargo xtask build                      Build the programs for installation
  cargo xtask check --house              Check the house rules
  cargo xtask test client/lib            Run the checks and one suite
  cargo xtask test --full                Run all tests, or resume such a run
  cargo xtask simulate --seed 7 --trace  Replay one simulation
  cargo xtask bench --only steady,list   Compare updates and lists with etcd";

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Quorate's developer commands", max_term_width = 100)]
#[command(after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Benchmark the server beside etcd, and the backup agent beside a cron script
    Bench(bench::Options),
    /// Check formatting, clippy and the house rules, without changing files
    Check(check::Options),
    /// Build the test programs that use third-party etcd client libraries
    Clients(clients::Options),
    /// Run etcd's black-box test suites against Quorate's binaries
    EtcdSuites(etcd_suites::Options),
    /// Regenerate docs/flags.md from the server's flag tables
    Flags,
    /// Fuzz the parsers of etcd's files and of HTTP/2
    Fuzz(fuzz::Options),
    /// Install Kubernetes and the Debian system that the test hosts boot from. Needs root and micromamba
    Hosts(hosts::Options),
    /// Install etcd 3.7.4, 3.6.18, 3.5.37, 3.5.1, 3.4.23 and 3.3.11 under target/reference
    Reference(reference::Options),
    /// Build the tarballs, packages, images and chart of a release. Publishes nothing
    Release(release::Options),
    /// Run a cluster through seeded faults on a simulated clock, network and disk
    Simulate(simulate::Options),
    /// Crash the members of a cluster repeatedly under write load
    Soak(soak::Options),
    /// Build the strict S3 server that the backup agent's tests use
    Stores(stores::Options),
    /// Run the checks and the quick tests, or all tests with --full
    Test(test::Options),
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Bench(options) => bench::run(&options),
        Command::Check(options) => check::run(&options),
        Command::Clients(options) => clients::run(&options),
        Command::EtcdSuites(options) => etcd_suites::run(&options),
        Command::Flags => check::write_flag_page(),
        Command::Fuzz(options) => fuzz::run(&options),
        Command::Hosts(options) => hosts::run(&options),
        Command::Reference(options) => reference::run(&options),
        Command::Release(options) => release::run(&options),
        Command::Simulate(options) => simulate::run(&options),
        Command::Soak(options) => soak::run(&options),
        Command::Stores(options) => stores::run(&options),
        Command::Test(options) => test::run(&options),
    };
    repo::exit_code(outcome)
}
