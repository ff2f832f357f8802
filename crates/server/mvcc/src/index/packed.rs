//! The storage of one node of the index's B-tree: sorted keys and their items, with the keys' common prefix stored
//! once.
//!
//! Kubernetes names objects by kind, namespace and name, so adjacent keys differ only in their last few bytes.
//! Contiguous keys are also faster to search than separate allocations.

use std::cmp::Ordering;
use std::iter::zip;
use std::ops::Range;

/// A node with more keys is split.
const KEYS_MAX: usize = 64;
/// A node with more key bytes is also split, because an insertion has to move them.
const BYTES_MAX: usize = 16 << 10;
/// Minimum keys per node when packing or splitting, however long they are. With single-child branches, the tree would
/// grow one level per key.
const KEYS_MIN: usize = 2;
/// Growth increments for the vectors. Doubling would leave a quarter of the memory unused.
const ITEMS_STEP: usize = 8;
const BYTES_STEP: usize = 128;

/// A key as stored in a node: the shared prefix, and the `rest`, which is its suffix.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key<'a> {
    shared: &'a [u8],
    rest: &'a [u8],
}

impl<'a> Key<'a> {
    /// Wraps a contiguous key.
    pub(super) fn whole(key: &'a [u8]) -> Key<'a> {
        Key { shared: key, rest: &[] }
    }

    pub(crate) fn to_vec(self) -> Vec<u8> {
        [self.shared, self.rest].concat()
    }

    pub(crate) fn append_to(self, buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(self.shared);
        buffer.extend_from_slice(self.rest);
    }
}

/// Locates a key's suffix in the node's bytes.
#[derive(Clone, Copy, Debug)]
struct Suffix {
    /// The first bytes of the suffix as a number with the same ordering. Comparing this number decides most steps of a
    /// search.
    head: u32,
    /// The suffix's end offset in the node's bytes.
    end: u32,
}

impl Suffix {
    fn new(rest: &[u8], end: usize) -> Suffix {
        Suffix { head: head(rest), end: offset(end) }
    }
}

/// Sorted keys, each with an item: a key's history in a leaf, or a child node in a branch.
#[derive(Debug)]
pub(super) struct Packed<T> {
    /// The common prefix, followed by each key's suffix.
    bytes: Vec<u8>,
    /// Length of the common prefix.
    n_shared: usize,
    suffixes: Vec<Suffix>,
    items: Vec<T>,
}

impl<T> Default for Packed<T> {
    fn default() -> Packed<T> {
        Packed { bytes: Vec::new(), n_shared: 0, suffixes: Vec::new(), items: Vec::new() }
    }
}

impl<T> Packed<T> {
    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn key(&self, position: usize) -> Key<'_> {
        Key { shared: &self.bytes[..self.n_shared], rest: &self.bytes[self.rest_range(position)] }
    }

    pub(super) fn item(&self, position: usize) -> &T {
        &self.items[position]
    }

    pub(super) fn item_mut(&mut self, position: usize) -> &mut T {
        &mut self.items[position]
    }

    /// Binary search: `Ok` with the key's position, or `Err` with its insertion point.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let shared = &self.bytes[..self.n_shared];
        let Some(wanted) = key.strip_prefix(shared) else {
            return Err(if key < shared { 0 } else { self.len() });
        };
        let head = head(wanted);
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            let heads = self.suffixes[middle].head.cmp(&head);
            match heads.then_with(|| self.bytes[self.rest_range(middle)].cmp(wanted)) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Inserts a key at the position returned by [`Packed::find`].
    pub(super) fn insert(&mut self, position: usize, key: &[u8], item: T) {
        if self.items.is_empty() {
            self.bytes = key.to_vec();
            self.n_shared = key.len();
        }
        let shared = &self.bytes[..self.n_shared];
        if !key.starts_with(shared) {
            self.shorten_prefix(common_prefix_len(shared, key));
        }
        let rest = &key[self.n_shared..];
        let (start, old_len) = (self.start(position), self.bytes.len());
        reserve_in_steps(&mut self.bytes, rest.len(), BYTES_STEP);
        self.bytes.extend_from_slice(rest);
        self.bytes.copy_within(start..old_len, start + rest.len());
        self.bytes[start..start + rest.len()].copy_from_slice(rest);
        let added = offset(rest.len());
        self.suffixes[position..].iter_mut().for_each(|suffix| suffix.end += added);
        reserve_in_steps(&mut self.suffixes, 1, ITEMS_STEP);
        self.suffixes.insert(position, Suffix::new(rest, start + rest.len()));
        reserve_in_steps(&mut self.items, 1, ITEMS_STEP);
        self.items.insert(position, item);
    }

    /// The item at a position and the next one.
    pub(super) fn pair_mut(&mut self, position: usize) -> [&mut T; 2] {
        let (lower, upper) = self.items.split_at_mut(position + 1);
        [&mut lower[position], &mut upper[0]]
    }

    /// Removes a key and returns its item.
    pub(super) fn remove(&mut self, position: usize) -> T {
        let range = self.rest_range(position);
        let removed = offset(range.len());
        self.bytes.drain(range);
        self.suffixes.remove(position);
        self.suffixes[position..].iter_mut().for_each(|suffix| suffix.end -= removed);
        self.items.remove(position)
    }

    /// Splits off the upper keys if the node is too large. If the new key was inserted at the end, only that key is
    /// split off, so that sequential inserts fill their leaves.
    pub(super) fn split(&mut self, inserted_at: usize) -> Option<Packed<T>> {
        let n = self.len();
        if n <= KEYS_MAX && (n < 2 * KEYS_MIN || self.bytes.len() <= BYTES_MAX) {
            return None;
        }
        let at = if n > KEYS_MAX && inserted_at + 1 == n { n - 1 } else { n / 2 };
        let upper = self.items.split_off(at);
        let upper = self.repack(at..n, upper);
        let lower = std::mem::take(&mut self.items);
        *self = self.repack(0..at, lower);
        Some(upper)
    }

    /// Moves the keys of `next` into this node if the result is at most half full. `first`, if given, replaces the
    /// first of those keys. Returns whether `next` is now empty.
    pub(super) fn absorb(&mut self, next: &mut Packed<T>, first: Option<&[u8]>) -> bool {
        if next.len() == 0 {
            return true;
        }
        let is_small = self.len() + next.len() <= KEYS_MAX / 2
            && self.bytes.len() + next.bytes.len() <= BYTES_MAX / 2;
        if is_small {
            let items = std::mem::take(&mut next.items);
            for (position, item) in items.into_iter().enumerate() {
                match first.filter(|_| position == 0) {
                    Some(first) => self.insert(self.len(), first, item),
                    None => self.insert(self.len(), &next.key(position).to_vec(), item),
                }
            }
        }
        is_small
    }

    /// Builds a node from a range of this node's keys and `items`, with the longest possible common prefix.
    fn repack(&self, keys: Range<usize>, mut items: Vec<T>) -> Packed<T> {
        items.shrink_to_fit();
        let [first, last] =
            [keys.start, keys.end - 1].map(|position| &self.bytes[self.rest_range(position)]);
        let n_extra = common_prefix_len(first, last);
        let n_shared = self.n_shared + n_extra;
        let n_rest = self.start(keys.end) - self.start(keys.start) - n_extra * keys.len();
        let mut bytes = Vec::with_capacity(n_shared + n_rest);
        bytes.extend_from_slice(&self.bytes[..self.n_shared]);
        bytes.extend_from_slice(&first[..n_extra]);
        let mut suffixes = Vec::with_capacity(keys.len());
        for position in keys {
            let rest = &self.bytes[self.rest_range(position)][n_extra..];
            bytes.extend_from_slice(rest);
            suffixes.push(Suffix::new(rest, bytes.len()));
        }
        Packed { bytes, n_shared, suffixes, items }
    }

    /// Shortens the common prefix to `n_shared` bytes, and prepends the remainder to each suffix.
    fn shorten_prefix(&mut self, n_shared: usize) {
        let (shared, moved) = self.bytes[..self.n_shared].split_at(n_shared);
        let mut bytes = Vec::with_capacity(self.bytes.len() + moved.len() * self.len());
        bytes.extend_from_slice(shared);
        let suffixes = (0..self.len()).map(|position| {
            let start = bytes.len();
            bytes.extend_from_slice(moved);
            bytes.extend_from_slice(&self.bytes[self.rest_range(position)]);
            Suffix::new(&bytes[start..], bytes.len())
        });
        self.suffixes = suffixes.collect();
        self.bytes = bytes;
        self.n_shared = n_shared;
    }

    /// The offset in `bytes` at which the suffix of the key at `position` starts.
    fn start(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(self.n_shared, |before| self.suffixes[before].end as usize)
    }

    /// The range of `bytes` that holds the suffix of the key at `position`.
    fn rest_range(&self, position: usize) -> Range<usize> {
        self.start(position)..self.suffixes[position].end as usize
    }
}

/// Packs sorted keys into full nodes with no spare capacity.
pub(super) struct Packer<T> {
    full: Vec<Packed<T>>,
    /// The keys for the next node, not yet prefix-compressed.
    open: Packed<T>,
}

impl<T> Default for Packer<T> {
    fn default() -> Packer<T> {
        Packer { full: Vec::new(), open: Packed::default() }
    }
}

impl<T> Packer<T> {
    /// Adds a key that is greater than all others.
    pub(super) fn push(&mut self, key: &[u8], item: T) {
        if !self.has_room(key) {
            self.close();
        }
        self.open.bytes.extend_from_slice(key);
        self.open.suffixes.push(Suffix::new(key, self.open.bytes.len()));
        self.open.items.push(item);
    }

    /// The last item, if its key is `key`.
    pub(super) fn last_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let last = self.open.len().checked_sub(1)?;
        (self.open.key(last).rest == key).then(|| self.open.item_mut(last))
    }

    /// The nodes in order; none is empty.
    pub(super) fn finish(mut self) -> Vec<Packed<T>> {
        if self.open.len() > 0 {
            self.close();
        }
        self.full
    }

    /// Whether `key` fits into the open node, measuring the node's size after prefix compression if necessary.
    fn has_room(&self, key: &[u8]) -> bool {
        let (n, plain_bytes) = (self.open.len(), self.open.bytes.len() + key.len());
        let compressed_bytes = || plain_bytes - n * common_prefix_len(self.open.key(0).rest, key);
        n < KEYS_MIN
            || (n < KEYS_MAX && (plain_bytes <= BYTES_MAX || compressed_bytes() <= BYTES_MAX))
    }

    fn close(&mut self) {
        let items = std::mem::replace(&mut self.open.items, Vec::with_capacity(KEYS_MAX));
        self.full.push(self.open.repack(0..items.len(), items));
        self.open.bytes.clear();
        self.open.suffixes.clear();
    }
}

fn head(rest: &[u8]) -> u32 {
    u32::from_be_bytes(padded(rest))
}

/// The first `N` bytes of `rest`, padded with zeros.
pub(super) fn padded<const N: usize>(rest: &[u8]) -> [u8; N] {
    rest.first_chunk().copied().unwrap_or_else(|| {
        let mut bytes = [0; N];
        bytes[..rest.len()].copy_from_slice(rest);
        bytes
    })
}

/// Length of the common prefix of two keys.
pub(super) fn common_prefix_len(a: &[u8], b: &[u8]) -> usize {
    let words = zip(a.as_chunks::<8>().0, b.as_chunks::<8>().0);
    let n = 8 * words.take_while(|(a, b)| a == b).count();
    n + zip(&a[n..], &b[n..]).take_while(|(a, b)| a == b).count()
}

/// Converts a byte offset to `u32`.
pub(super) fn offset(bytes: usize) -> u32 {
    bytes.try_into().expect("a request with a few keys is far below 4 GiB")
}

fn reserve_in_steps<T>(list: &mut Vec<T>, n: usize, step: usize) {
    if list.capacity() - list.len() < n {
        list.reserve_exact(n.max(step));
    }
}
