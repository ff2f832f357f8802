//! The half-open key range of a read, delete or watch. Permissions use a separate type.
//!
//! An empty end means a single key. An end of one zero byte means all keys from the start on.

use bytes::Bytes;

/// A range of keys. It is empty, and matches nothing, if `end` is at or before `start`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyRange {
    start: Bytes,
    end: RangeEnd,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum RangeEnd {
    /// The range is the single key at its start.
    Single,
    /// The range ends before this key.
    Before(Bytes),
    /// The range has no end.
    Open,
}

impl KeyRange {
    /// Builds a range from a request's fields. An empty `range_end` means the single key; one zero byte means no end.
    pub fn new(key: Bytes, range_end: Bytes) -> KeyRange {
        let end = match range_end.as_ref() {
            [] => RangeEnd::Single,
            [0] => RangeEnd::Open,
            _ => RangeEnd::Before(range_end),
        };
        KeyRange { start: key, end }
    }

    /// The range of one key.
    pub fn single(key: Bytes) -> KeyRange {
        KeyRange { start: key, end: RangeEnd::Single }
    }

    /// The range of all keys.
    pub fn all() -> KeyRange {
        KeyRange { start: Bytes::new(), end: RangeEnd::Open }
    }

    /// The rest of this range from `start` on, which must be inside it.
    pub(crate) fn starting_at(&self, start: Bytes) -> KeyRange {
        KeyRange { start, end: self.end.clone() }
    }

    /// The key, if the range is a single key.
    pub fn as_single(&self) -> Option<&Bytes> {
        matches!(self.end, RangeEnd::Single).then_some(&self.start)
    }

    /// The inclusive start.
    pub fn start(&self) -> &Bytes {
        &self.start
    }

    /// The exclusive end; `None` for a single key or an open range.
    pub fn end(&self) -> Option<&Bytes> {
        match &self.end {
            RangeEnd::Before(end) => Some(end),
            RangeEnd::Single | RangeEnd::Open => None,
        }
    }

    /// The `range_end` field of a request for this range.
    pub fn wire_end(&self) -> &[u8] {
        match &self.end {
            RangeEnd::Single => &[],
            RangeEnd::Before(end) => end,
            RangeEnd::Open => &[0],
        }
    }

    /// Whether the range can contain no key.
    pub fn is_empty(&self) -> bool {
        matches!(&self.end, RangeEnd::Before(end) if *end <= self.start)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            RangeEnd::Single => key == self.start,
            RangeEnd::Before(end) => key >= self.start.as_ref() && key < end.as_ref(),
            RangeEnd::Open => key >= self.start.as_ref(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(key: &'static str, end: &'static str) -> KeyRange {
        KeyRange::new(Bytes::from(key), Bytes::from(end))
    }

    /// The three forms of `range_end` mean one key, an interval, and everything from the key on.
    #[test]
    fn range_end_has_three_forms() {
        assert!(range("b", "").contains(b"b") && !range("b", "").contains(b"b1"));
        assert!(range("b", "d").contains(b"c") && !range("b", "d").contains(b"d"));
        assert!(range("b", "\0").contains(b"\xff\xff") && !range("b", "\0").contains(b"a"));
        assert!(range("\0", "\0").contains(b"\0"));
    }

    /// An interval that ends where it starts, or before, is empty; a single key is not.
    #[test]
    fn reversed_intervals_are_empty() {
        assert!(range("b", "b").is_empty() && range("b", "a").is_empty());
        assert!(!range("b", "").is_empty() && !range("b", "\0").is_empty());
    }
}
