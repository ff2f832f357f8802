//! Which keys a command works on. Every reader filters through this type.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_advice::text::is_printable;
use quorate_advice::{Call, Flag};
use quorate_client::{from_key_end, prefix_end};

use crate::Namespace;

/// Up to this many listed keys are requested one by one. More are read as the range that spans them, unless it has far more keys.
const SINGLE_READS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// All keys that start with these bytes. The empty prefix selects every key.
    Prefix(Bytes),
    /// Exactly these keys.
    Keys(BTreeSet<Bytes>),
    /// The keys that any of these selects.
    Union(Vec<Selection>),
    /// The keys of a Kubernetes namespace that are also in the inner selection.
    Namespace(Namespace, Box<Selection>),
}

/// The keys from `start` up to, but not including, `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub start: Bytes,
    /// `None` is the end of the key space.
    pub end: Option<Bytes>,
}

impl Selection {
    pub fn key(key: Bytes) -> Self {
        Self::Keys(BTreeSet::from([key]))
    }

    pub fn namespace(namespace: Namespace) -> Self {
        let all = Self::Prefix(namespace.root().clone());
        Self::Namespace(namespace, Box::new(all))
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Prefix(prefix) => key.starts_with(prefix),
            Self::Keys(keys) => keys.contains(key),
            Self::Union(parts) => parts.iter().any(|part| part.contains(key)),
            Self::Namespace(namespace, inner) => inner.contains(key) && namespace.contains(key),
        }
    }

    /// One range that covers the selection.
    pub(crate) fn span(&self) -> KeyRange {
        let ranges = self.ranges();
        let start = ranges.first().map_or_else(|| successor(&[]), |range| range.start.clone());
        KeyRange { start, end: ranges.last().and_then(|range| range.end.clone()) }
    }

    /// Disjoint ranges in key order that cover the selection. They may also cover other keys.
    pub(crate) fn ranges(&self) -> Vec<KeyRange> {
        let span = |first: &Bytes, last: &Bytes| KeyRange {
            start: first.clone(),
            end: Some(successor(last)),
        };
        match self {
            Self::Prefix(prefix) => {
                let start = if prefix.is_empty() { successor(prefix) } else { prefix.clone() };
                let end = Some(prefix_end(prefix)).filter(|end| *end != from_key_end());
                vec![KeyRange { start, end }]
            }
            Self::Keys(keys) => match keys.first().zip(keys.last()) {
                Some((first, last)) if keys.len() > SINGLE_READS_MAX => vec![span(first, last)],
                _ => keys.iter().map(|key| span(key, key)).collect(),
            },
            Self::Union(parts) => merged(parts.iter().flat_map(Self::ranges).collect()),
            Self::Namespace(_, inner) => inner.ranges(),
        }
    }
}

/// Names a key or a prefix in a printed command. A key with unprintable characters or a leading dash is written
/// in hexadecimal: no argument can hold a zero byte, and one that starts with a dash would be read as a flag.
pub fn with_key_argument(call: Call, key: &[u8]) -> Call {
    match std::str::from_utf8(key) {
        Ok("") => call.with(Flag::AllKeys),
        Ok(text) if text.chars().all(is_printable) && !text.starts_with('-') => call.with(text),
        _ => call.with(Flag::Hex).with(hex::encode(key)),
    }
}

/// Sorts ranges, and joins those that overlap.
fn merged(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.sort_by(|left, right| left.start.cmp(&right.start));
    ranges.dedup_by(|next, kept| {
        let overlaps = kept.end.as_ref().is_none_or(|end| next.start < *end);
        if overlaps {
            kept.end = kept.end.take().zip(next.end.take()).map(|(left, right)| left.max(right));
        }
        overlaps
    });
    ranges
}

/// The smallest key that is greater than `key`.
pub(crate) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Overlapping ranges would make a scan return a key twice.
    #[test]
    fn a_union_has_disjoint_ranges() {
        let prefix = |text: &'static str| Selection::Prefix(text.into());
        let key = |text: &'static str| Selection::key(text.into());
        let range = |start: &'static str, end: Option<&'static str>| KeyRange {
            start: start.into(),
            end: end.map(Bytes::from),
        };
        let union = Selection::Union(vec![key("/c"), prefix("/a/b/"), prefix("/a/"), key("/a/z")]);
        assert_eq!(union.ranges(), [range("/a/", Some("/a0")), range("/c", Some("/c\0"))]);
        assert!(union.contains(b"/a/x") && union.contains(b"/c") && !union.contains(b"/cd"));
        assert_eq!(Selection::Union(vec![key("/c"), prefix("")]).ranges(), [range("\0", None)]);
    }
}
