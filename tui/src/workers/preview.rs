//! Measures the prefix that is selected in the key tree. Nobody has asked for this, so it reads little.

use std::time::Duration;

use quorate_client::prefix_end;
use quorate_client::proto::etcdserverpb as pb;

use super::Source;
use super::prefix::{branch_of, in_range};
use super::source::ReadError;
use crate::query::{PrefixPart, PrefixSize};

/// Longer than the interval at which a held key repeats, so a row that the selection only passes is cancelled before
/// it is read.
const SELECTION_PAUSE: Duration = Duration::from_millis(120);

/// No further page is requested after this many bytes.
const BYTES_MAX: u64 = 4 << 20;
/// etcd cannot limit a response by size, so the pages start small, and stay small.
const FIRST_LIMIT: i64 = 2;
const LIMIT_MAX: i64 = 32;
/// More than a pane can show.
const PARTS_MAX: usize = 100;

pub async fn wait_for_selection_to_rest() {
    tokio::time::sleep(SELECTION_PAUSE).await;
}

pub async fn size_in_cluster(source: &mut Source, prefix: &[u8]) -> Result<PrefixSize, ReadError> {
    let mut size = PrefixSize::default();
    let mut request = pb::RangeRequest {
        key: prefix.to_vec().into(),
        range_end: prefix_end(prefix),
        limit: FIRST_LIMIT,
        serializable: true,
        ..Default::default()
    };
    loop {
        let page = source.scan(request.clone()).await?;
        for pair in &page.kvs {
            add(&mut size, prefix, &pair.key, pair.value.len() as u64);
        }
        size.n_unread = page.count.unsigned_abs().saturating_sub(page.kvs.len() as u64);
        let is_enough = size.bytes >= BYTES_MAX || size.n_keys >= PrefixSize::KEYS_MAX;
        let Some(last) = page.kvs.last().filter(|_| page.more && !is_enough) else {
            return Ok(largest_first(size));
        };
        request.key = [&last.key[..], &[0]].concat().into();
        request.limit = (request.limit * 2).min(LIMIT_MAX);
    }
}

/// The index of a file has every size, so this reads nothing.
pub fn size_in_index(index: &[quorate_keyspace::Entry], prefix: &[u8]) -> PrefixSize {
    let mut size = PrefixSize::default();
    for entry in in_range(index, prefix, &prefix_end(prefix)) {
        add(&mut size, prefix, &entry.key, entry.size);
        if size.parts.len() > 2 * PARTS_MAX {
            // The last part may still grow.
            let last = size.parts.pop();
            size = largest_first(size);
            size.parts.extend(last);
        }
    }
    largest_first(size)
}

/// The keys must come in order.
fn add(size: &mut PrefixSize, prefix: &[u8], key: &[u8], value_bytes: u64) {
    let bytes = key.len() as u64 + value_bytes;
    size.n_keys += 1;
    size.bytes += bytes;
    let path = branch_of(prefix, key).unwrap_or_else(|| key.to_vec());
    match size.parts.last_mut().filter(|part| part.path == path) {
        Some(part) => {
            part.n_keys += 1;
            part.bytes += bytes;
        }
        None => size.parts.push(PrefixPart { path, n_keys: 1, bytes }),
    }
}

fn largest_first(mut size: PrefixSize) -> PrefixSize {
    size.parts.sort_by_key(|part| std::cmp::Reverse(part.bytes));
    size.parts.truncate(PARTS_MAX);
    size
}
