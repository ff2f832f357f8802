//! Chooses the tests for a run with a time limit.
//!
//! Tests that failed last time, and those for the changed directories, get the first half of the time. The rest goes to a rotation through all tests in the order
//! of their names, which continues where the last run on this host ended. Neighbours in that order share their prerequisites.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::job::Job;
use super::needs::starts_with_any;
use super::runner::Runner;
use crate::repo;

/// The file in the cache with the [`State`].
const STATE: &str = "test-rotation.json";

const SERVER: &[&str] =
    &["server/", "simulator/", "xtask/commands etcd_", "xtask/commands faults::"];
const TOOLS: &[&str] = &["backup-agent/", "ctl/", "kubectl-plugin/", "tui/", PLATFORMS];
const PLATFORMS: &str = "xtask/commands platforms::";
/// Directories, and the IDs of the jobs that test them from another crate.
const TESTED_BY: &[(&[&str], &[&str])] = &[
    (&["server/", "crates/server/", "crates/shared/", "proto/"], SERVER),
    (&["crates/tools/", "crates/client/", "crates/shared/", "proto/"], TOOLS),
    (&["backup-agent/", "ctl/", "kubectl-plugin/", "tui/"], &[PLATFORMS]),
    (&["backup-agent/", "packaging/helm/"], &["kubectl-plugin/"]),
    (&["packaging/"], &["xtask/commands release::", "backup-agent/hosts containers::"]),
    (
        &["crates/shared/etcd-files/", "crates/server/http/", "testing/fuzz/"],
        &["xtask/commands fuzz::"],
    ),
    (&["testing/simulator/"], &["xtask/commands faults::"]),
    (&["testing/testbed/hosts/"], &["backup-agent/hosts ", "kubectl-plugin/"]),
];

/// What one run leaves for the next.
#[derive(Default, Serialize, Deserialize)]
struct State {
    /// The ID at which the rotation continues. That job need not exist any more.
    next: Option<String>,
    /// These run first, so that a run after a failure does not pass by testing something else.
    failed: Vec<String>,
}

/// Runs jobs for about this long, and reports the others as skipped. `jobs` must be sorted by ID.
pub fn run(runner: &mut Runner, jobs: &[&Job<'_>], time: Duration, since: &str) -> Result<()> {
    let changed =
        repo::output(repo::git().args(["diff", "--name-only", "--no-renames", since, "--"]))?;
    let changed = &Vec::from_iter(changed.lines());
    let file = repo::cache_dir().join(STATE);
    let state = &serde_json::from_slice(&fs::read(&file).unwrap_or_default()).unwrap_or_default();
    let mut seed = DefaultHasher::new();
    repo::output(repo::git().args(["rev-parse", "HEAD"]))?.hash(&mut seed);

    let (plan, start) = (Plan { jobs, changed, state, seed: seed.finish() }, Instant::now());
    let waiting = plan.run(|jobs, share| runner.run_until(jobs, start + time.mul_f64(share)));
    waiting.iter().for_each(|job| runner.report.skip(job, "waiting for a later turn"));
    let state = plan.next_state(&waiting, |job| runner.failed.contains(&job.id));
    fs::create_dir_all(repo::cache_dir())?;
    fs::write(&file, serde_json::to_string(&state)?).with_context(|| file.display().to_string())
}

struct Plan<'a> {
    jobs: &'a [&'a Job<'a>],
    changed: &'a [&'a str],
    state: &'a State,
    /// Chooses the start among the tests for the changes, and in the rotation on a new host.
    seed: u64,
}

impl<'a> Plan<'a> {
    /// `run_until` runs jobs in order until a share of the whole time has passed, and returns how many it ran. The result is the jobs
    /// that are still waiting, the next one first.
    fn run(&self, mut run_until: impl FnMut(&[&'a Job<'a>], f64) -> usize) -> Vec<&'a Job<'a>> {
        let has_failed = |job: &Job<'_>| self.state.failed.contains(&job.id);
        let mut urgent = self.jobs.to_vec();
        urgent.retain(|job| has_failed(job) || self.changed.iter().any(|path| covers(job, path)));
        let start = self.seeded_index(urgent.len());
        urgent.rotate_left(start);
        urgent.sort_by_key(|job| !has_failed(job));
        urgent.truncate(run_until(&urgent, 0.5));

        let mut rotation = self.jobs.to_vec();
        rotation.rotate_left(match &self.state.next {
            Some(id) => self.jobs.partition_point(|job| job.id < *id),
            None => self.seeded_index(self.jobs.len()),
        });
        rotation.retain(|job| urgent.iter().all(|done| done.id != job.id));
        rotation.split_off(run_until(&rotation, 1.0))
    }

    fn next_state(&self, waiting: &[&Job<'_>], has_failed: impl Fn(&Job<'_>) -> bool) -> State {
        let now = self.jobs.iter().filter(|job| has_failed(job)).map(|job| job.id.clone());
        let before =
            waiting.iter().map(|job| job.id.clone()).filter(|id| self.state.failed.contains(id));
        State {
            next: waiting.first().map(|job| job.id.clone()),
            failed: now.chain(before).collect(),
        }
    }

    fn seeded_index(&self, n_jobs: usize) -> usize {
        self.seed.checked_rem(n_jobs as u64).unwrap_or(0) as usize
    }
}

/// Whether the job is a test for the file at `path`.
fn covers(job: &Job<'_>, path: &str) -> bool {
    std::path::Path::new(path).starts_with(&job.binary.dir)
        || TESTED_BY
            .iter()
            .any(|(dirs, ids)| starts_with_any(path, dirs) && starts_with_any(&job.id, ids))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::test::binary::Binary;

    const N_JOBS: usize = 120;
    /// This job always fails.
    const BROKEN: &str = "server/faults case_7";

    /// One run that has time for `capacity` of `N_JOBS` long tests. Returns the IDs of those that ran.
    fn simulate(state: &mut State, changed: &[&str], seed: u64, capacity: usize) -> Vec<String> {
        let names: Vec<_> = (0..N_JOBS / 3).map(|n| format!("case_{n}")).collect();
        let tests: Vec<_> = names.iter().map(|name| (name.as_str(), true)).collect();
        let suites = ["kubectl-plugin/cluster_in_pods", "server/faults", "tui/terminal"];
        let binaries = suites.map(|name| Binary::example(name, false, &tests));
        let jobs = Job::all(&binaries, &[]);
        let (plan, mut ran) =
            (Plan { jobs: &Vec::from_iter(&jobs), changed, state, seed }, Vec::new());
        let waiting = plan.run(|jobs, share| {
            // Like the runner, it runs one job even if the time is up.
            let n = ((capacity as f64 * share) as usize).saturating_sub(ran.len()).max(1);
            ran.extend(jobs.iter().take(n).map(|job| job.id.clone()));
            n.min(jobs.len())
        });
        assert_eq!(ran.len() + waiting.len(), N_JOBS);
        *state = plan.next_state(&waiting, |job| job.id == BROKEN && ran.contains(&job.id));
        ran
    }

    /// Even if the same directories change every time, a test keeps failing, or each test uses up all the time.
    #[test]
    fn the_rotation_reaches_every_long_test() {
        for changed in [&[][..], &["server/src/main.rs"], &["proto/build.rs"]] {
            for (capacity, n_runs) in [(10, N_JOBS / 5), (0, N_JOBS)] {
                let mut state = State::default();
                let runs = (0..n_runs as u64)
                    .flat_map(|n| simulate(&mut state, changed, n * 77, capacity));
                assert_eq!(
                    BTreeSet::from_iter(runs).len(),
                    N_JOBS,
                    "{changed:?}, {capacity} per run"
                );
            }
        }
    }

    #[test]
    fn new_hosts_reach_every_long_test_too() {
        let runs =
            (0..N_JOBS as u64).flat_map(|seed| simulate(&mut State::default(), &[], seed, 0));
        assert_eq!(BTreeSet::from_iter(runs).len(), N_JOBS);
    }

    #[test]
    fn failed_tests_run_first_and_then_those_for_the_changes() {
        for (path, suite) in [("tui/src/lib.rs", "tui/"), ("packaging/helm/a", "kubectl-plugin/")] {
            let mut state = State { next: Some("server/gone".into()), failed: vec![BROKEN.into()] };
            let ran = simulate(&mut state, &[path], 0, 10);
            assert_eq!(ran[0], BROKEN);
            assert!(ran[1..5].iter().all(|id| id.starts_with(suite)), "{ran:?}");
            assert!(ran[5].starts_with("tui/terminal"), "{ran:?}");
            assert_eq!(BTreeSet::from_iter(&ran).len(), 10, "{ran:?}");
            assert_eq!(state.failed, [BROKEN]);
        }
    }
}
