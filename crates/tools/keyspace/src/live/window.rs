//! Narrows a request to a part of the key space. No I/O.
//!
//! etcd counts every key in the requested range, whatever the limit, and blocks writes meanwhile. A request for "the rest
//! of the prefix" is therefore expensive. A key's bits are read as a fraction between 0 and 1 (`\x80` is 1/2), and a window
//! is `2^-precision` wide.

use bytes::Bytes;

/// An empty window widens by this many bits.
pub(super) const WIDEN_BITS: usize = 2;

/// How far apart the last groups of keys were. The next one is probably as far.
#[derive(Debug, Default)]
pub(super) struct Spacing([usize; 2]);

impl Spacing {
    pub fn record(&mut self, before: &[u8], after: &[u8]) {
        self.0 = [self.0[1], common_bits(before, after) + 1];
    }

    /// The finer of the last two, so that one large step does not widen every later window.
    pub fn precision(&self) -> Option<usize> {
        self.0.into_iter().max().filter(|precision| *precision > 0)
    }
}

/// Finds the keys that follow a skipped prefix.
#[derive(Debug, Default)]
pub struct Seeker {
    spacing: Spacing,
    last: Vec<u8>,
}

impl Seeker {
    /// With fewer keys in a range, counting them is cheaper than further requests.
    pub const KEYS_MIN: u64 = 20_000;

    /// Takes each prefix that is skipped, or the first and the last of some keys that were read.
    pub fn pass(&mut self, name: &[u8]) {
        if !self.last.is_empty() {
            self.spacing.record(&self.last, name);
        }
        self.last = name.to_vec();
    }

    /// The ends of ever wider windows that start at `from`, as long as they are before `to`.
    pub fn window_ends(&self, from: &[u8], to: Option<&[u8]>) -> Vec<Bytes> {
        let last_letter = self.last.len().saturating_sub(1) * 8;
        let mut precision = self.spacing.precision().unwrap_or(last_letter);
        let mut ends = Vec::new();
        while let Some(end) = window_end(from, precision)
            && to.is_none_or(|to| &end[..] < to)
        {
            // Larger steps bound the number of requests between long names.
            precision = precision.saturating_sub(WIDEN_BITS << ends.len().saturating_sub(3));
            ends.push(end);
        }
        ends
    }
}

/// Adds `2^-precision` to `key`. Returns `None` beyond the end of the key space.
pub(super) fn window_end(key: &[u8], precision: usize) -> Option<Bytes> {
    let bit = precision.checked_sub(1)?;
    let mut sum = key.to_vec();
    sum.resize(key.len().max(bit / 8 + 1), 0);
    let mut carry = 0x80 >> (bit % 8);
    for byte in sum[..=bit / 8].iter_mut().rev() {
        let (digit, has_overflowed) = byte.overflowing_add(carry);
        (*byte, carry) = (digit, u8::from(has_overflowed));
    }
    (carry == 0).then(|| sum.into())
}

pub(super) fn common_bits(a: &[u8], b: &[u8]) -> usize {
    let bytes = a.iter().zip(b).take_while(|(a, b)| a == b).count();
    let bits = a.get(bytes).zip(b.get(bytes)).map_or(0, |(a, b)| (a ^ b).leading_zeros());
    bytes * 8 + bits as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_window_holds_only_the_next_of_numbered_folders() {
        let mut seeker = Seeker::default();
        seeker.pass(b"/a/t-00/");
        let ends = seeker.window_ends(b"/a/t-000", Some(b"/a0"));
        assert_eq!(ends[0], "/a/t-010");
        assert!(ends.is_sorted() && ends.iter().all(|end| end < "/a0"), "{ends:?}");
        assert!(seeker.window_ends(&[b'x'; 4000], None).len() < 20);
    }
}
