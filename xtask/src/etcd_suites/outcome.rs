//! Parses the results of etcd's tests, and compares them with the known failures.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub enum Outcome {
    #[strum(to_string = "pass")]
    Passed,
    #[strum(to_string = "skip")]
    Skipped,
    #[strum(to_string = "FAIL")]
    Failed,
}

impl Outcome {
    /// Parses `-test.v` output. The exit code is unreliable, because it is also non-zero if a passing test leaked something.
    pub fn of(test: &str, printed: &str) -> Outcome {
        let reports = |word: &str| printed.contains(&format!("--- {word}: {test} "));
        if reports("PASS") {
            Outcome::Passed
        } else if reports("SKIP") {
            Outcome::Skipped
        } else {
            Outcome::Failed
        }
    }
}

/// The heading in `docs/contributing/etcd-suites.md` below which failures are expected only of `quorate` as etcdctl and etcdutl.
const OWN_TOOLS_HEADING: &str = "### With `--own-tools`";

/// The known failures and their reasons, from the table rows in `docs/contributing/etcd-suites.md` that start with a test name.
pub fn known_failures(page: &str, own_tools: bool) -> BTreeMap<String, String> {
    let row = |line: &str| {
        let (name, reason) = line.strip_prefix("| `Test")?.split_once("` | ")?;
        let reason = reason.trim_end().trim_end_matches('|').trim_end();
        Some((format!("Test{name}"), reason.to_owned()))
    };
    page.lines()
        .take_while(|line| own_tools || *line != OWN_TOOLS_HEADING)
        .filter_map(row)
        .collect()
}

/// The counts, and the names of unexpected failures.
#[derive(Debug, Default)]
pub struct Summary {
    pub passed: usize,
    pub skipped: usize,
    pub known: usize,
    pub unexpected: Vec<String>,
}

impl Summary {
    pub fn add(&mut self, test: &str, outcome: Outcome, reason: Option<&str>) {
        match (outcome, reason) {
            // A known failure may pass, because some fail only with etcd's own tools.
            (Outcome::Passed, _) => self.passed += 1,
            (Outcome::Skipped, _) => self.skipped += 1,
            (Outcome::Failed, Some(_)) => self.known += 1,
            (Outcome::Failed, None) => self.unexpected.push(test.to_owned()),
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { passed, skipped, known, unexpected } = self;
        let n = unexpected.len();
        write!(f, "{passed} passed, {skipped} skipped, {known} known failures, {n} failed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_failures_are_read_from_the_table() {
        let page = "# x\n| test | why |\n|---|---|\n| `TestA` | it opens bbolt |\n| `flag` | no |\n`TestB`\n";
        let known = known_failures(page, false);
        assert_eq!(known.len(), 1);
        assert_eq!(known["TestA"], "it opens bbolt");
    }

    #[test]
    fn failures_of_our_etcdctl_are_known_only_with_own_tools() {
        let page = format!("| `TestA` | bbolt |\n{OWN_TOOLS_HEADING}\n| `TestB` | our etcdctl |\n");
        assert_eq!(known_failures(&page, true).len(), 2);
        assert!(!known_failures(&page, false).contains_key("TestB"));
    }

    /// A subtest's result does not count, and a missing result means that the process crashed.
    #[test]
    fn outcomes_are_parsed_from_the_output() {
        assert_eq!(Outcome::of("TestA", "--- PASS: TestA (0.1s)\n"), Outcome::Passed);
        assert_eq!(Outcome::of("TestA", "--- SKIP: TestA (0.0s)\nPASS\n"), Outcome::Skipped);
        assert_eq!(Outcome::of("TestA", "    --- PASS: TestA/b (0.0s)\n"), Outcome::Failed);
        assert_eq!(Outcome::of("TestA", "--- FAIL: TestA (0.1s)\n"), Outcome::Failed);
    }

    #[test]
    fn only_unlisted_failures_are_unexpected() {
        let mut summary = Summary::default();
        summary.add("TestA", Outcome::Failed, Some("bbolt"));
        summary.add("TestB", Outcome::Passed, None);
        summary.add("TestC", Outcome::Passed, Some("bbolt"));
        assert!(summary.unexpected.is_empty());
        summary.add("TestD", Outcome::Failed, None);
        assert_eq!(summary.unexpected, ["TestD"]);
        assert_eq!(summary.to_string(), "2 passed, 0 skipped, 1 known failures, 1 failed");
    }
}
