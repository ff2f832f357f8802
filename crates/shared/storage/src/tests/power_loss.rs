//! Power-loss tests: random batches on a disk that loses unsynced data.
//!
//! The invariant: every batch whose flush returned is present, no batch is partial, and the applied mark says exactly
//! which batches are present. A control run without syncs must violate it, or the test would prove nothing.

use super::model::{Model, Step};
use crate::{
    AppliedMark, Backend, BackendOptions, Batch, EngineKind, StorageError, SyncPolicy, ValueLayout,
};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use quorate_etcd_files::lossy_disk::{LossyDisk, PowerLoss};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const STATE: &str = "/data/state";
const ROUNDS: u64 = 60;
pub(super) const RUNS: u64 = 3;

struct Round {
    seed: u64,
    loss: PowerLoss,
    sync: SyncPolicy,
}

/// The state after each mark, and the newest mark known to be durable.
#[derive(Default)]
pub(super) struct History {
    after: Vec<(AppliedMark, Model)>,
    durable: Option<AppliedMark>,
}

impl Round {
    fn options(&self, disk: &LossyDisk) -> BackendOptions {
        BackendOptions {
            disk: Arc::new(disk.clone()),
            quick_repair_from: if self.seed.is_multiple_of(2) { 0 } else { u64::MAX },
            ..options(EngineKind::Redb, self.sync)
        }
    }

    /// A third of the rounds start with the older layout, which their later runs convert if they defragment.
    fn options_of_run(&self, disk: &LossyDisk, run_index: u64) -> BackendOptions {
        let is_older = self.seed.is_multiple_of(3) && run_index == 0;
        let value_layout =
            if is_older { Some(ValueLayout::Inline) } else { Some(ValueLayout::Log) };
        BackendOptions { value_layout, ..self.options(disk) }
    }

    /// Three runs on one disk, each ended by a power loss. Returns the first violation.
    fn run(&self) -> Result<(), String> {
        let disk = LossyDisk::default();
        let mut history = History::default();
        for run_index in 0..RUNS {
            let (steps, n_operations) = plan_run(self.seed, run_index);
            let backend = Backend::open(Path::new(STATE), self.options_of_run(&disk, run_index))
                .map_err(|error| format!("run {run_index}: {error}"))?;
            history.check(&backend).map_err(|error| format!("run {run_index}: {error}"))?;
            // The disk fails in the middle of a commit, and the power is lost at that point.
            disk.fail_after(n_operations);
            history.run_steps(&backend, &steps, |_| {});
            let loss = match self.loss {
                PowerLoss::All => PowerLoss::All,
                PowerLoss::RandomBlocks(seed) => PowerLoss::RandomBlocks(seed * RUNS + run_index),
            };
            disk.power_loss(loss);
        }
        let backend = Backend::open(Path::new(STATE), self.options(&disk))
            .map_err(|error| format!("at the end: {error}"))?;
        history.check(&backend).map_err(|error| format!("at the end: {error}"))
    }
}

/// Number of seeds to try. `POWER_LOSS_ROUNDS` raises it.
pub(super) fn rounds(usual: u64) -> u64 {
    let wanted = std::env::var("POWER_LOSS_ROUNDS").ok();
    wanted.map_or(usual, |rounds| rounds.parse().expect("POWER_LOSS_ROUNDS is a number"))
}

/// Options that flush only when a step requests it, so that a seed reproduces its run.
pub(super) fn options(engine: EngineKind, sync: SyncPolicy) -> BackendOptions {
    let flush_interval = Duration::from_secs(3600);
    let (flush_bytes, cache_bytes) = (usize::MAX, 1 << 20);
    BackendOptions { engine, sync, flush_interval, flush_bytes, cache_bytes, ..Default::default() }
}

/// The steps of one run, and the number of disk operations after which it ends.
pub(super) fn plan_run(seed: u64, run_index: u64) -> (Vec<Step>, u64) {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    bytes[8..16].copy_from_slice(&run_index.to_le_bytes());
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    let steps = proptest::collection::vec(Step::any(), 1..40);
    let steps = steps.new_tree(&mut runner).unwrap().current();
    let n_operations = (1..400_u64).new_tree(&mut runner).unwrap().current();
    (steps, n_operations)
}

/// A step in executable form.
enum Action {
    Write(Batch),
    Flush,
    Defragment,
    Replace(Model, AppliedMark),
}

impl Action {
    fn perform(self, backend: &Backend) -> Result<(), StorageError> {
        match self {
            Action::Write(batch) => backend.write(batch),
            Action::Flush => backend.flush().map(drop),
            Action::Defragment => backend.defragment().map(drop),
            Action::Replace(model, mark) => backend.replace_all(model.rows().map(Ok), mark),
        }
    }
}

impl History {
    /// A history that starts at `mark`, with unknown rows.
    pub(super) fn from(mark: Option<AppliedMark>) -> History {
        let after = mark.into_iter().map(|mark| (mark, Model::default())).collect();
        History { after, durable: None }
    }

    fn now(&self) -> (AppliedMark, Model) {
        self.after.last().cloned().unwrap_or_default()
    }

    /// Records a step's expected effect, and returns the action that performs it.
    fn predict(&mut self, step: &Step) -> Action {
        let (mark, model) = self.now();
        let next = AppliedMark { term: 1, index: mark.index + 1, leader_member_id: 9 };
        match step {
            Step::Write(rows) => {
                let mut batch = Batch::applied(next.clone());
                self.after.push((next, model.with(rows, &mut batch)));
                Action::Write(batch)
            }
            Step::Flush | Step::View | Step::Reopen => Action::Flush,
            Step::Defragment => Action::Defragment,
            Step::Replace(rows) => {
                let model = Model::default().with(rows, &mut Batch::housekeeping());
                self.after.push((next.clone(), model.clone()));
                Action::Replace(model, next)
            }
        }
    }

    /// Records the expected effects of all steps, including those that a power loss prevents from running.
    pub(super) fn predict_all(&mut self, steps: &[Step]) {
        steps.iter().for_each(|step| drop(self.predict(step)));
    }

    /// Runs steps until the disk fails, and reports the index of each durable mark.
    pub(super) fn run_steps(
        &mut self,
        backend: &Backend,
        steps: &[Step],
        report_durable: impl Fn(u64),
    ) {
        for step in steps {
            if self.predict(step).perform(backend).is_err() {
                return;
            }
            let is_durable = !matches!(step, Step::Write(_));
            if is_durable && let Some((mark, _)) = self.after.last() {
                report_durable(mark.index);
                self.durable = Some(mark.clone());
            }
        }
    }

    /// Records that a mark was reported as durable.
    pub(super) fn note_durable(&mut self, index: u64) {
        let mark = self.after.iter().map(|(mark, _)| mark).find(|mark| mark.index == index);
        self.durable = mark.cloned();
    }

    /// Checks the recovered state against the invariant, and continues the history from it.
    pub(super) fn check(&mut self, backend: &Backend) -> Result<(), String> {
        let found = backend.applied_at_open();
        if found.as_ref().map(|mark| mark.index) < self.durable.as_ref().map(|mark| mark.index) {
            return Err(format!("flushed up to {:?}, found {found:?}", self.durable));
        }
        let Some(found) = found else {
            self.after.clear();
            return Ok(());
        };
        let n_kept = self.after.iter().position(|(mark, _)| *mark == found);
        let n_kept = n_kept.ok_or_else(|| format!("{found:?} was never written"))?;
        self.after.truncate(n_kept + 1);
        self.durable = Some(found.clone());
        let (_, model) = self.now();
        model.compare(backend).map_err(|error| format!("at {found:?}: {error}"))
    }
}

fn failures(loss: impl Fn(u64) -> PowerLoss, sync: SyncPolicy) -> Vec<String> {
    let rounds = (0..rounds(ROUNDS)).map(|seed| Round { seed, loss: loss(seed), sync });
    let run = |round: Round| {
        let seed = round.seed;
        round.run().err().map(|error| format!("seed {seed}: {error}"))
    };
    rounds.filter_map(run).collect()
}

/// Nothing flushed is lost if the disk drops all unsynced data.
#[test]
fn flushed_batches_survive_losing_all_unsynced_writes() {
    assert_eq!(failures(|_| PowerLoss::All, SyncPolicy::Always), [""; 0]);
}

/// Nothing flushed is lost if the disk keeps a random part of the unsynced blocks and directory entries.
#[test]
fn flushed_batches_survive_losing_random_unsynced_writes() {
    assert_eq!(failures(PowerLoss::RandomBlocks, SyncPolicy::Always), [""; 0]);
}

/// A process is killed at each step of a commit and a defragmentation. The next process sees data and names that were
/// never synced. What it finds and what it flushes must survive a later power loss.
#[test]
fn a_kill_before_a_sync_loses_nothing_in_a_later_power_loss() {
    let round = Round { seed: 0, loss: PowerLoss::All, sync: SyncPolicy::Always };
    let write = |backend: &Backend, index: u64| {
        let mut batch = Batch::applied(AppliedMark { term: 1, index, leader_member_id: 9 });
        batch.put(crate::Keyspace::Key, index.to_be_bytes().to_vec(), vec![1; 100]);
        backend.write(batch).and_then(|()| backend.flush())
    };
    for writes_again in [false, true] {
        for n_operations in 0.. {
            let disk = LossyDisk::default();
            let open = || Backend::open(Path::new(STATE), round.options(&disk)).unwrap();
            let killed = open();
            disk.fail_after(n_operations);
            let first_run = write(&killed, 1).and_then(|_| killed.defragment());
            disk.fail_after(0);
            drop(killed);
            disk.heal();
            let restarted = open();
            let mut expected = restarted.applied_at_open().map(|mark| mark.index);
            if writes_again {
                write(&restarted, 2).unwrap();
                expected = Some(2);
            }
            disk.power_loss(PowerLoss::All);
            drop(restarted);
            let found = open().applied_at_open().map(|mark| mark.index);
            assert_eq!(found, expected, "killed after {n_operations} operations");
            if first_run.is_ok() {
                break;
            }
        }
    }
}

/// Control: without syncs the same check finds losses, which shows that it can detect them.
#[test]
fn without_syncs_the_check_finds_losses() {
    assert!(failures(|_| PowerLoss::All, SyncPolicy::Never).len() > ROUNDS as usize / 2);
    assert!(failures(PowerLoss::RandomBlocks, SyncPolicy::Never).len() > ROUNDS as usize / 2);
}

/// A full disk stops the member. Earlier flushes are intact once space is freed.
#[test]
fn full_disk_loses_nothing_that_was_flushed() {
    let disk = LossyDisk::default();
    let round = Round { seed: 0, loss: PowerLoss::All, sync: SyncPolicy::Always };
    let backend = Backend::open(Path::new(STATE), round.options(&disk)).unwrap();
    let mut flushed = 0;
    disk.set_capacity(6 << 20);
    let error = loop {
        let mark = AppliedMark { term: 1, index: flushed + 1, leader_member_id: 9 };
        let mut batch = Batch::applied(mark);
        let key = (flushed + 1).to_be_bytes().to_vec();
        batch.put(crate::Keyspace::Key, key, vec![1; 100_000]);
        backend.write(batch).unwrap();
        match backend.flush() {
            Ok(mark) => flushed = mark.index,
            Err(error) => break error,
        }
    };
    assert!(error.is_fatal() && flushed > 0, "{error}");
    drop(backend);
    disk.power_loss(PowerLoss::All);
    let backend = Backend::open(Path::new(STATE), round.options(&disk)).unwrap();
    assert_eq!(backend.applied_at_open().unwrap().index, flushed);
}
