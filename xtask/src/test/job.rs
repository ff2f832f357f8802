//! Divides the tests into processes. Each integration test gets its own process, network namespace and PID namespace, so ports
//! never collide and no child outlives its test. The quick unit tests of a crate share one process.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use testbed::{FULL_TESTS, programs};

use super::binary::{Binary, Ignored, Listed};
use super::needs::{self, Need};
use super::network;
use super::outcome::Outcome;
use super::pool::Load;
use crate::shard::Shard;

/// How all jobs of a run are started.
#[derive(Clone)]
pub struct Settings {
    /// Whether a test runs all its rounds and etcd releases instead of a sample.
    pub is_thorough: bool,
    /// The directory with the programs under test, unless they are this build's.
    pub programs: Option<PathBuf>,
}

/// The tests that run in one process.
pub struct Job<'a> {
    /// The binary's name, and the test's name or the number of unit tests.
    pub id: String,
    pub binary: &'a Binary,
    pub tests: Vec<&'a str>,
    pub needs: Vec<Need>,
    pub is_long: bool,
    /// Whether `cargo test --workspace` runs its tests too.
    pub is_in_cargo_test: bool,
    /// Whether it would starve other tests of CPU time, or fail if they starved it.
    pub runs_alone: bool,
}

impl<'a> Job<'a> {
    /// The jobs for all tests whose binary or name contains one of `filters`, or for all tests if there are none. They are sorted
    /// by ID.
    pub fn all(binaries: &'a [Binary], filters: &[String]) -> Vec<Self> {
        let mut jobs = Vec::new();
        for binary in binaries {
            let is_selected = |test: &&Listed| {
                filters.is_empty()
                    || filters.iter().any(|text| binary.id(&test.name).contains(text))
            };
            let singles =
                binary.tests.iter().filter(is_selected).map(|test| Self::of(binary, test));
            let (shared, singles): (Vec<_>, Vec<_>) =
                singles.partition(|job| binary.is_unit && job.is_in_cargo_test);
            jobs.extend(singles);
            if !shared.is_empty() {
                let id = binary.id(&format!("({} tests)", shared.len()));
                let tests = shared.into_iter().flat_map(|job| job.tests).collect();
                let needs = Vec::new();
                jobs.push(Self {
                    id,
                    binary,
                    tests,
                    needs,
                    is_long: false,
                    is_in_cargo_test: true,
                    runs_alone: true,
                });
            }
        }
        jobs.sort_by(|one, other| one.id.cmp(&other.id));
        jobs
    }

    fn of(binary: &'a Binary, test: &'a Listed) -> Self {
        let id = binary.id(&test.name);
        Self {
            binary,
            tests: vec![&test.name],
            needs: needs::of(&id),
            is_long: test.ignored == Some(Ignored::Long),
            is_in_cargo_test: binary.is_in_cargo_test && test.ignored.is_none(),
            runs_alone: needs::runs_alone(&id),
            id,
        }
    }

    pub fn load(&self) -> Load {
        if self.runs_alone {
            Load::Alone
        } else if self.is_long && self.needs.contains(&Need::Hosts) {
            Load::Heavy
        } else {
            Load::Light
        }
    }

    /// Its row in the summary.
    pub fn group(&self) -> String {
        match self.binary.name.as_str() {
            _ if self.binary.is_unit => "unit tests".to_owned(),
            // Each of its modules is a different kind of test.
            "xtask/commands" => self.id.split("::").next().unwrap_or_default().to_owned(),
            name => name.to_owned(),
        }
    }

    pub fn run(&self, settings: &Settings) -> Outcome {
        let isolate =
            if self.binary.is_unit { network::without_network } else { network::isolated };
        let mut command = self.binary.command(isolate);
        command.args(["--include-ignored", "--exact"]).args(&self.tests);
        if self.tests.len() == 1 {
            command.arg("--nocapture");
        } else {
            // In-process clusters mostly wait for elections, so use more threads than CPUs.
            let n_threads = 3 * std::thread::available_parallelism().map_or(1, usize::from);
            command.arg(format!("--test-threads={n_threads}"));
        }
        command.envs(settings.is_thorough.then_some((FULL_TESTS, "1")));
        command.envs(settings.programs.iter().map(|dir| (programs::VARIABLE, dir)));
        Outcome::of(&mut command, &self.id, self.tests.len())
    }

    /// The filter that selects its tests, quoted for a shell.
    pub fn filter(&self) -> String {
        match self.tests.as_slice() {
            [test] => format!("'{}'", self.binary.id(test)),
            _ => self.binary.name.clone(),
        }
    }
}

/// The jobs of one shard. It gets an equal part of each class of cost, and depends only on the source, so that all hosts agree.
pub fn of_shard(mut jobs: Vec<Job<'_>>, shard: Shard) -> Vec<Job<'_>> {
    jobs.sort_by_key(|job| (job.runs_alone, job.is_long));
    shard.select(jobs)
}

/// Fails if a filter would run nothing, so that a mistyped name does not look like a test that passed.
pub fn check_filters(binaries: &[Binary], filters: &[String], is_full: bool) -> Result<()> {
    for filter in filters {
        let jobs = Job::all(binaries, std::slice::from_ref(filter));
        ensure!(!jobs.is_empty(), "no test name contains `{filter}`");
        ensure!(
            is_full || jobs.iter().any(|job| !job.is_long),
            "`{filter}` matches only tests that need --full"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn binaries() -> [Binary; 2] {
        let tests = [("quick_a", false), ("quick_b", false), ("slow", true)];
        [Binary::example("tui/lib", true, &tests), Binary::example("tui/screens", false, &tests)]
    }

    fn ids(filters: &[&str]) -> Vec<(String, bool)> {
        let filters: Vec<_> = filters.iter().map(|filter| filter.to_string()).collect();
        Job::all(&binaries(), &filters).into_iter().map(|job| (job.id, job.is_long)).collect()
    }

    #[test]
    fn every_test_is_in_one_job() {
        let expected = [
            ("tui/lib (2 tests)", false),
            ("tui/lib slow", true),
            ("tui/screens quick_a", false),
            ("tui/screens quick_b", false),
            ("tui/screens slow", true),
        ];
        assert_eq!(ids(&[]), expected.map(|(id, is_long)| (id.to_owned(), is_long)));
    }

    #[test]
    fn shards_divide_the_long_tests_evenly() {
        let tests = [("a", true), ("b", false), ("c", true), ("d", false)];
        let binaries = [Binary::example("tui/screens", false, &tests)];
        let shards = ["1/2", "2/2"].map(|shard| {
            let jobs = of_shard(Job::all(&binaries, &[]), shard.parse().unwrap());
            String::from_iter(jobs.into_iter().flat_map(|job| job.tests))
        });
        assert_eq!(shards, ["ba", "dc"]);
    }

    #[test]
    fn filters_add_up() {
        let expected =
            [("tui/lib slow", true), ("tui/screens quick_a", false), ("tui/screens slow", true)];
        assert_eq!(ids(&["slow", "screens quick_a"]), expected.map(|(id, long)| (id.into(), long)));
    }

    #[test]
    fn the_filter_of_a_job_selects_its_tests() {
        let binaries = binaries();
        for job in Job::all(&binaries, &[]) {
            let selected = Job::all(&binaries, &[job.filter().replace('\'', "")]);
            assert!(selected.iter().any(|other| other.id == job.id), "{}", job.id);
            assert!(job.tests.len() > 1 || selected.len() == 1, "{}", job.id);
        }
    }

    #[test]
    fn every_filter_must_run_a_test() {
        let check = |second: &str, is_full| {
            let filters = ["quick".to_owned(), second.to_owned()];
            check_filters(&binaries(), &filters, is_full).map_err(|error| error.to_string())
        };
        assert_eq!(check("typo", true), Err("no test name contains `typo`".into()));
        assert_eq!(check("slow", false), Err("`slow` matches only tests that need --full".into()));
        assert_eq!(check("slow", true), Ok(()));
    }
}
