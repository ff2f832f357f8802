//! Links the binaries under etcd's names, builds etcd's suites with Go, and runs their tests.
//!
//! Each test gets a separate process, because some panic, and a separate network namespace, because all use ports 20000 and up.
//! A test that fails in parallel with others is retried in isolation, because some are sensitive to timing.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail};
use parking_lot::Mutex;

use super::outcome::{Outcome, Summary, known_failures};
use crate::test::network;
use crate::{reference, repo};

/// The published Go module with etcd's tests.
const MODULE: &str = "go.etcd.io/etcd/tests/v3";
const RELEASE: &str = "v3.7.4";
/// etcd's black-box suites, which are directories of that module.
const SUITES: [&str; 2] = ["common", "e2e"];
/// etcd's slowest test takes a minute, so one that takes this long has hung.
const TEST_TIME_MAX: &str = "400s";

#[derive(clap::Args)]
pub struct Options {
    /// Run only tests whose name matches this regex
    #[arg(long, default_value = ".")]
    run: String,
    /// Run only this suite: common or e2e
    #[arg(long)]
    suite: Option<String>,
    /// Also use quoratectl in place of etcdctl and etcdutl
    #[arg(long)]
    own_tools: bool,
    /// Use this server binary instead of Quorate's
    #[arg(long)]
    server: Option<PathBuf>,
    /// Tests to run in parallel. More than one needs root, for network namespaces
    #[arg(long, default_value_t = 3)]
    jobs: usize,
}

pub fn run(options: &Options) -> Result<()> {
    let home = repo::target_dir().join("etcd-suites");
    let programs = link_programs(options, &home)?;
    let page = repo::root().join("docs/etcd-suites.md");
    let known =
        known_failures(&fs::read_to_string(&page).with_context(|| page.display().to_string())?);
    let selected = |suite: &str| options.suite.as_deref().is_none_or(|only| only == suite);
    let suites: Vec<_> = SUITES.into_iter().filter(|suite| selected(suite)).collect();
    if suites.is_empty() {
        bail!("no such suite. Choose one of {}.", SUITES.join(", "));
    }
    let module = Module::fetch(&home, &suites)?;
    let suites = suites.into_iter().map(|suite| Suite::build(&module, suite, &home));
    let suites = suites.collect::<Result<Vec<_>>>()?;
    let mut tests = Vec::new();
    for suite in &suites {
        tests.extend(suite.tests(&options.run)?.into_iter().map(|name| (suite, name)));
    }
    let n_jobs = if network::is_isolated() { options.jobs.max(1) } else { 1 };
    let dirs = (0..n_jobs).map(|job| module.copy_files(&home, job));
    let dirs = dirs.collect::<Result<Vec<_>>>()?;
    let outcomes = run_all(&tests, &dirs, &programs)?;
    let mut summary = Summary::default();
    for ((suite, test), mut outcome) in tests.iter().zip(outcomes) {
        let known_reason = known.get(test).map(String::as_str);
        if outcome == Outcome::Failed && known_reason.is_none() && dirs.len() > 1 {
            outcome = suite.run(test, &programs, &dirs[0])?;
            println!("retried in isolation: {outcome} {test}");
        }
        summary.add(test, outcome, known_reason);
    }
    println!("{summary}");
    if !summary.unexpected.is_empty() {
        let logs = home.join("logs");
        bail!("{} failed. See {}.", summary.unexpected.join(", "), logs.display());
    }
    Ok(())
}

/// Runs one worker per directory. Returns the outcomes in the order of `tests`.
fn run_all(tests: &[(&Suite, String)], dirs: &[PathBuf], programs: &Path) -> Result<Vec<Outcome>> {
    let (next, outcomes) = (AtomicUsize::new(0), Mutex::new(vec![Outcome::Failed; tests.len()]));
    let work = |dir: &Path| -> Result<()> {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some((suite, test)) = tests.get(index) else { return Ok(()) };
            let start = Instant::now();
            let outcome = suite.run(test, programs, dir)?;
            println!("{outcome} {test} {:.0} s", start.elapsed().as_secs_f64());
            outcomes.lock()[index] = outcome;
        }
    };
    thread::scope(|scope| {
        let workers: Vec<_> = dirs.iter().map(|dir| scope.spawn(|| work(dir))).collect();
        workers
            .into_iter()
            .try_for_each(|worker| worker.join().map_err(|_| anyhow!("a test worker panicked"))?)
    })?;
    Ok(outcomes.into_inner())
}

/// Returns a directory with links to the binaries, under the names that the suites expect.
fn link_programs(options: &Options, home: &Path) -> Result<PathBuf> {
    let built = repo::target_dir().join("debug");
    if options.server.is_none() || options.own_tools {
        repo::build_all()?;
    }
    let server = options.server.clone().unwrap_or_else(|| built.join("quorate-server"));
    let (ctl, utl) = if options.own_tools {
        (built.join("quoratectl"), built.join("quoratectl"))
    } else {
        let real = reference::ensure(reference::Version::V3_7_4, false)?;
        (real.join("etcdctl"), real.join("etcdutl"))
    };
    let dir = home.join("bin");
    reference::replace(&dir, |fresh| {
        for (program, name) in [(server, "etcd"), (ctl, "etcdctl"), (utl, "etcdutl")] {
            let program = program.canonicalize().with_context(|| program.display().to_string())?;
            symlink(&program, fresh.join(name)).with_context(|| name.to_owned())?;
        }
        Ok(())
    })?;
    dir.canonicalize().with_context(|| dir.display().to_string())
}

/// A Go module that depends on etcd's tests.
struct Module {
    /// The directory with its `go.mod`.
    dir: PathBuf,
    /// The tests' directory in Go's module cache.
    source: PathBuf,
}

impl Module {
    fn fetch(home: &Path, suites: &[&str]) -> Result<Module> {
        let dir = home.join("module");
        fs::create_dir_all(&dir).with_context(|| dir.display().to_string())?;
        let manifest = dir.join("go.mod");
        if !manifest.exists() {
            fs::write(&manifest, "module quorate/etcd-suites\n\ngo 1.26.0\n")
                .with_context(|| manifest.display().to_string())?;
        }
        let packages = suites.iter().map(|suite| format!("{MODULE}/{suite}@{RELEASE}"));
        repo::run(go(&dir).args(["get", "-t"]).args(packages))?;
        let found = repo::output(go(&dir).args(["list", "-m", "-f", "{{.Dir}}", MODULE]))?;
        Ok(Module { dir, source: PathBuf::from(found.trim()) })
    }

    /// Copies the tests' files for one worker, because tests read certificates from their directory and also write there.
    fn copy_files(&self, home: &Path, job: usize) -> Result<PathBuf> {
        let files = home.join(format!("files-{job}"));
        reference::replace(&files, |fresh| {
            // Go's module cache is read-only.
            let mut copy = Command::new("cp");
            copy.args(["-r", "--no-preserve=mode"]).arg(self.source.join(".")).arg(fresh);
            repo::run(&mut copy)
        })?;
        files.canonicalize().with_context(|| files.display().to_string())
    }
}

fn go(dir: &Path) -> Command {
    let mut go = Command::new("go");
    go.current_dir(dir).env("GOFLAGS", "-mod=mod").env("GOTOOLCHAIN", "local");
    go
}

/// A built suite.
struct Suite {
    name: String,
    program: PathBuf,
    logs: PathBuf,
}

impl Suite {
    fn build(module: &Module, name: &str, home: &Path) -> Result<Suite> {
        let logs = home.join("logs").join(name);
        fs::create_dir_all(&logs).with_context(|| logs.display().to_string())?;
        let home = home.canonicalize().with_context(|| home.display().to_string())?;
        let program = home.join(format!("{name}.test"));
        let mut build = go(&module.dir);
        build.args(["test", "-c", "-tags", "e2e", "-o"]).arg(&program);
        repo::run(build.arg(format!("{MODULE}/{name}")))?;
        Ok(Suite { name: name.to_owned(), program, logs })
    }

    fn tests(&self, pattern: &str) -> Result<Vec<String>> {
        let mut list = Command::new(&self.program);
        let names = repo::output(list.args(["-test.list", pattern]))?;
        Ok(names.lines().filter(|name| name.starts_with("Test")).map(str::to_owned).collect())
    }

    /// Runs a test in the worker's copy of the files.
    fn run(&self, test: &str, programs: &Path, files: &Path) -> Result<Outcome> {
        let log = self.logs.join(format!("{test}.log"));
        let shown = || log.display().to_string();
        let file = fs::File::create(&log).with_context(shown)?;
        network::isolated(&self.program)
            .current_dir(files.join(&self.name))
            .args(["-test.v", "-test.timeout", TEST_TIME_MAX])
            .args(["-test.run", &format!("^{test}$")])
            .arg("-bin-dir")
            .arg(programs)
            .stdin(Stdio::null())
            .stdout(file.try_clone().with_context(shown)?)
            .stderr(file)
            .status()
            .with_context(|| self.program.display().to_string())?;
        let printed = fs::read(&log).with_context(shown)?;
        Ok(Outcome::of(test, &String::from_utf8_lossy(&printed)))
    }
}
