//! A line-by-line diff of two texts.

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Same(String),
    /// Only in the older text.
    Removed(String),
    /// Only in the newer text.
    Added(String),
}

/// The search is quadratic, so above this table size the whole middle is shown as removed and added.
const TABLE_MAX: usize = 4_000_000;

/// The changes that turn `old` into `new`.
pub fn difference(old: &[String], new: &[String]) -> Vec<Change> {
    let n_before = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let (old_rest, new_rest) = (&old[n_before..], &new[n_before..]);
    let n_after =
        old_rest.iter().rev().zip(new_rest.iter().rev()).take_while(|(a, b)| a == b).count();
    let (old_middle, new_middle) =
        (&old_rest[..old_rest.len() - n_after], &new_rest[..new_rest.len() - n_after]);
    let same = |lines: &[String]| lines.iter().cloned().map(Change::Same).collect::<Vec<_>>();
    let mut changes = same(&old[..n_before]);
    changes.extend(middle(old_middle, new_middle));
    changes.extend(same(&old[old.len() - n_after..]));
    changes
}

/// Diffs by longest common subsequence.
fn middle(old: &[String], new: &[String]) -> Vec<Change> {
    let removed = |line: &String| Change::Removed(line.clone());
    let added = |line: &String| Change::Added(line.clone());
    let width = new.len() + 1;
    if (old.len() + 1).saturating_mul(width) > TABLE_MAX {
        return old.iter().map(removed).chain(new.iter().map(added)).collect();
    }
    // The LCS length of the remaining lines, for each pair of positions.
    let mut best = vec![0_u32; (old.len() + 1) * width];
    for a in (0..old.len()).rev() {
        for b in (0..new.len()).rev() {
            best[a * width + b] = if old[a] == new[b] {
                best[(a + 1) * width + b + 1] + 1
            } else {
                best[(a + 1) * width + b].max(best[a * width + b + 1])
            };
        }
    }
    let (mut a, mut b) = (0, 0);
    let mut changes = Vec::new();
    while a < old.len() || b < new.len() {
        if a < old.len() && b < new.len() && old[a] == new[b] {
            changes.push(Change::Same(old[a].clone()));
            (a, b) = (a + 1, b + 1);
        } else if b == new.len()
            || (a < old.len() && best[(a + 1) * width + b] >= best[a * width + b + 1])
        {
            changes.push(removed(&old[a]));
            a += 1;
        } else {
            changes.push(added(&new[b]));
            b += 1;
        }
    }
    changes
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
}
