//! Collects the results of all steps and tests, and prints the summary.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::job::Job;
use super::outcome::{Outcome, Tally};

#[derive(Default)]
struct Row {
    tally: Tally,
    /// For tests, the sum of their durations, which overlap.
    time: Duration,
}

pub struct Report {
    start: Instant,
    /// The steps in the order of their first use, and then the groups of tests by name.
    steps: Vec<(&'static str, Row)>,
    groups: BTreeMap<String, Row>,
    /// How many tests or checks did not run, by reason.
    skips: BTreeMap<String, usize>,
    /// What failed, and its output.
    failures: Vec<(String, String)>,
    pub notes: Vec<String>,
}

impl Report {
    pub fn new() -> Self {
        Self {
            start: Instant::now(),
            steps: Vec::new(),
            groups: BTreeMap::new(),
            skips: BTreeMap::new(),
            failures: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Runs and times a step. A failure counts as one failed test, so that a failed run never ends with "0 failed".
    pub fn step<T>(&mut self, name: &'static str, work: impl FnOnce() -> Result<T>) -> Option<T> {
        let start = Instant::now();
        let outcome = work();
        let row = self.step_row(name);
        row.time += start.elapsed();
        row.tally.failed += usize::from(outcome.is_err());
        outcome.map_err(|error| self.failures.push((name.to_owned(), format!("{error:#}")))).ok()
    }

    /// Counts a part of a step that could not run.
    pub fn skip_in_step(&mut self, name: &'static str, reason: String) {
        self.step_row(name).tally.skipped += 1;
        *self.skips.entry(reason).or_default() += 1;
    }

    fn step_row(&mut self, name: &'static str) -> &mut Row {
        let index = self.steps.iter().position(|(step, _)| *step == name).unwrap_or_else(|| {
            self.steps.push((name, Row::default()));
            self.steps.len() - 1
        });
        &mut self.steps[index].1
    }

    pub fn count(&mut self, job: &Job<'_>, tally: Tally, time: Duration) {
        let row = self.groups.entry(job.group()).or_default();
        row.tally += tally;
        row.time += time;
    }

    pub fn add(&mut self, job: &Job<'_>, outcome: Outcome) {
        self.count(job, outcome.tally, outcome.time);
        self.failures.extend(outcome.failure.map(|failure| (job.id.clone(), failure.excerpt)));
    }

    pub fn skip(&mut self, job: &Job<'_>, reason: &str) {
        self.count(job, Tally { skipped: job.tests.len(), ..Tally::default() }, Duration::ZERO);
        *self.skips.entry(reason.to_owned()).or_default() += job.tests.len();
    }

    pub fn finish(self) -> Result<()> {
        // Print failures last, so that they appear at the end of a long log.
        for (name, output) in &self.failures {
            println!("\ntest: == {name} failed\n{output}");
        }
        println!("\n{}", self.summary());
        if !self.failures.is_empty() {
            let names: Vec<_> = self.failures.iter().map(|(name, _)| name.as_str()).collect();
            bail!("failed: {}\n{}", names.join(", "), self.total());
        }
        println!("{}", self.total());
        Ok(())
    }

    fn rows(&self) -> impl Iterator<Item = (&str, &Row)> {
        let steps = self.steps.iter().map(|(name, row)| (*name, row));
        steps.chain(self.groups.iter().map(|(name, row)| (name.as_str(), row)))
    }

    fn total(&self) -> Tally {
        let mut total = Tally::default();
        self.rows().for_each(|(_, row)| total += row.tally);
        total
    }

    fn summary(&self) -> String {
        let line = |name: &str, [passed, failed, skipped, time]: [String; 4]| {
            format!("{name:<32} {passed:>7} {failed:>7} {skipped:>7} {time:>8}")
        };
        let mut lines = vec![line("", ["passed", "failed", "skipped", "seconds"].map(Into::into))];
        let this_run = Row { tally: self.total(), time: self.start.elapsed() };
        for (name, Row { tally, time }) in self.rows().chain([("total", &this_run)]) {
            let [passed, failed, skipped] = [tally.passed, tally.failed, tally.skipped]
                .map(|n| if n == 0 { "-".to_owned() } else { n.to_string() });
            lines.push(line(name, [passed, failed, skipped, time.as_secs().to_string()]));
        }
        lines.extend(self.notes.iter().map(|note| format!("test: {note}")));
        lines.extend(self.skips.iter().map(|(reason, n)| format!("test: SKIPPED {n}: {reason}")));
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_that_could_not_run_is_in_the_summary() {
        let mut report = Report::new();
        report.step("check", || Ok(()));
        report.skip_in_step("check", "the macOS build: needs rustup".into());
        assert!(report.summary().ends_with("SKIPPED 1: the macOS build: needs rustup"));
        assert_eq!(report.total().to_string(), "0 passed, 0 failed, 1 skipped");
    }

    #[test]
    fn a_failed_step_fails_the_run() {
        let mut report = Report::new();
        assert_eq!(report.step::<()>("build", || bail!("syntax error")), None);
        let error = report.finish().unwrap_err().to_string();
        assert!(error.ends_with("\n0 passed, 1 failed, 0 skipped"), "{error}");
    }
}
