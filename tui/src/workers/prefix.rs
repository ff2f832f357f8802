//! Lists the direct children of a prefix without reading their descendants: only each branch's first key and count.
//!
//! etcd counts all keys in a range regardless of the limit, so the difference of two counts is the size of the branch
//! between them. Among many keys, those counts would take too long, so each branch is counted alone, and the next key is
//! sought in a narrow window. No request uses sorting, which would make etcd load the whole range.
//!
//! A branch, or folder, is the keys that share the next path segment. A gap is a range that was counted but not listed.

use std::time::{Duration, Instant};

use quorate_client::prefix_end;
use quorate_client::proto::etcdserverpb as pb;
use quorate_keyspace::Seeker;
use quorate_keyspace::usage::PREFIX_BYTES_MAX;

use super::Source;
use super::source::ReadError;
use crate::query::{Entry, KeyRow};

/// A page is the entries of one reply: a few screens' worth.
const PAGE_ENTRIES: usize = 200;
/// Keys per request within a run of direct children.
const LIMIT_LARGE: i64 = 200;
/// Keys per request after a branch: another branch is likely to follow, and only its first key is needed.
const LIMIT_SMALL: i64 = 4;
/// A listing stops this long after its first response. The rest becomes a gap, which the screen requests if it is
/// visible.
const TIME_MAX: Duration = Duration::from_millis(700);
/// Among many keys, it stops sooner once it has a screen of entries.
const SCREEN_TIME: Duration = Duration::from_millis(50);
const SCREEN_ENTRIES: usize = 48;
/// The maximum search depth, in bytes beyond the prefix. etcd itself only limits keys by the request size.
const DEPTH_MAX: usize = 512;

/// Where the keys are read.
pub enum KeySource<'a> {
    Cluster(&'a mut Source),
    /// All keys of a file, in order.
    Index(&'a [quorate_keyspace::Entry]),
}

/// The direct children of `prefix` in the range from `from` to `to`: the first page of them or, with `is_from_end`, the
/// last page. A gap stands for the rest.
pub async fn folder(
    source: KeySource<'_>,
    prefix: &[u8],
    from: Vec<u8>,
    to: Vec<u8>,
    is_from_end: bool,
) -> Result<Vec<Entry>, ReadError> {
    let mut reader = Reader { source, to, revision: 0 };
    let from = if from.is_empty() { vec![0] } else { from };
    if !is_from_end {
        return reader.list_from(prefix, from).await;
    }
    let (n_all, first) = reader.read(from.clone(), 1).await?;
    let Some(first) = first.into_iter().next() else { return Ok(Vec::new()) };
    let mut start = reader.last_page_start(prefix, first.key, n_all).await?;
    // Never split a branch: list it from its start.
    let (_, first) = reader.read(start.clone(), 1).await?;
    if let Some(branch) = first.first().and_then(|first| branch_of(prefix, &first.key)) {
        start = start.min(branch);
    }
    let start = start.max(from.clone());
    let (n_rest, _) = reader.read(start.clone(), 1).await?;
    let mut entries = Vec::new();
    if n_all > n_rest {
        entries.push(Entry::Gap { from, to: start.clone(), n_keys: n_all - n_rest });
    }
    entries.extend(reader.list_from(prefix, start).await?);
    Ok(entries)
}

/// The branch under `prefix` that contains a key, up to the next slash. A slash right after the prefix is part of the
/// name, and so is one beyond [`PREFIX_BYTES_MAX`]. Returns `None` for a direct child.
pub fn branch_of(prefix: &[u8], key: &[u8]) -> Option<Vec<u8>> {
    let rest = key.get(prefix.len() + 1..key.len().min(PREFIX_BYTES_MAX))?;
    let slash = rest.iter().position(|byte| *byte == b'/')?;
    Some(key[..prefix.len() + 1 + slash + 1].to_vec())
}

struct Reader<'a> {
    source: KeySource<'a>,
    /// The exclusive end of every read. As in etcd, a zero byte means no end.
    to: Vec<u8>,
    /// All reads use the revision of the first, so that the counts are consistent.
    revision: i64,
}

impl Reader<'_> {
    /// The number of keys from `from` on, and the first `limit` of them.
    async fn read(&mut self, from: Vec<u8>, limit: i64) -> Result<(u64, Vec<KeyRow>), ReadError> {
        self.read_window(from, self.to.clone(), limit).await
    }

    async fn read_window(
        &mut self,
        from: Vec<u8>,
        to: Vec<u8>,
        limit: i64,
    ) -> Result<(u64, Vec<KeyRow>), ReadError> {
        let source = match &mut self.source {
            KeySource::Cluster(source) => source,
            KeySource::Index(entries) => {
                let entries = in_range(entries, &from, &to);
                let first = entries.iter().take(limit.unsigned_abs() as usize).map(KeyRow::from);
                return Ok((entries.len() as u64, first.collect()));
            }
        };
        let request = pb::RangeRequest {
            key: from.into(),
            range_end: to.into(),
            limit,
            keys_only: true,
            serializable: true,
            revision: self.revision,
            ..Default::default()
        };
        let answer = source.scan(request).await?;
        if self.revision == 0 {
            self.revision = answer.header.map_or(0, |header| header.revision);
        }
        let n_keys = u64::try_from(answer.count).unwrap_or(0);
        Ok((n_keys, answer.kvs.iter().map(KeyRow::from).collect()))
    }

    /// Lists the children of `prefix` from `from` on, and skips over each branch with one read. It ends with a gap if it
    /// runs out of time or entries, or if a read fails. A gap always follows an entry, so that reading the gaps one
    /// after another ends, however slow the cluster is.
    async fn list_from(&mut self, prefix: &[u8], from: Vec<u8>) -> Result<Vec<Entry>, ReadError> {
        // The first count can be slow on an idle member, and a pause after it would use up the listing's time.
        if let KeySource::Cluster(source) = &mut self.source {
            source.keep_turn().await;
        }
        let mut entries = Vec::new();
        let (mut n_left, mut keys) = self.read(from.clone(), LIMIT_SMALL).await?;
        let begun = Instant::now();
        // The start of what has not been listed.
        let mut rest = from;
        let mut seeker = Seeker::default();
        let has_many = n_left > Seeker::KEYS_MIN;
        for n_reads in 1.. {
            let n_direct =
                keys.iter().take_while(|row| branch_of(prefix, &row.key).is_none()).count();
            if let [first, .., last] = &keys[..n_direct] {
                seeker.pass(&first.key);
                seeker.pass(&last.key);
            }
            for row in keys.drain(..n_direct) {
                (rest, n_left) = (key_after(row.key.clone()), n_left.saturating_sub(1));
                entries.push(Entry::Key(row));
            }
            if n_left == 0 {
                return Ok(entries);
            }
            let branch = keys.first().and_then(|first| branch_of(prefix, &first.key));
            let has_screen = has_many && entries.len() >= SCREEN_ENTRIES;
            let time_max = if has_screen { SCREEN_TIME } else { TIME_MAX };
            if entries.len() >= PAGE_ENTRIES || (n_reads > 1 && begun.elapsed() > time_max) {
                break;
            }
            // A branch ends with a slash, so there is always a key after it.
            let (next, limit) = match &branch {
                Some(branch) => (prefix_end(branch).to_vec(), LIMIT_SMALL),
                None => (rest.clone(), LIMIT_LARGE),
            };
            let read = if n_left > Seeker::KEYS_MIN {
                self.seek(&mut seeker, branch.as_deref(), &next, limit, n_left).await
            } else {
                self.read(next.clone(), limit).await
            };
            let n_after;
            (n_after, keys) = match read {
                Err(_) if !entries.is_empty() => break,
                read => read?,
            };
            let n_keys = n_left.saturating_sub(n_after);
            entries.extend(branch.map(|prefix| Entry::Folder { prefix, n_keys }));
            (rest, n_left) = (next, n_after);
        }
        entries.push(Entry::Gap { from: rest, to: self.to.clone(), n_keys: n_left });
        Ok(entries)
    }

    /// Like [`Reader::read`] from `next`, but counts only the `branch` that ends there. `n_left` includes that branch.
    async fn seek(
        &mut self,
        seeker: &mut Seeker,
        branch: Option<&[u8]>,
        next: &[u8],
        limit: i64,
        mut n_left: u64,
    ) -> Result<(u64, Vec<KeyRow>), ReadError> {
        let to = Some(self.to.clone()).filter(|to| *to != [0]);
        if let Some(branch) = branch {
            seeker.pass(branch);
            let end = to.as_deref().map_or(next, |to| next.min(to));
            let (n_keys, _) = self.read_window(branch.to_vec(), end.to_vec(), 1).await?;
            n_left = n_left.saturating_sub(n_keys);
        }
        if n_left > Seeker::KEYS_MIN {
            // In a run of keys, a window should hold many.
            let n_too_narrow = if branch.is_some() { 0 } else { 3 };
            for end in seeker.window_ends(next, to.as_deref()).into_iter().skip(n_too_narrow) {
                let (_, keys) = self.read_window(next.to_vec(), end.to_vec(), limit).await?;
                if !keys.is_empty() {
                    return Ok((n_left, keys));
                }
            }
        }
        self.read(next.to_vec(), limit).await
    }

    /// Finds a start key with at most one page of keys after it. The cost of a count grows with the number of keys
    /// after the start key, so the search works from the end, where most counts are small.
    async fn last_page_start(
        &mut self,
        prefix: &[u8],
        first: Vec<u8>,
        n_all: u64,
    ) -> Result<Vec<u8>, ReadError> {
        let page_size = PAGE_ENTRIES as u64;
        // The search extends `base` byte by byte. The candidates for the start key are the keys that begin with `base`.
        // `first` is the lowest candidate, `n_left` counts the keys from `first` to the end of the range, and
        // `n_after` counts the keys after the last candidate.
        let (mut base, mut first, mut n_left, mut n_after) = (prefix.to_vec(), first, n_all, 0);
        while n_left > page_size
            && base.len() < prefix.len() + DEPTH_MAX
            && first.starts_with(&base)
        {
            let Some(first_byte) = first.get(base.len()).copied() else {
                // The base is itself a key, and the others follow it.
                let from = joined(&base, 0);
                let (n_keys, keys) = self.read(from, 1).await?;
                let Some(key) = keys.into_iter().next() else { break };
                (n_left, first) = (n_keys, key.key);
                continue;
            };
            let above_first = u16::from(first_byte) + 1;
            let n_above_first = self.count_from(&base, above_first).await?;
            if n_above_first == n_after {
                // All candidates continue with the same byte.
                base.push(first_byte);
                continue;
            }
            // Find the highest next byte of any candidate. If more than a page of keys start there, descend into it.
            // Otherwise find `page_byte`, the lowest byte from which at most a page of keys remain.
            let highest =
                self.last_byte_where(&base, (above_first, 256), |n_keys| n_keys > n_after).await?;
            let n_highest = self.count_from(&base, highest).await?;
            let next_byte = if n_highest > page_size {
                highest
            } else {
                let exceeds_page = |n_keys| n_keys > page_size;
                let page_byte = match exceeds_page(n_above_first) {
                    true => {
                        self.last_byte_where(&base, (above_first, highest), exceeds_page).await? + 1
                    }
                    false => above_first,
                };
                let n_page = self.count_from(&base, page_byte).await?;
                if n_page * 4 >= page_size {
                    return Ok(joined(&base, page_byte));
                }
                // That is less than a quarter of a page, so descend into the preceding byte.
                n_after = n_page;
                page_byte - 1
            };
            let (n_keys, keys) = self.read(joined(&base, next_byte), 1).await?;
            let Some(key) = keys.into_iter().next() else { break };
            base = joined(&base, next_byte);
            (n_left, first) = (n_keys, key.key);
        }
        Ok(base)
    }

    /// Binary search for the last byte value whose key count satisfies `holds`. `holds` must be true at `low` and false
    /// at `high`.
    async fn last_byte_where(
        &mut self,
        base: &[u8],
        (mut low, mut high): (u16, u16),
        holds: impl Fn(u64) -> bool,
    ) -> Result<u16, ReadError> {
        while low + 1 < high {
            let middle = low.midpoint(high);
            if holds(self.count_from(base, middle).await?) {
                low = middle;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// The number of keys from `base` plus `byte` to the end of the range. `byte` may be 256.
    async fn count_from(&mut self, base: &[u8], byte: u16) -> Result<u64, ReadError> {
        if byte > 255 {
            // Count from just past all keys that start with the base.
            let end = prefix_end(base).to_vec();
            let is_end = end == [0] || (self.to != [0] && end >= self.to);
            return if is_end { Ok(0) } else { Ok(self.read(end, 1).await?.0) };
        }
        let from = joined(base, byte);
        if self.to != [0] && from >= self.to {
            return Ok(0);
        }
        Ok(self.read(from, 1).await?.0)
    }
}

/// The part of an ordered list from `from` up to, but not including, `to`. As in etcd, a zero byte means no end.
pub fn in_range<'a>(
    entries: &'a [quorate_keyspace::Entry],
    from: &[u8],
    to: &[u8],
) -> &'a [quorate_keyspace::Entry] {
    let rest = &entries[entries.partition_point(|entry| &entry.key[..] < from)..];
    &rest[..rest.partition_point(|entry| to == [0] || &entry.key[..] < to)]
}

/// `base` followed by `byte`. For 256, the first key after all that start with `base`.
fn joined(base: &[u8], byte: u16) -> Vec<u8> {
    match u8::try_from(byte) {
        Ok(byte) => [base, &[byte]].concat(),
        Err(_) => prefix_end(base).to_vec(),
    }
}

/// The smallest key after this one.
fn key_after(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A branch ends with its slash; a slash right after the prefix belongs to the name.
    #[test]
    fn branches() {
        let branch = |prefix: &str, key: &str| {
            branch_of(prefix.as_bytes(), key.as_bytes()).map(|b| String::from_utf8(b).unwrap())
        };
        assert_eq!(branch("", "/registry/pods/a").as_deref(), Some("/registry/"));
        assert_eq!(branch("/registry/", "/registry/pods/a").as_deref(), Some("/registry/pods/"));
        assert_eq!(branch("/registry/pods/", "/registry/pods/a"), None);
        assert_eq!(branch("", "plain"), None);
        assert_eq!(branch("a", "a"), None, "the prefix itself may be a key");
        let longest = "a/".repeat(PREFIX_BYTES_MAX / 2);
        let key = longest.repeat(2);
        assert_eq!(branch(&longest[2..], &key).as_ref(), Some(&longest));
        assert_eq!(branch(&longest, &key), None);
    }
}
