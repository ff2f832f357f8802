//! Decides which tests a run executes, and which it reports as skipped.

use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::{Result, ensure};

use super::binary::Listed;

/// The rotation is the set of ignored tests from which a default run samples a few. A test belongs to it if its
/// `#[ignore]` reason starts with this text. Benchmarks, and tests that need special variables or much of the
/// timeout, give another reason.
const IN_ROTATION: &str = "runs with --full";
/// How many tests of the rotation a default run adds. Most take one to three minutes.
const SAMPLE_SIZE: usize = 4;

pub struct Selection<'a> {
    /// A test is selected if its name contains any of these, or if there are none.
    pub filters: &'a [String],
    pub is_full: bool,
    /// The hash of `HEAD`, which seeds the sample.
    pub commit: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    Run,
    /// Run it as `--full` does, although this is a default run.
    Sample,
    Skip(&'a str),
}

impl Selection<'_> {
    /// The decision for each test, or `None` if the filters exclude it.
    pub fn decide<'a>(&self, tests: &[&'a Listed]) -> Vec<Option<Decision<'a>>> {
        let sample = self.sample(tests);
        let decide = |(index, test): (usize, &&'a Listed)| {
            let decision = match &test.ignored {
                Some(_) if sample.contains(&index) => Decision::Sample,
                Some(reason) if !self.is_full => Decision::Skip(reason),
                _ => Decision::Run,
            };
            self.matches(test).then_some(decision)
        };
        tests.iter().enumerate().map(decide).collect()
    }

    pub fn matches(&self, test: &Listed) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| test.name.contains(filter))
    }

    /// Fails if a filter would run nothing, so that a mistyped name does not look like a test that passed.
    pub fn check_filters(&self, tests: &[&Listed]) -> Result<()> {
        for filter in self.filters {
            let mut matches = tests.iter().filter(|test| test.name.contains(filter)).peekable();
            ensure!(matches.peek().is_some(), "no test name contains `{filter}`");
            ensure!(
                self.is_full || matches.any(|test| test.ignored.is_none()),
                "`{filter}` matches only tests that need --full"
            );
        }
        Ok(())
    }

    /// The indices of `SAMPLE_SIZE` tests of the rotation, chosen by hashing their names with the commit.
    fn sample(&self, tests: &[&Listed]) -> Vec<usize> {
        if self.is_full || !self.filters.is_empty() {
            return Vec::new();
        }
        let is_in_rotation = |index: &usize| {
            tests[*index].ignored.as_ref().is_some_and(|reason| reason.starts_with(IN_ROTATION))
        };
        let mut rotation: Vec<_> = (0..tests.len()).filter(is_in_rotation).collect();
        rotation.sort_by_cached_key(|index| {
            let mut hasher = DefaultHasher::new();
            (self.commit, &tests[*index].name).hash(&mut hasher);
            hasher.finish()
        });
        rotation.truncate(SAMPLE_SIZE);
        rotation
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::Decision::{Run, Sample, Skip};
    use super::*;

    const DEFAULT: Selection<'_> = Selection { filters: &[], is_full: false, commit: "a" };

    /// One ordinary test, one benchmark, and 100 tests of the rotation.
    fn listed() -> Vec<Listed> {
        let test = |name: &str, ignored: Option<&str>| Listed {
            name: name.to_owned(),
            ignored: ignored.map(str::to_owned),
        };
        let rotation = (0..100).map(|n| test(&format!("case_{n}"), Some("runs with --full: slow")));
        let others = [test("quick", None), test("measure", Some("a benchmark"))];
        others.into_iter().chain(rotation).collect()
    }

    fn sampled(commit: &str, tests: &[&Listed]) -> BTreeSet<String> {
        let decisions = Selection { commit, ..DEFAULT }.decide(tests).into_iter().zip(tests);
        let sampled = decisions.filter(|(decision, _)| *decision == Some(Sample));
        sampled.map(|(_, test)| test.name.clone()).collect()
    }

    #[test]
    fn a_default_run_samples_the_rotation_and_skips_the_rest() {
        let listed = listed();
        let decisions = DEFAULT.decide(&Vec::from_iter(&listed));
        assert_eq!(decisions[..2], [Some(Run), Some(Skip("a benchmark"))]);
        let count = |wanted| decisions.iter().filter(|found| **found == Some(wanted)).count();
        assert_eq!(count(Sample), SAMPLE_SIZE);
        assert_eq!(count(Skip("runs with --full: slow")), 100 - SAMPLE_SIZE);
    }

    #[test]
    fn the_commit_chooses_the_sample_and_every_case_comes_up() {
        let listed = listed();
        let tests = Vec::from_iter(&listed);
        assert_eq!(sampled("a", &tests), sampled("a", &Vec::from_iter(listed.iter().rev())));
        let commits = (0..400).map(|n| format!("{n:040x}"));
        let seen: BTreeSet<_> = commits.flat_map(|commit| sampled(&commit, &tests)).collect();
        assert_eq!(seen, listed[2..].iter().map(|test| test.name.clone()).collect());
    }

    #[test]
    fn a_full_run_skips_nothing() {
        let listed = listed();
        let decisions = Selection { is_full: true, ..DEFAULT }.decide(&Vec::from_iter(&listed));
        assert_eq!(decisions, [Some(Run); 102]);
    }

    #[test]
    fn filters_add_up_and_disable_the_sample() {
        let (listed, filters) = (listed(), ["quick".to_owned(), "case_".to_owned()]);
        let decisions = Selection { filters: &filters, ..DEFAULT }.decide(&Vec::from_iter(&listed));
        assert_eq!(decisions[..2], [Some(Run), None]);
        assert_eq!(decisions[2..], [Some(Skip("runs with --full: slow")); 100]);
    }

    #[test]
    fn every_filter_must_run_a_test() {
        let listed = listed();
        let check = |second: &str, is_full| {
            let filters = ["quick".to_owned(), second.to_owned()];
            let selection = Selection { filters: &filters, is_full, ..DEFAULT };
            selection.check_filters(&Vec::from_iter(&listed)).map_err(|error| error.to_string())
        };
        assert_eq!(check("typo", true), Err("no test name contains `typo`".into()));
        assert_eq!(check("case", false), Err("`case` matches only tests that need --full".into()));
        assert_eq!(check("case", true), Ok(()));
    }
}
