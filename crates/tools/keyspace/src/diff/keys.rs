//! Merges two ordered lists of keys.

use std::cmp::Ordering;

use bytes::Bytes;

use crate::Entry;

/// What became of a key between an old and a new view.
#[derive(Clone, Debug)]
pub enum Difference {
    Added(Entry),
    Deleted(Entry),
    /// The value or the lease differs.
    Changed {
        old: Entry,
        new: Entry,
    },
    /// The content is the same, although the key may have been rewritten.
    Unchanged(Entry),
}

impl Difference {
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Added(entry) | Self::Deleted(entry) | Self::Unchanged(entry) => &entry.key,
            Self::Changed { new, .. } => &new.key,
        }
    }
}

/// Yields every key of either list, in order.
pub fn compare(old: Vec<Entry>, new: Vec<Entry>) -> impl Iterator<Item = Difference> {
    let (mut old, mut new) = (old.into_iter().peekable(), new.into_iter().peekable());
    std::iter::from_fn(move || {
        let order = match (old.peek(), new.peek()) {
            (Some(old), Some(new)) => old.key.cmp(&new.key),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        Some(match order {
            Ordering::Less => Difference::Deleted(old.next()?),
            Ordering::Greater => Difference::Added(new.next()?),
            Ordering::Equal => match (old.next()?, new.next()?) {
                (old, new) if old.has_same_content(&new) => Difference::Unchanged(new),
                (old, new) => Difference::Changed { old, new },
            },
        })
    })
}
