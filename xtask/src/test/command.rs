//! Runs the test steps in order and prints a summary with timings. Later steps still run after a failure.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::{network, prerequisites, suites};
use crate::{check, clients, fuzz, hosts, reference, repo, stores};

/// How long each fuzzer runs. Inputs that longer runs have found are in the committed corpus.
const FUZZ_SECONDS: u32 = 8;
/// The target duration on CI's two cores, including a cold build. Exceeding it prints a warning.
const TARGET_DURATION: Duration = Duration::from_secs(40 * 60);

#[derive(clap::Args)]
pub struct Options {
    /// Skip formatting, clippy and the house rules
    #[arg(long)]
    skip_check: bool,
    /// Run only unit tests, which need no clusters and no etcd
    #[arg(long)]
    unit: bool,
    /// Run every round and etcd release, where CI runs only a sample
    #[arg(long)]
    full: bool,
    /// Run only tests whose name contains this text
    filter: Option<String>,
}

struct Summary {
    start: Instant,
    lines: Vec<String>,
    failures: Vec<(&'static str, anyhow::Error)>,
}

impl Summary {
    fn step(&mut self, name: &'static str, work: impl FnOnce() -> Result<()>) {
        println!("\ntest: == {name}");
        let start = Instant::now();
        let outcome = work();
        let word = if outcome.is_ok() { "ok" } else { "FAILED" };
        if let Err(error) = outcome {
            self.failures.push((name, error));
        }
        self.lines.push(format!("{:>7.1} s  {name}: {word}", start.elapsed().as_secs_f64()));
    }
}

pub fn run(options: &Options) -> Result<()> {
    let mut summary = Summary { start: Instant::now(), lines: Vec::new(), failures: Vec::new() };
    if !options.unit {
        summary.step("system packages", prerequisites::install_missing);
        summary.step("reference etcd", || reference::run(&reference::Options::default()));
        let clients = || clients::run(&clients::Options::default());
        summary.step("third-party clients", clients);
        summary.step("S3 server", || stores::run(&stores::Options::default()));
        summary.step("test hosts", || hosts::run(&hosts::Options::default()));
    }
    summary.step("build", repo::build_all);
    if !options.skip_check {
        summary.step("check", || check::run(&check::Options::default()));
    }
    let filter = options.filter.as_deref();
    if let Some(filter) = filter {
        summary.step("filter", || check_filter(filter, options));
    }
    summary.step("unit tests", || unit_tests(filter));
    if !options.unit {
        summary.step("integration tests", || suites::run(filter, options.full));
        if filter.is_none() {
            let short = fuzz::Options { seconds: FUZZ_SECONDS, target: None, corpus: None };
            summary.step("fuzzers", || fuzz::run(&short));
        }
    }
    print_summary(&summary)
}

/// Fails if the filter selects nothing, so that a mistyped name does not look like a test that passed.
fn check_filter(filter: &str, options: &Options) -> Result<()> {
    let count = |targets: &[&str], selection: &[&str]| -> Result<usize> {
        let mut cargo = repo::cargo();
        cargo.args(["test", "--workspace", "--locked", "--quiet"]).args(targets);
        cargo.args(["--", "--list", "--format=terse", filter]).args(selection);
        Ok(repo::output(&mut cargo)?.lines().filter(|line| line.ends_with(": test")).count())
    };
    let targets: &[&str] = if options.unit { &["--lib", "--bins"] } else { &["--tests"] };
    let matches = count(targets, &[])?;
    if matches == 0 {
        bail!("no test name contains `{filter}`");
    }
    if !options.full && count(targets, &["--ignored"])? == matches {
        bail!("`{filter}` matches only tests that need --full");
    }
    Ok(())
}

fn unit_tests(filter: Option<&str>) -> Result<()> {
    // In-process clusters mostly wait for elections, so use more threads than CPUs.
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let mut cargo = network::cargo_inside();
    cargo
        .args(["test", "--workspace", "--locked", "--no-fail-fast", "--lib", "--bins"])
        .args(filter)
        .args(["--", &format!("--test-threads={}", 3 * processors)]);
    repo::run(&mut cargo)
}

fn print_summary(summary: &Summary) -> Result<()> {
    let all = summary.start.elapsed();
    // Print failures last, so that they appear at the end of a long log.
    for (name, error) in &summary.failures {
        println!("\ntest: == {name} failed\n{error:#}");
    }
    println!("\ntest: == times");
    for line in &summary.lines {
        println!("{line}");
    }
    println!("{:>7.1} s  total", all.as_secs_f64());
    if all > TARGET_DURATION {
        println!("test: exceeded the target of {} minutes", TARGET_DURATION.as_secs() / 60);
    }
    if !summary.failures.is_empty() {
        let names: Vec<_> = summary.failures.iter().map(|(name, _)| *name).collect();
        bail!("failed: {}", names.join(", "));
    }
    Ok(())
}
