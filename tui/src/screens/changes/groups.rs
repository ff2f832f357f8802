//! Groups the differences between the live keys and an earlier state into one row per child prefix or key.

use std::ops::Range;

use crate::past::{DifferenceKind, KeyDifference, KeySelection};
use crate::workers::branch_of;

/// At most this many groups are listed for a prefix, so that drawing stays fast.
const GROUPS_MAX: usize = 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    pub item: Item,
    /// The number of deleted, changed and added keys, which is the order of [`DifferenceKind::ALL`].
    pub counts: [u64; 3],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    Key(Vec<u8>),
    Prefix(Vec<u8>),
    /// The groups that exceed `GROUPS_MAX`, as index ranges into the differences.
    Rest(Vec<Range<usize>>),
}

impl Group {
    pub fn selection(&self, differences: &[KeyDifference]) -> KeySelection {
        match &self.item {
            Item::Key(key) => KeySelection::key(key.clone()),
            Item::Prefix(prefix) => KeySelection::prefix(prefix.clone()),
            Item::Rest(ranges) => {
                let rest = ranges.iter().flat_map(|range| &differences[range.clone()]);
                KeySelection {
                    keys: rest.map(|diff| diff.key.clone()).collect(),
                    ..Default::default()
                }
            }
        }
    }
}

/// Groups the differences under `prefix`. `differences` must be sorted by key. The groups with the most deleted keys
/// come first, because that is where a mistake usually is.
pub fn groups(differences: &[KeyDifference], prefix: &[u8]) -> Vec<Group> {
    let mut start = differences.partition_point(|diff| diff.key.as_slice() < prefix);
    let mut ranges = Vec::new();
    while let Some(first) = differences.get(start).filter(|diff| diff.key.starts_with(prefix)) {
        // A branch is a child prefix, up to the next slash. A key in no branch is a group by itself.
        let n_in_branch = |branch: Vec<u8>| {
            differences[start..].partition_point(|diff| diff.key.starts_with(&branch))
        };
        let range = start..start + branch_of(prefix, &first.key).map_or(1, n_in_branch);
        start = range.end;
        ranges.push((counts(&differences[range.clone()]), range));
    }
    ranges.sort_by_key(|([deleted, ..], _)| std::cmp::Reverse(*deleted));
    let unlisted = ranges.split_off(ranges.len().min(GROUPS_MAX));
    let listed =
        ranges.into_iter().map(|(counts, range)| Group { item: item(&differences[range]), counts });
    let rest = (!unlisted.is_empty()).then(|| Group {
        counts: std::array::from_fn(|kind| unlisted.iter().map(|(counts, _)| counts[kind]).sum()),
        item: Item::Rest(unlisted.into_iter().map(|(_, range)| range).collect()),
    });
    listed.chain(rest).collect()
}

fn counts(differences: &[KeyDifference]) -> [u64; 3] {
    DifferenceKind::ALL
        .map(|kind| differences.iter().filter(|diff| diff.kind == kind).count() as u64)
}

/// Identifies a group by its only key, or by the longest `/`-terminated prefix that all of its keys share.
fn item(differences: &[KeyDifference]) -> Item {
    let [first, .., last] = differences else { return Item::Key(differences[0].key.clone()) };
    let shared = first.key.iter().zip(&last.key).take_while(|(left, right)| left == right).count();
    let end =
        first.key[..shared].iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    Item::Prefix(first.key[..end].to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn differences(keys: impl IntoIterator<Item = (String, DifferenceKind)>) -> Vec<KeyDifference> {
        keys.into_iter().map(|(key, kind)| KeyDifference { key: key.into(), kind }).collect()
    }

    #[test]
    fn deletions_come_first_under_their_deepest_prefix() {
        use DifferenceKind::{Added, Changed, Deleted};
        let keys = [
            ("/a/1", Changed),
            ("/a/2", Added),
            ("/b/c/10", Deleted),
            ("/b/c/11", Deleted),
            ("/d/e", Deleted),
        ];
        let all = differences(keys.map(|(key, kind)| (key.to_owned(), kind)));
        let expected = [
            Group { item: Item::Prefix("/b/c/".into()), counts: [2, 0, 0] },
            Group { item: Item::Key("/d/e".into()), counts: [1, 0, 0] },
            Group { item: Item::Prefix("/a/".into()), counts: [0, 1, 1] },
        ];
        assert_eq!(groups(&all, b""), expected);
        assert_eq!(groups(&all, b"/b/c/").len(), 2);
        assert_eq!(groups(&all, b"/c"), []);
    }

    /// Marking every row of a long list must still select every key.
    #[test]
    fn the_last_row_stands_for_all_unlisted_keys() {
        let all = differences((0..2500).map(|at| (format!("/a/{at:04}"), DifferenceKind::Deleted)));
        let page = groups(&all, b"/a/");
        assert_eq!((page.len(), page[GROUPS_MAX].counts), (GROUPS_MAX + 1, [1500, 0, 0]));
        let selection: KeySelection = page.iter().map(|group| group.selection(&all)).collect();
        assert_eq!(selection.keys.len(), 2500);
    }
}
