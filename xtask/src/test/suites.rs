//! Runs the tests. Each integration test gets its own process, network namespace and PID namespace, so ports never collide
//! and no child outlives its test. The unit tests of a crate share one process.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use testbed::FULL_TESTS;

use super::binary::Binary;
use super::needs::{self, Need};
use super::outcome::{Failure, Outcome, Tally, logs};
use super::provision::Unmet;
use super::selection::{Decision, Selection};
use super::{network, retry};
use crate::repo;

/// This many tests always run in parallel. Additional tests would compete for CPU, unless the running ones are waiting
/// for elections or timers.
const PARALLEL_MIN: usize = 4;
/// Up to this many run while the CPUs are idle for more than `IDLE_THRESHOLD` of the time.
const PARALLEL_MAX: usize = 8;
const IDLE_THRESHOLD: f64 = 0.3;
const CPU_SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// This suite's tests run alone: their Kubernetes node has a high CPU weight, and would starve other tests.
const EXCLUSIVE_SUITE: &str = "cluster_in_pods";

/// The results of all tests so far.
#[derive(Default)]
pub struct Results {
    pub tally: Tally,
    /// Lines for the summary: the sampled tests and the retried ones.
    pub notes: Vec<String>,
    pub unmet: Unmet,
    /// How many selected tests could not run on this host, by reason.
    pub skips: BTreeMap<String, usize>,
    failures: Vec<String>,
}

impl Results {
    fn add(&mut self, id: &str, outcome: Outcome) {
        self.tally += outcome.tally;
        for reason in outcome.skips.into_values() {
            *self.skips.entry(reason).or_default() += 1;
        }
        self.failures.extend(outcome.failure.map(|failure| format!("{id}:\n{}", failure.excerpt)));
    }

    /// Counts the test as skipped if one of its needs is unmet, and returns whether it did.
    fn skip_if_unmet(&mut self, binary: &Binary, test: &str) -> bool {
        let Some(reason) = self.unmet.reason(&binary.needs(test)) else { return false };
        print_skipped(binary, test, reason);
        *self.skips.entry(reason.to_owned()).or_default() += 1;
        self.tally.skipped += 1;
        true
    }

    /// Ends a step, which fails if any of its tests did.
    fn finish_step(&mut self) -> Result<()> {
        println!("test: logs are in {}", logs().display());
        let failures = std::mem::take(&mut self.failures);
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    }
}

fn print_skipped(binary: &Binary, test: &str, reason: &str) {
    println!("{:9}  {} {test}: skipped ({reason})", "", binary.name);
}

/// Runs the selected unit tests, one crate at a time.
pub fn run_unit(
    binaries: &[Binary],
    selection: &Selection<'_>,
    results: &mut Results,
) -> Result<()> {
    // In-process clusters mostly wait for elections, so use more threads than CPUs.
    let n_threads = 3 * thread::available_parallelism().map_or(1, usize::from);
    for binary in binaries.iter().filter(|binary| binary.is_unit) {
        let selected = binary.tests.iter().filter(|test| selection.matches(test));
        let (skipped, tests): (Vec<_>, Vec<_>) =
            selected.partition(|test| results.skip_if_unmet(binary, &test.name));
        if tests.is_empty() {
            continue;
        }
        let mut command = binary.command(network::without_network);
        command.args(selection.filters).arg(format!("--test-threads={n_threads}"));
        command.args(skipped.iter().flat_map(|test| ["--skip", &test.name]));
        let start = Instant::now();
        let outcome = Outcome::of(&mut command, &binary.name, tests.len());
        println!("{:>7.1} s  {}: {}", start.elapsed().as_secs_f64(), binary.name, outcome.tally);
        let ignored = tests.iter().filter_map(|test| Some((&test.name, test.ignored.as_ref()?)));
        for (test, reason) in ignored.chain(&outcome.skips) {
            print_skipped(binary, test, reason);
        }
        results.add(&binary.name, outcome);
    }
    results.finish_step()
}

/// An integration test that will run.
pub struct Test<'a> {
    suite: &'a Binary,
    name: &'a str,
    is_full: bool,
}

impl Test<'_> {
    fn id(&self) -> String {
        format!("{} {}", self.suite.name, self.name)
    }

    fn run(&self) -> Outcome {
        let mut command = self.suite.command(network::isolated);
        command.args(["--exact", self.name, "--nocapture"]);
        if self.is_full {
            command.env(FULL_TESTS, "1").arg("--include-ignored");
        }
        let start = Instant::now();
        let outcome = Outcome::of(&mut command, &self.id(), 1);
        let verdict = match outcome.tally {
            Tally { failed: 1.., .. } => "FAILED".to_owned(),
            Tally { passed: 1.., .. } => "ok".to_owned(),
            _ => format!(
                "skipped ({})",
                outcome.skips.values().next().map_or("not found", |why| why)
            ),
        };
        println!("{:>7.1} s  {}: {verdict}", start.elapsed().as_secs_f64(), self.id());
        outcome
    }

    /// Runs the test again, alone, for as long as [`retry`] allows it.
    fn retry(&self, mut outcome: Outcome, notes: &mut Vec<String>) -> Outcome {
        for _ in 0..retry::RETRIES_MAX {
            let Some(Failure { output, excerpt }) = &outcome.failure else { break };
            let Some(reason) = retry::reason(&self.suite.name, output) else { break };
            println!("test: retrying {} after this failure:\n{excerpt}", self.id());
            notes.push(format!("RETRIED {}: {reason}", self.id()));
            outcome = self.run();
        }
        outcome
    }
}

/// Returns the integration tests to run, and counts the ignored ones as skipped.
pub fn select_integration<'a>(
    binaries: &'a [Binary],
    selection: &Selection<'_>,
    results: &mut Results,
) -> Vec<Test<'a>> {
    let suites = binaries.iter().filter(|binary| !binary.is_unit);
    let (suites, listed): (Vec<_>, Vec<_>) =
        suites.flat_map(|suite| suite.tests.iter().map(move |test| (suite, test))).unzip();
    let mut tests = Vec::new();
    for (index, decision) in selection.decide(&listed).into_iter().enumerate() {
        let (suite, name) = (suites[index], listed[index].name.as_str());
        match decision {
            None => {}
            Some(Decision::Run) => tests.push(Test { suite, name, is_full: selection.is_full }),
            Some(Decision::Sample) => {
                results.notes.push(format!("sampled from --full: {} {name}", suite.name));
                tests.push(Test { suite, name, is_full: true });
            }
            Some(Decision::Skip(reason)) => {
                print_skipped(suite, name, reason);
                results.tally.skipped += 1;
            }
        }
    }
    tests
}

/// Everything that these tests need, in the order of installation.
pub fn needs(tests: &[Test<'_>]) -> Vec<Need> {
    needs::resolve(tests.iter().flat_map(|test| test.suite.needs(test.name)))
}

pub fn run_integration(mut tests: Vec<Test<'_>>, results: &mut Results) -> Result<()> {
    tests.retain(|test| !results.skip_if_unmet(test.suite, test.name));
    let (alone, mut tests): (Vec<_>, Vec<_>) =
        tests.into_iter().partition(|test| test.suite.name == EXCLUSIVE_SUITE);
    let mut outcomes = Vec::from_iter(alone.iter().map(|test| (test, test.run())));
    outcomes.extend(run_in_parallel(&mut tests));
    for (test, outcome) in outcomes {
        let outcome = test.retry(outcome, &mut results.notes);
        results.add(&test.id(), outcome);
    }
    results.finish_step()
}

/// Starts the slowest tests first.
fn run_in_parallel<'a, 'b>(tests: &'a mut [Test<'b>]) -> Vec<(&'a Test<'b>, Outcome)> {
    let times = LastDurations::read();
    tests.sort_by_key(|test| std::cmp::Reverse(times.of(&test.id())));
    let (tests, admission) = (&*tests, Admission::default());
    let (next, finished) = (AtomicUsize::new(0), Mutex::new((Vec::new(), times)));
    thread::scope(|scope| {
        for _ in 0..PARALLEL_MAX {
            scope.spawn(|| {
                while let Some(test) = tests.get(next.fetch_add(1, Ordering::Relaxed)) {
                    admission.enter();
                    let start = Instant::now();
                    let outcome = test.run();
                    admission.leave();
                    let (outcomes, times) = &mut *finished.lock();
                    times.record(&test.id(), start.elapsed());
                    outcomes.push((test, outcome));
                }
            });
        }
    });
    let (outcomes, times) = finished.into_inner();
    times.write();
    outcomes
}

/// Limits how many tests run in parallel.
#[derive(Default)]
struct Admission {
    running: AtomicUsize,
    turn: Mutex<()>,
}

impl Admission {
    /// Blocks until another test may start. Callers are admitted one at a time, so that each one's CPU sample includes
    /// the load of the test that started before it.
    fn enter(&self) {
        let _turn = self.turn.lock();
        let (mut sampled_at, mut before) = (Instant::now(), cpu_times());
        while self.running.load(Ordering::Relaxed) >= PARALLEL_MIN {
            thread::sleep(Duration::from_millis(50));
            if sampled_at.elapsed() < CPU_SAMPLE_INTERVAL {
                continue;
            }
            let now = cpu_times();
            if before.zip(now).is_some_and(|(from, to)| idle_share(from, to) > IDLE_THRESHOLD) {
                break;
            }
            (sampled_at, before) = (Instant::now(), now);
        }
        self.running.fetch_add(1, Ordering::Relaxed);
    }

    fn leave(&self) {
        self.running.fetch_sub(1, Ordering::Relaxed);
    }
}

fn idle_share((idle_before, total_before): (f64, f64), (idle, total): (f64, f64)) -> f64 {
    (idle - idle_before) / (total - total_before).max(1.0)
}

/// Idle (including iowait) and total CPU time since boot.
fn cpu_times() -> Option<(f64, f64)> {
    let text = fs::read_to_string("/proc/stat").ok()?;
    let times: Vec<f64> =
        text.lines().next()?.split_whitespace().skip(1).take(8).flat_map(str::parse).collect();
    Some((times.get(3)? + times.get(4)?, times.iter().sum()))
}

/// The last duration of each test in ms. Starting the slowest first avoids waiting for a single test at the end.
struct LastDurations(BTreeMap<String, u64>);

impl LastDurations {
    fn path() -> PathBuf {
        repo::cache_dir().join("test-times.json")
    }

    fn read() -> Self {
        let text = fs::read_to_string(Self::path()).unwrap_or_default();
        Self(serde_json::from_str(&text).unwrap_or_default())
    }

    /// Assumes that an unknown test is slow.
    fn of(&self, id: &str) -> u64 {
        self.0.get(id).copied().unwrap_or(u64::MAX)
    }

    fn record(&mut self, id: &str, time: Duration) {
        self.0.insert(id.to_owned(), time.as_millis() as u64);
    }

    fn write(&self) {
        // Errors are ignored: the file only affects the order of the next run.
        if let Ok(text) = serde_json::to_string(&self.0) {
            let _ = fs::create_dir_all(repo::cache_dir());
            let _ = fs::write(Self::path(), text);
        }
    }
}
