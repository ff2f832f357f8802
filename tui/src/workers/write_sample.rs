//! Samples a cluster's writes with a short watch, because etcd does not count requests by prefix.
//!
//! The watch starts at the current revision, so it reads no history. It ends as soon as it reaches its limit on time,
//! events or bytes, so its cost does not grow with the write rate.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use quorate_client::{Client, WatchOptions};
use tokio::time::{timeout, timeout_at};

use crate::query::{SampledPrefix, WriteSample};

const TIME_MAX: Duration = Duration::from_secs(2);
const WRITES_MAX: u64 = 2_000;
const BYTES_MAX: u64 = 4 << 20;

/// How long the member may take to create the watch.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);

const PREFIXES_MAX: usize = 50;
const PREFIX_BYTES_MAX: usize = 64;

pub(super) async fn write_sample(member: &Client) -> Result<WriteSample, String> {
    let all_keys =
        WatchOptions { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    let mut watcher = member.watch().start(all_keys);
    let created = timeout(CREATE_TIMEOUT, watcher.next()).await.ok().flatten();
    created.ok_or("the member did not create the watch")?.map_err(|error| error.message())?;
    let start = Instant::now();
    // The number of writes and their bytes, by prefix.
    let mut groups = BTreeMap::<Vec<u8>, (u64, u64)>::new();
    let (mut writes, mut bytes) = (0, 0);
    while writes < WRITES_MAX && bytes < BYTES_MAX {
        let Ok(Some(message)) = timeout_at((start + TIME_MAX).into(), watcher.next()).await else {
            break;
        };
        let events = message.map_err(|error| error.message())?.events;
        for kv in events.into_iter().filter_map(|event| event.kv) {
            let size = (kv.key.len() + kv.value.len()) as u64;
            let group = groups.entry(group_of(&kv.key).to_vec()).or_default();
            *group = (group.0 + 1, group.1 + size);
            (writes, bytes) = (writes + 1, bytes + size);
        }
    }
    let row = |(prefix, (writes, bytes))| SampledPrefix { prefix, writes, bytes };
    let mut prefixes: Vec<_> = groups.into_iter().map(row).collect();
    // Rank by the larger of two shares, of all writes and of all bytes (cross-multiplied to avoid division). A prefix
    // with few but large writes is as interesting as one with many.
    prefixes.sort_by_key(|row| Reverse((row.writes * bytes).max(row.bytes * writes)));
    prefixes.truncate(PREFIXES_MAX);
    Ok(WriteSample { at: Timestamp::now(), duration: start.elapsed(), writes, bytes, prefixes })
}

/// Groups keys as Quorate's statistics do: by the first two directories. A key without a directory is cut at its first
/// digit.
fn group_of(key: &[u8]) -> &[u8] {
    let key = &key[..key.len().min(PREFIX_BYTES_MAX)];
    let mut directory_ends = (2..=key.len()).filter(|end| key[end - 1] == b'/');
    match (directory_ends.next(), directory_ends.next()) {
        (_, Some(end)) | (Some(end), None) => &key[..end],
        (None, None) => key.split(u8::is_ascii_digit).next().unwrap_or(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_grouped_like_quorates_statistics() {
        let keys = ["/registry/pods/default/web-1", "/big/17", "session:1234", "/colour", ""];
        let groups = ["/registry/pods/", "/big/", "session:", "/colour", ""];
        assert_eq!(keys.map(|key| group_of(key.as_bytes())), groups.map(str::as_bytes));
    }
}
