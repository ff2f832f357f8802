//! A line-by-line diff of two texts.

use std::time::{Duration, Instant};

use similar::{Algorithm, ChangeTag, capture_diff_slices_deadline};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Same(String),
    /// Only in the older text.
    Removed(String),
    /// Only in the newer text.
    Added(String),
}

/// After this time, the lines that are still unmatched are shown as removed and added.
const SEARCH_MAX: Duration = Duration::from_millis(200);

/// The changes that turn `old` into `new`. Removed lines come before their replacements.
pub fn difference(old: &[String], new: &[String]) -> Vec<Change> {
    let deadline = Instant::now() + SEARCH_MAX;
    let hunks = capture_diff_slices_deadline(Algorithm::Myers, old, new, Some(deadline));
    let lines = hunks.iter().flat_map(|hunk| hunk.iter_changes(old, new));
    let changes = lines.map(|line| match line.tag() {
        ChangeTag::Equal => Change::Same(line.value()),
        ChangeTag::Delete => Change::Removed(line.value()),
        ChangeTag::Insert => Change::Added(line.value()),
    });
    changes.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(lines: &str) -> Vec<String> {
        lines.split(' ').map(str::to_owned).collect()
    }

    /// Removed lines come before their replacements, and both texts can be reconstructed.
    #[test]
    fn lines_are_matched() {
        let (old, new) = (text("a b c d"), text("a x c e d"));
        let changes = difference(&old, &new);
        let signs: String = changes
            .iter()
            .map(|change| match change {
                Change::Same(line) => format!(" {line}"),
                Change::Removed(line) => format!("-{line}"),
                Change::Added(line) => format!("+{line}"),
            })
            .collect();
        assert_eq!(signs, " a-b+x c+e d");
        assert_eq!(difference(&old, &old).len(), 4);
        assert_eq!(difference(&[], &new).len(), 5);
    }

    #[test]
    fn an_interrupted_search_loses_no_line() {
        let lines =
            |step: u64| Vec::from_iter((0..200_000).map(|n| (n * n * step % 101).to_string()));
        let (old, new) = (lines(3), lines(7));
        let (mut before, mut after) = (Vec::new(), Vec::new());
        for change in difference(&old, &new) {
            match change {
                Change::Same(line) => {
                    before.push(line.clone());
                    after.push(line);
                }
                Change::Removed(line) => before.push(line),
                Change::Added(line) => after.push(line),
            }
        }
        assert!(before == old && after == new);
    }
}
