//! Checks the invariant of `power_loss.rs` for engines that do their own file I/O, such as sled, using a child process
//! with a C shim.
//!
//! The shim (`power_loss_shim.c`, built with `cc` at test time) is preloaded into the child. It counts writes and
//! syncs. At the chosen one, or at exit, it reverts every file to the contents covered by completed syncs. This shows
//! whether sled's sync was really replaced with `fdatasync`. It does not simulate lost directory entries (they are
//! durable immediately) or disks that ignore syncs.

use super::power_loss::{History, RUNS, options, plan_run, rounds};
use crate::{Backend, EngineKind, SyncPolicy};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const ROUNDS: u64 = 3;
const CHILD: &str = "tests::power_loss_process::child";
/// The child's exit code on a simulated power loss; see the shim.
const POWER_LOST: i32 = 99;

#[derive(Clone, Copy)]
struct Round {
    engine: EngineKind,
    sync: SyncPolicy,
    is_random: bool,
    seed: u64,
}

fn shim(directory: &Path) -> PathBuf {
    let source = "src/tests/power_loss_shim.c";
    let library = directory.join("power_loss_shim.so");
    let mut compile = Command::new("cc");
    compile.args(["-O1", "-shared", "-fPIC", "-o"]).arg(&library).arg(source).arg("-ldl");
    let output = compile.output().expect("the C compiler that the build needs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    library
}

impl Round {
    /// Performs each run in a child process, and checks in the parent what the power loss left.
    fn run(self, shim: &Path) -> Result<(), String> {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path().join("state");
        let mut history = History::default();
        for run_index in 0..RUNS {
            let (steps, n_operations) = plan_run(self.seed, run_index);
            history.predict_all(&steps);
            for index in self.run_in_child(shim, directory.path(), run_index, n_operations) {
                history.note_durable(index);
            }
            let backend = Backend::open(&state, options(self.engine, SyncPolicy::Always))
                .map_err(|error| format!("run {run_index}: {error}"))?;
            history.check(&backend).map_err(|error| format!("run {run_index}: {error}"))?;
        }
        Ok(())
    }

    /// Returns the marks that the child reported as durable.
    fn run_in_child(
        self,
        shim: &Path,
        directory: &Path,
        run_index: u64,
        n_operations: u64,
    ) -> Vec<u64> {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child
            .args(["--exact", CHILD, "--ignored", "--nocapture", "--test-threads=1"])
            .env("LD_PRELOAD", shim)
            .env("POWER_DIR", directory)
            .env("POWER_OPERATIONS", n_operations.to_string())
            .env("POWER_CHILD_ENGINE", self.engine.name())
            .env("POWER_CHILD_SYNCS", (self.sync == SyncPolicy::Always).to_string())
            .env("POWER_CHILD_SEED", self.seed.to_string())
            .env("POWER_CHILD_RUN", run_index.to_string())
            .stdin(Stdio::null())
            .stderr(Stdio::piped());
        if self.is_random {
            child.env("POWER_SEED", (self.seed * RUNS + run_index).to_string());
        }
        let output = child.output().unwrap();
        let stderr_text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(POWER_LOST), "{stderr_text}");
        let text = String::from_utf8(output.stdout).unwrap();
        let reported = text.split("durable ").skip(1);
        reported.map(|rest| rest.lines().next().unwrap().parse().unwrap()).collect()
    }
}

#[test]
#[ignore = "the body of the child process that the other tests start"]
fn child() {
    let Ok(directory) = std::env::var("POWER_DIR") else { return };
    let variable = |name: &str| std::env::var(name).unwrap();
    let number = |name: &str| variable(name).parse::<u64>().unwrap();
    let engine = variable("POWER_CHILD_ENGINE").parse().unwrap();
    let syncs = variable("POWER_CHILD_SYNCS") == "true";
    let sync = if syncs { SyncPolicy::Always } else { SyncPolicy::Never };
    let path = Path::new(&directory).join("state");
    let backend = Backend::open(&path, options(engine, sync)).unwrap();
    let (steps, _) = plan_run(number("POWER_CHILD_SEED"), number("POWER_CHILD_RUN"));
    let report_durable = |index: u64| {
        let mut out = std::io::stdout().lock();
        writeln!(out, "durable {index}").unwrap();
        out.flush().unwrap();
    };
    History::from(backend.applied_at_open()).run_steps(&backend, &steps, report_durable);
    // If the operation limit was not reached, exiting triggers the power loss.
    std::process::exit(0);
}

fn failures(engine: EngineKind, sync: SyncPolicy) -> Vec<String> {
    let directory = tempfile::tempdir().unwrap();
    let shim = shim(directory.path());
    let mut failures = Vec::new();
    for is_random in [false, true] {
        for seed in 0..rounds(ROUNDS) {
            let round = Round { engine, sync, is_random, seed };
            if let Err(error) = round.run(&shim) {
                failures.push(format!("seed {seed}, random {is_random}: {error}"));
            }
        }
    }
    failures
}

/// sled keeps flushed data, because its sync is replaced.
#[test]
fn sled_keeps_what_was_flushed() {
    assert_eq!(failures(EngineKind::Sled, SyncPolicy::Always), [""; 0]);
}

/// redb also keeps flushed data on a real file system.
#[test]
fn redb_keeps_what_was_flushed() {
    assert_eq!(failures(EngineKind::Redb, SyncPolicy::Always), [""; 0]);
}

/// Control: without syncs both engines lose data, and the check detects it.
#[test]
fn both_engines_lose_data_without_syncs() {
    for engine in [EngineKind::Sled, EngineKind::Redb] {
        let failures = failures(engine, SyncPolicy::Never);
        assert!(failures.len() as u64 > ROUNDS / 2, "{engine} lost only {failures:?}");
    }
}
