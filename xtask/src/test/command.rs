//! Runs the steps in order, fastest feedback first. Later steps still run after a failure.

use std::time::Duration;

use anyhow::Result;

use super::binary::Binary;
use super::job::{self, Job};
use super::rotation;
use super::runner::Runner;
use crate::check;

#[derive(clap::Args)]
pub struct Options {
    /// Skip formatting, clippy and the house rules
    #[arg(long)]
    skip_check: bool,
    /// Run only unit tests, which need no clusters and no etcd
    #[arg(long)]
    unit: bool,
    /// Also run the long tests, and all rounds of the others. Without filters, skip what has passed on this source tree
    #[arg(long)]
    full: bool,
    /// Run a part of --full for about this long: tests for the changed directories, then those whose turn it is
    #[arg(long, value_name = "MINUTES", conflicts_with_all = ["full", "unit", "filters"])]
    rotation: Option<u32>,
    /// The commit from which --rotation looks for changes
    #[arg(long, value_name = "COMMIT", default_value = "HEAD", requires = "rotation")]
    since: String,
    /// Run only tests whose suite or name contains any of these texts
    filters: Vec<String>,
}

pub fn run(options: &Options) -> Result<()> {
    let is_thorough = options.full || options.rotation.is_some();
    let mut runner = Runner::new(is_thorough);
    println!("test: == build");
    let binaries = runner.report.step("build", || {
        let mut binaries = Binary::build_all()?;
        binaries.retain(|binary| binary.is_unit || !options.unit);
        Ok(binaries)
    });
    if let Some(binaries) = &binaries {
        job::check_filters(binaries, &options.filters, options.full)?;
    }
    if !options.skip_check {
        println!("test: == check");
        let mut skipped = Vec::new();
        runner.report.step("check", || check::all(&mut skipped));
        skipped.into_iter().for_each(|reason| runner.report.skip_in_step("check", reason));
    }
    let Some(binaries) = binaries else { return runner.finish() };

    println!("test: == tests");
    let jobs = Job::all(&binaries, &options.filters);
    let mut jobs = Vec::from_iter(&jobs);
    if !is_thorough {
        for job in jobs.extract_if(.., |job| job.is_long) {
            runner.report.skip(job, "long tests, which --full runs");
        }
    } else if options.filters.is_empty() {
        leave_out_passed(&mut runner, &mut jobs, options.full);
    }
    if let Some(minutes) = options.rotation {
        let time = Duration::from_secs(60) * minutes;
        if let Err(error) = rotation::run(&mut runner, &jobs, time, &options.since) {
            runner.report.step::<()>("rotation", || Err(error));
        }
    } else {
        // The others' prerequisites take minutes to install on a new host, so the unit tests report first.
        let (unit, others) = jobs.into_iter().partition(|job| job.binary.is_unit);
        runner.run_all(unit);
        runner.run_all(others);
    }
    runner.finish()
}

/// Removes the jobs that have passed on this source tree. With `are_counted`, the summary includes their results.
fn leave_out_passed(runner: &mut Runner, jobs: &mut Vec<&Job<'_>>, are_counted: bool) {
    let mut n_tests = 0;
    jobs.retain(|job| {
        let passed = runner.record.as_ref().and_then(|record| record.passed(&job.id));
        let Some(entry) = passed.cloned() else { return true };
        n_tests += entry.tally.passed;
        if are_counted {
            runner.report.count(job, entry.tally, entry.time);
            runner.note_if_flaky(job);
        }
        false
    });
    if n_tests > 0 {
        let note =
            format!("{n_tests} tests passed earlier on this source tree, and did not run again");
        println!("test: {note}");
        runner.report.notes.push(note);
    }
}
