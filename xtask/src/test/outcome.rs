//! Runs a test process, and counts the tests that passed, failed or did not run.

use std::ops::AddAssign;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use testbed::Notes;

use crate::repo;

/// The timeout of one process. Split a test that takes more than half of it.
const TIME_MAX: Duration = Duration::from_secs(25 * 60);
/// How many lines of output are printed for each failed test.
const LINES_SHOWN: usize = 60;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub passed: usize,
    pub failed: usize,
    pub skipped: usize,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)
    }
}

/// The result of one test process.
#[derive(Default)]
pub struct Outcome {
    pub tally: Tally,
    pub time: Duration,
    pub notes: Notes,
    pub failure: Option<Failure>,
}

pub struct Failure {
    pub output: String,
    /// The part of the output that explains the failure, and how the process ended.
    pub excerpt: String,
}

fn logs() -> PathBuf {
    repo::target_dir().join("test-logs")
}

/// The file with the output of the job that has this ID.
pub fn log(id: &str) -> PathBuf {
    logs().join(format!("{}.log", id.replace([' ', ':', '/'], "-")))
}

impl Outcome {
    /// Runs a command that selects `n_tests` tests, and keeps its output in a log named after `id`.
    pub fn of(command: &mut Command, id: &str, n_tests: usize) -> Self {
        let log = log(id);
        let (notes, start) = (log.with_extension("notes"), Instant::now());
        let error = match run_with_timeout(command, &log, &notes) {
            Ok(status) => (!status.success()).then(|| status.to_string()),
            Err(error) => Some(format!("{error:#}")),
        };
        let output = fs::read(&log).unwrap_or_default();
        Self {
            time: start.elapsed(),
            notes: Notes::parse(&fs::read_to_string(notes).unwrap_or_default()),
            ..Self::parse(&String::from_utf8_lossy(&output), error, n_tests)
        }
    }

    /// Derives the tally from the harness's output. `error` says why the process failed, and counts
    /// as at least one failed test. Selected tests that neither passed nor failed count as skipped.
    fn parse(output: &str, error: Option<String>, n_tests: usize) -> Self {
        let counts = output.rsplit_once("test result: ").and_then(|(_, result)| counts(result));
        // Status 0 is not enough: a test may have exited the process before the summary.
        let error = error.or_else(|| counts.is_none().then(|| "exited without a result".into()));
        let (passed, failed) = counts.unwrap_or_default();
        let failed = failed.max(usize::from(error.is_some()));
        let failure = error.map(|error| Failure {
            output: output.to_owned(),
            excerpt: format!("{}\n{error}", excerpt(output, LINES_SHOWN * failed)),
        });
        let passed = passed.min(n_tests.saturating_sub(failed));
        let skipped = n_tests.saturating_sub(passed + failed);
        Self { tally: Tally { passed, failed, skipped }, failure, ..Self::default() }
    }
}

/// The end of the output without backtraces, or the lines from the last panic if it is earlier. A test may print its servers'
/// logs after it has panicked.
fn excerpt(output: &str, n_lines: usize) -> String {
    let mut in_backtrace = false;
    let lines = Vec::from_iter(output.lines().filter(|line| {
        // anyhow capitalises this heading, and the panic handler does not.
        let is_start = line.eq_ignore_ascii_case("stack backtrace:");
        in_backtrace = is_start || in_backtrace && line.starts_with(' ');
        !in_backtrace
    }));
    let tail = lines.len().saturating_sub(n_lines);
    let panic = lines.iter().rposition(|line| line.contains(" panicked at "));
    let start = panic.map_or(tail, |panic| panic.min(tail));
    lines[start..lines.len().min(start + n_lines)].join("\n")
}

/// The passed and failed tests in the harness's summary: `ok. 3 passed; 0 failed; …`.
fn counts(result: &str) -> Option<(usize, usize)> {
    let count = |word: &str| result.split_once(word)?.0.rsplit(' ').next()?.parse().ok();
    count(" passed;").zip(count(" failed;"))
}

fn run_with_timeout(command: &mut Command, log: &Path, notes: &Path) -> Result<ExitStatus> {
    fs::create_dir_all(logs())?;
    fs::write(notes, "").with_context(|| notes.display().to_string())?;
    command.env(Notes::VARIABLE, notes);
    let file = fs::File::create(log).with_context(|| log.display().to_string())?;
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
    let mut child = command.spawn().context("cannot start the test")?;
    let start = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if start.elapsed() > TIME_MAX {
            child.kill()?;
            child.wait()?;
            bail!("timed out after {} minutes", TIME_MAX.as_secs() / 60);
        }
        thread::sleep(Duration::from_millis(20));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_test_that_ran_to_its_end_has_passed() {
        let result = |passed, failed| format!("test result: ok. {passed} passed; {failed} failed;");
        let cases = [
            (result(1, 0), None, 1, "1 passed, 0 failed, 0 skipped"),
            // The name matched no test.
            (result(0, 0), None, 1, "0 passed, 0 failed, 1 skipped"),
            (result(3, 2), Some("exit status: 101"), 6, "3 passed, 2 failed, 1 skipped"),
            // The process died after the summary, or before it.
            (result(1, 0), Some("signal: 11"), 1, "0 passed, 1 failed, 0 skipped"),
            ("running 5 tests".into(), Some("signal: 6"), 5, "0 passed, 1 failed, 4 skipped"),
            ("running 1 test".into(), None, 1, "0 passed, 1 failed, 0 skipped"),
        ];
        for (output, error, n_tests, expected) in cases {
            let outcome = Outcome::parse(&output, error.map(str::to_owned), n_tests);
            assert_eq!(outcome.tally.to_string(), expected, "{output}");
            assert_eq!(outcome.failure.is_some(), outcome.tally.failed > 0, "{output}");
        }
    }

    #[test]
    fn an_excerpt_has_the_panic_and_no_backtrace() {
        let panic = "thread 'a' (4) panicked at a.rs:1:2:\nno quorum";
        let frames = "   0: main\n             at a.rs:1:2\n".repeat(50);
        let output = format!("start\n{panic}\nstack backtrace:\n{frames}log 1\n  log 2\nlog 3");
        assert_eq!(excerpt(&output, 4), format!("{panic}\nlog 1\n  log 2"));
        assert_eq!(excerpt(&output, 9), format!("start\n{panic}\nlog 1\n  log 2\nlog 3"));
        assert_eq!(excerpt("start\nlog 1\nlog 2", 2), "log 1\nlog 2");
    }

    /// Runs itself in a child process, with and without the variable of `--full`.
    #[test]
    fn a_test_that_runs_a_sample_says_so() {
        const NAME: &str = "test::outcome::tests::a_test_that_runs_a_sample_says_so";
        if std::env::var_os("IS_CHILD").is_some() {
            return testbed::thorough((), ());
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", NAME]).env("IS_CHILD", "1");
        assert!(Outcome::of(child.env_remove(testbed::FULL_TESTS), NAME, 1).notes.is_sample);
        assert!(!Outcome::of(child.env(testbed::FULL_TESTS, "1"), NAME, 1).notes.is_sample);
    }

    /// Runs itself in a child process, which finds no etcd.
    #[test]
    fn a_test_reports_its_pages_and_a_missing_etcd() {
        const NAME: &str = "test::outcome::tests::a_test_reports_its_pages_and_a_missing_etcd";
        let version = testbed::Version::V3_4_23;
        if std::env::var_os("IS_CHILD").is_some() {
            return drop((testbed::docs::path("README.md"), testbed::reference(version, "etcd")));
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", NAME]).env("IS_CHILD", "1");
        let outcome = Outcome::of(child.env("QUORATE_REFERENCE_DIR", "/nonexistent"), NAME, 1);
        let pages = ["README.md".to_owned()].into();
        assert_eq!(outcome.notes, Notes { is_sample: false, pages, missing_etcd: Some(version) });
        assert_eq!(outcome.tally.passed, 0);
    }
}
