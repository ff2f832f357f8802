//! Chooses the range and the limit of each request of a scan. No I/O.
//!
//! Requesting "the rest of the prefix" for each page would take quadratic time on the server. Instead, each request covers
//! a [window](super::window) that is expected to hold a few pages. It narrows when it held too many keys, and widens when it
//! held too few.

use bytes::Bytes;
use quorate_proto::mvccpb::KeyValue;

use super::window::{Spacing, WIDEN_BITS, common_bits, window_end};
use crate::selection::{KeyRange, successor};

/// The first page is small, because the size of the values is still unknown.
const FIRST_LIMIT: u64 = 4;
/// A window with more pages than this is narrowed.
const WINDOW_PAGES_MAX: u64 = 4;
/// This many empty windows in a row are a gap between two groups of keys.
const GAP_WINDOWS: usize = 4;
/// After this many empty windows in a row the step grows, so that very long keys do not cause thousands of requests.
const EMPTY_WINDOWS_MAX: usize = 32;

#[derive(Clone, Copy, Debug)]
pub(super) struct PageSize {
    /// etcd cannot limit a response by size, so only this bounds it when large values follow small ones.
    pub keys: u64,
    /// The response size that the limit aims for.
    bytes: u64,
}

impl PageSize {
    pub const TINY: Self = Self { keys: 300, bytes: 40 << 10 };
    /// Takes a member about a millisecond.
    pub const SMALL: Self = Self { keys: 300, bytes: 256 << 10 };
    /// As many keys as a page of `kubectl`.
    pub const USUAL: Self = Self { keys: 500, bytes: 2 << 20 };
    pub const LARGE: Self = Self { keys: 8000, bytes: 2 << 20 };

    fn window_keys(self) -> u64 {
        WINDOW_PAGES_MAX * self.keys
    }
}

#[derive(Debug)]
pub(super) struct Pager {
    /// The part of the range that has not been read.
    rest: KeyRange,
    remaining: Option<u64>,
    is_done: bool,
    limit: u64,
    /// 0 makes the window cover all of `rest`.
    precision: usize,
    empty_windows: usize,
    last_key: Bytes,
    spacing: Spacing,
}

impl Pager {
    pub fn new(range: KeyRange) -> Self {
        Self {
            rest: range,
            remaining: None,
            is_done: false,
            limit: FIRST_LIMIT,
            precision: 0,
            empty_windows: 0,
            last_key: Bytes::new(),
            spacing: Spacing::default(),
        }
    }

    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// The number of keys that have not been read, which the first response tells. It is only an estimate if the scan has
    /// moved on to a newer revision.
    pub fn remaining(&self) -> Option<u64> {
        self.remaining
    }

    /// The window and the limit of the next request.
    pub fn next(&mut self, size: PageSize) -> (KeyRange, u64) {
        let start = self.rest.start.clone();
        let has_many = self.remaining > Some(size.window_keys());
        let narrow_end = if has_many { window_end(&start, self.precision) } else { None };
        let end = narrow_end
            .filter(|end| self.rest.end.as_ref().is_none_or(|last| end < last))
            .or_else(|| self.rest.end.clone());
        self.limit = self.limit.min(size.keys);
        (KeyRange { start, end }, self.limit)
    }

    /// Takes the response for `window`: its page, and the number of keys in the whole window.
    pub fn record(&mut self, window: KeyRange, page: &[KeyValue], count: u64, size: PageSize) {
        let read = page.len() as u64;
        self.remaining = Some(self.remaining.unwrap_or(count).saturating_sub(read));
        // Continue in this window if it has more keys, or else after it. After the last window, the scan is over.
        match (page, window.end) {
            ([.., last], _) if count > read => self.rest.start = successor(&last.key),
            (_, Some(end)) if Some(&end) != self.rest.end.as_ref() => self.rest.start = end,
            _ => self.is_done = true,
        }
        // Adapt the next window to the density of the keys, and the limit to the size of the values.
        let (Some(first), Some(last)) = (page.first(), page.last()) else { return self.widen() };
        if self.empty_windows >= GAP_WINDOWS {
            self.spacing.record(&self.last_key, &first.key);
        }
        self.empty_windows = 0;
        self.last_key = last.key.clone();
        if count > size.window_keys() {
            self.precision = common_bits(&first.key, &last.key).max(self.precision + 1);
        } else if count < size.keys {
            self.precision = self.precision.saturating_sub(1);
        }
        let bytes: usize = page.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let fitting = size.bytes * read / (bytes as u64).max(1);
        self.limit = fitting.min(self.limit * 4).max(1);
    }

    fn widen(&mut self) {
        self.empty_windows += 1;
        let bits = WIDEN_BITS + self.empty_windows.saturating_sub(EMPTY_WINDOWS_MAX).pow(2);
        self.precision = self.precision.saturating_sub(bits);
        if self.empty_windows == GAP_WINDOWS {
            self.precision = self.precision.min(self.spacing.precision().unwrap_or(usize::MAX));
        }
    }

    /// Shrinks the page after a response was too large or too slow. Returns false if it cannot shrink.
    pub fn shrink(&mut self) -> bool {
        let can_shrink = self.limit > 1;
        self.limit = (self.limit / 8).max(1);
        can_shrink
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    use super::*;
    use crate::Selection;

    #[derive(Debug, Default)]
    struct Cost {
        requests: usize,
        /// Index entries that etcd would visit.
        visited: usize,
        page_bytes: Vec<usize>,
    }

    /// Scans `keys` as etcd would serve them, and checks that each is returned once and in order.
    fn scan(keys: impl Iterator<Item = Vec<u8>>, value: &Bytes) -> Cost {
        let mut keys: Vec<Bytes> = keys.map(Bytes::from).collect();
        keys.sort();
        let all = Selection::Prefix(Bytes::new()).ranges().remove(0);
        let (mut pager, mut cost) = (Pager::new(all), Cost::default());
        let mut read = Vec::new();
        while !pager.is_done() {
            let (window, limit) = pager.next(PageSize::USUAL);
            let position = |bound: &Bytes| keys.partition_point(|key| key < bound);
            let end = window.end.as_ref().map_or(keys.len(), position);
            let inside = &keys[position(&window.start)..end];
            let pair = |key: &Bytes| KeyValue {
                key: key.clone(),
                value: value.clone(),
                ..Default::default()
            };
            let page: Vec<_> = inside.iter().take(limit as usize).map(pair).collect();
            cost.requests += 1;
            cost.visited += inside.len();
            cost.page_bytes.push(page.len() * value.len());
            pager.record(window, &page, inside.len() as u64, PageSize::USUAL);
            read.extend(page.into_iter().map(|kv| kv.key));
        }
        assert!(read == keys, "read {} of {} keys", read.len(), keys.len());
        cost
    }

    /// Requesting the whole rest for each page would visit each of these keys 200 times.
    #[test]
    fn the_servers_work_is_linear_for_any_key_layout() {
        const KEYS: usize = 200_000;
        fn hash(n: usize) -> u64 {
            BuildHasherDefault::<DefaultHasher>::default().hash_one(n)
        }
        let layouts: [fn(usize) -> Vec<u8>; 5] = [
            |n| format!("/counter/{n:012}").into(),
            |n| hash(n).to_be_bytes().into(),
            |n| [&[0xff; 3][..], &n.to_be_bytes()].concat(),
            |n| format!("/registry/pods/team-{}/web-frontend-{:x}", n % 40, hash(n)).into(),
            |n| format!("/{}/{}/{n}", n % 7, "x".repeat(300)).into(),
        ];
        for (index, layout) in layouts.into_iter().enumerate() {
            let Cost { requests, visited, .. } = scan((0..KEYS).map(layout), &Bytes::new());
            assert!(visited < 12 * KEYS, "layout {index} visits {visited} entries");
            assert!(requests < KEYS / 50, "layout {index} needs {requests} requests");
        }
    }

    #[test]
    fn pages_of_large_values_are_short() {
        let cost = scan((0..100).map(|n| vec![1, n]), &vec![0; 1 << 20].into());
        assert!(
            cost.page_bytes[1..].iter().all(|bytes| *bytes as u64 <= PageSize::USUAL.bytes),
            "{cost:?}"
        );
    }
}
