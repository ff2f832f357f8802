//! Runs the test steps in order and prints a summary with timings. Later steps still run after a failure.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::binary::Binary;
use super::needs;
use super::selection::Selection;
use super::suites::{self, Results};
use crate::{check, fuzz, repo};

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
    /// Run only tests whose name contains any of these texts
    filters: Vec<String>,
}

struct Summary {
    start: Instant,
    lines: Vec<String>,
    failures: Vec<(&'static str, anyhow::Error)>,
    results: Results,
}

impl Summary {
    fn step(&mut self, name: &'static str, work: impl FnOnce() -> Result<()>) {
        self.test_step(name, |_| work());
    }

    fn test_step(&mut self, name: &'static str, work: impl FnOnce(&mut Results) -> Result<()>) {
        println!("\ntest: == {name}");
        let (start, n_failed) = (Instant::now(), self.results.tally.failed);
        let outcome = work(&mut self.results);
        let verdict = if outcome.is_ok() { "ok" } else { "FAILED" };
        if let Err(error) = outcome {
            self.failures.push((name, error));
            // A failed step counts even without a failed test, so that a failed run never ends with "0 failed".
            self.results.tally.failed = self.results.tally.failed.max(n_failed + 1);
        }
        self.lines.push(format!("{:>7.1} s  {name}: {verdict}", start.elapsed().as_secs_f64()));
    }
}

pub fn run(options: &Options) -> Result<()> {
    let (start, results) = (Instant::now(), Results::default());
    let mut summary = Summary { start, lines: Vec::new(), failures: Vec::new(), results };
    summary.test_step("system packages", |results| results.unmet.provide(needs::BASIC));
    let mut binaries = Vec::new();
    summary.step("build", || {
        repo::build_all()?;
        binaries = Binary::all()?;
        binaries.retain(|binary| binary.is_unit || !options.unit);
        Ok(())
    });
    if !options.skip_check {
        summary.step("check", || check::run(&check::Options::default()));
    }
    let commit = head_commit();
    let selection = Selection { filters: &options.filters, is_full: options.full, commit: &commit };
    if !options.filters.is_empty() {
        let tests: Vec<_> = binaries.iter().flat_map(|binary| &binary.tests).collect();
        summary.step("filters", || selection.check_filters(&tests));
    }
    if binaries.is_empty() {
        return print_summary(&summary);
    }
    summary.test_step("unit tests", |results| suites::run_unit(&binaries, &selection, results));
    if !options.unit {
        let tests = suites::select_integration(&binaries, &selection, &mut summary.results);
        // Prerequisites take half an hour to install on a new host, so the checks and unit tests report first.
        summary.test_step("prerequisites", |results| results.unmet.provide(&suites::needs(&tests)));
        summary.test_step("integration tests", |results| suites::run_integration(tests, results));
        if options.filters.is_empty() {
            run_fuzzers(&mut summary);
        }
    }
    print_summary(&summary)
}

fn run_fuzzers(summary: &mut Summary) {
    if let Some(reason) = summary.results.unmet.reason(&[needs::CPP]) {
        summary.results.notes.push(format!("SKIPPED the fuzzers: {reason}"));
        return;
    }
    let short = fuzz::Options { seconds: FUZZ_SECONDS, target: None, corpus: None };
    summary.step("fuzzers", || fuzz::run(&short));
}

/// Empty outside a git checkout.
fn head_commit() -> String {
    let mut git = Command::new("git");
    repo::output(git.args(["rev-parse", "HEAD"]).current_dir(repo::root())).unwrap_or_default()
}

fn print_summary(summary: &Summary) -> Result<()> {
    let total = summary.start.elapsed();
    // Print failures last, so that they appear at the end of a long log.
    for (name, error) in &summary.failures {
        println!("\ntest: == {name} failed\n{error:#}");
    }
    println!("\ntest: == times");
    for line in &summary.lines {
        println!("{line}");
    }
    println!("{:>7.1} s  total", total.as_secs_f64());
    if total > TARGET_DURATION {
        println!("test: exceeded the target of {} minutes", TARGET_DURATION.as_secs() / 60);
    }
    summary.results.notes.iter().for_each(|note| println!("test: {note}"));
    for (reason, count) in &summary.results.skips {
        println!("test: SKIPPED {count}: {reason}");
    }
    let tally = summary.results.tally;
    if !summary.failures.is_empty() {
        let names: Vec<_> = summary.failures.iter().map(|(name, _)| *name).collect();
        bail!("failed: {}\n{tally}", names.join(", "));
    }
    println!("{tally}");
    Ok(())
}
