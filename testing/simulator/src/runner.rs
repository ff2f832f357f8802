//! Runs each seed in a separate process, one at a time on each CPU.
//!
//! A simulated crash abandons the member's threads and tasks without running a destructor, as `kill -9` does. They are
//! reclaimed only when the process exits.

use std::ops::Range;
use std::process::{Command, ExitCode};
use std::time::Instant;

use anyhow::{Context, Result, anyhow};
use clap::ValueEnum;
use parking_lot::Mutex;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::scenario::Named;

struct Batch {
    seeds: Range<u64>,
    trace: bool,
    keep_going: bool,
    passed: u64,
    failed: Vec<u64>,
}

pub fn run(
    seeds: Range<u64>,
    scenario: Option<Named>,
    trace: bool,
    keep_going: bool,
) -> Result<ExitCode> {
    let (start, first) = (Instant::now(), seeds.start);
    let batch = Mutex::new(Batch { seeds, trace, keep_going, passed: 0, failed: Vec::new() });
    let allowed = sched_getaffinity(None).context("cannot list the CPUs")?;
    std::thread::scope(|scope| {
        let cpus = (0..CpuSet::MAX_CPU).filter(|cpu| allowed.is_set(*cpu));
        let batch = &batch;
        let workers: Vec<_> =
            cpus.map(|cpu| scope.spawn(move || work(cpu, scenario, batch))).collect();
        workers.into_iter().try_for_each(|worker| worker.join().map_err(|_| anyhow!("panicked"))?)
    })?;
    let Batch { passed, mut failed, .. } = batch.into_inner();
    let seconds = start.elapsed().as_secs_f64();
    println!("simulate: {passed} seeds passed, starting at {first} ({seconds:.0} s)");
    failed.sort_unstable();
    let Some(seed) = failed.first() else { return Ok(ExitCode::SUCCESS) };
    println!("simulate: failed seeds: {failed:?}");
    let command = match scenario_flag(scenario) {
        Some(flag) => format!("{} {flag}", std::env::current_exe()?.display()),
        None => "cargo xtask simulate".to_owned(),
    };
    println!("simulate: for the full trace, run: {command} --seed {seed} --trace");
    Ok(ExitCode::FAILURE)
}

fn scenario_flag(scenario: Option<Named>) -> Option<String> {
    Some(format!("--scenario={}", scenario?.to_possible_value()?.get_name()))
}

fn work(cpu: usize, scenario: Option<Named>, batch: &Mutex<Batch>) -> Result<()> {
    // A run's threads take turns, which is several times faster on one CPU. The child inherits the affinity.
    let mut only = CpuSet::new();
    only.set(cpu);
    sched_setaffinity(None, &only).context("cannot pin a worker to its CPU")?;
    let binary = std::env::current_exe()?;
    loop {
        let (seed, trace) = {
            let mut batch = batch.lock();
            let continues = batch.keep_going || batch.failed.is_empty();
            let Some(seed) = batch.seeds.next().filter(|_| continues) else { return Ok(()) };
            (seed, batch.trace)
        };
        let mut child = Command::new(&binary);
        child.args(["--child", "--seed", &seed.to_string()]).args(trace.then_some("--trace"));
        child.args(scenario_flag(scenario));
        let output = child.output().context("cannot start a run")?;
        let mut batch = batch.lock();
        if trace || !output.status.success() {
            print!("{}", String::from_utf8_lossy(&output.stdout));
            print!("{}", String::from_utf8_lossy(&output.stderr));
        }
        match output.status.success() {
            true => batch.passed += 1,
            false => batch.failed.push(seed),
        }
    }
}
