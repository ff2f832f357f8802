//! Merges two ordered lists of keys.

use std::cmp::Ordering;

use bytes::Bytes;

use crate::Entry;

/// A key in an old and a new view. It is `None` in the view that lacks it.
#[derive(Clone, Debug)]
pub struct Difference {
    pub key: Bytes,
    pub old: Option<Entry>,
    pub new: Option<Entry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum DifferenceKind {
    Deleted,
    /// The value or the lease differs.
    Changed,
    Added,
}

impl DifferenceKind {
    pub const ALL: [Self; 3] = [Self::Deleted, Self::Changed, Self::Added];
}

impl Difference {
    /// `None` if the content is the same, although the key may have been rewritten.
    pub fn kind(&self) -> Option<DifferenceKind> {
        match (&self.old, &self.new) {
            (None, _) => Some(DifferenceKind::Added),
            (_, None) => Some(DifferenceKind::Deleted),
            (Some(old), Some(new)) if old.has_same_content(new) => None,
            _ => Some(DifferenceKind::Changed),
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
        let old = if order.is_le() { old.next() } else { None };
        let new = if order.is_ge() { new.next() } else { None };
        let key = old.as_ref().or(new.as_ref())?.key.clone();
        Some(Difference { key, old, new })
    })
}
