//! Lists and runs the tests of the cached Go binaries.
//!
//! Each test gets a separate process, because some panic, and a separate network namespace, because all use ports 20000 and up.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::{build, robustness};
use crate::repo;
use crate::test::network;

/// etcd's slowest test takes a minute, and its checker gives up on a history after five. One that takes this long has hung.
const TEST_TIME_MAX: &str = "400s";

/// Displayed as its directory in etcd's module.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Suite {
    Common,
    E2e,
    Robustness,
}

impl Suite {
    fn program(self) -> Result<PathBuf> {
        let program = build::cached().join(format!("{self}.test"));
        program.canonicalize().with_context(|| program.display().to_string())
    }

    /// The tests that match `pattern`, always in the same order.
    pub fn tests(self, pattern: &str) -> Result<Vec<Test>> {
        let test = |name: &str| Test { suite: self, name: name.to_owned() };
        if self == Suite::Robustness {
            let names = robustness::SCENARIOS.into_iter();
            return Ok(names.filter(|name| name.contains(pattern)).map(test).collect());
        }
        let names = repo::output(Command::new(self.program()?).args(["-test.list", pattern]))?;
        Ok(names.lines().filter(|name| name.starts_with("Test")).map(test).collect())
    }
}

pub struct Test {
    pub suite: Suite,
    pub name: String,
}

/// The files of one invocation, which shares none with other invocations.
pub struct Runner {
    /// Holds `bin/` with the links, and `worker-N/` with each worker's copy of the tests' source.
    work: TempDir,
    pub logs: PathBuf,
}

impl Runner {
    /// `programs` are the binaries to use as etcd, etcdctl and etcdutl.
    pub fn new(programs: &[PathBuf; 3], workers: usize) -> Result<Runner> {
        let work = tempfile::tempdir()?;
        let links = work.path().join("bin");
        fs::create_dir(&links)?;
        for (program, name) in programs.iter().zip(["etcd", "etcdctl", "etcdutl"]) {
            let program = program.canonicalize().with_context(|| program.display().to_string())?;
            symlink(program, links.join(name))?;
        }
        // Tests read certificates relative to their directory, and also write there.
        for worker in 0..workers {
            build::copy_dir(&build::cached().join("source"), &worker_dir(work.path(), worker))?;
        }
        let home = repo::target_dir().join("etcd-suites/logs");
        fs::create_dir_all(&home).with_context(|| home.display().to_string())?;
        let time = jiff::Zoned::now().strftime("%Y%m%d-%H%M%S-").to_string();
        let logs = tempfile::Builder::new().prefix(&time).tempdir_in(home.canonicalize()?)?.keep();
        Ok(Runner { work, logs })
    }

    /// Runs a test in a worker's directory, and returns its output. Each attempt has a separate log.
    pub fn run(&self, test: &Test, worker: usize, attempt: usize) -> Result<String> {
        let (suite, program) = (test.suite.to_string(), test.suite.program()?);
        let log = self.logs.join(format!("{suite}-{}-{attempt}.log", test.name.replace('/', "-")));
        let shown = || log.display().to_string();
        let file = fs::File::create(&log).with_context(shown)?;
        // Go matches each level of a subtest's name separately.
        let pattern = format!("^{}$", test.name.replace('/', "$/^"));
        network::isolated(&program)
            .current_dir(worker_dir(self.work.path(), worker).join(suite))
            .args(["-test.v", "-test.timeout", TEST_TIME_MAX, "-test.run", pattern.as_str()])
            .arg("-bin-dir")
            .arg(self.work.path().join("bin"))
            // The robustness checker saves a failed round's history and data here.
            .env("RESULTS_DIR", &self.logs)
            .stdin(Stdio::null())
            .stdout(file.try_clone().with_context(shown)?)
            .stderr(file)
            .status()
            .with_context(|| program.display().to_string())?;
        let printed = fs::read(&log).with_context(shown)?;
        Ok(String::from_utf8_lossy(&printed).into_owned())
    }
}

fn worker_dir(work: &Path, worker: usize) -> PathBuf {
    work.join(format!("worker-{worker}"))
}
