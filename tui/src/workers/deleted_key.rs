//! Finds the last value of a deleted key. Servers keep old revisions but cannot list them by key. So the recent history
//! is scanned in full with a watch that starts in the past. Older history is sampled, first at exponentially growing
//! distances and then at even intervals.

use std::time::Duration;

use quorate_client::Client;
use quorate_client::proto::etcdserverpb as pb;
use quorate_keyspace::{Change, ChangeKind, Error, LiveView, Progress, Selection, View};

use super::Source;
use super::query_worker::to_key_value;
use super::source::ReadError;
use crate::query::{Deleted, Found, KeyValue};

/// The number of revisions scanned in full. More would be expensive, because the member reads all keys in the range.
const FULL_SCAN_REVISIONS: i64 = 10_000;

/// If the full scan takes longer than this, fall back to sampling.
const FULL_SCAN_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of evenly spaced samples, which catch short-lived keys that the exponential steps skipped.
const SAMPLES: i64 = 64;

/// The key's last value, as far as the remaining history shows.
pub(super) async fn deleted(source: &mut Source, key: &[u8]) -> Result<Option<Deleted>, ReadError> {
    let request =
        pb::RangeRequest { key: key.to_vec().into(), count_only: true, ..Default::default() };
    let current = source.range(request).await?.header.map_or(0, |header| header.revision);
    let from = (current - FULL_SCAN_REVISIONS).max(1);
    let member = source.best().await?;
    let full_scan = Box::pin(last_deletion(&member, key, from));
    let failure = match tokio::time::timeout(FULL_SCAN_TIMEOUT, full_scan).await {
        Ok(Ok(Some(at))) => {
            return Ok(match key_state_at(source, key, at - 1).await? {
                Found::Value(value) => Some(Deleted { value, at, is_last: true }),
                Found::Nothing | Found::Compacted => None,
            });
        }
        Ok(Ok(None)) => return sample_history(source, key, from).await,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no result within {FULL_SCAN_TIMEOUT:?}"),
    };
    // Samples can miss a short-lived key.
    let unknown = format!("the key does not exist, and its history could not be read: {failure}");
    sample_history(source, key, current).await?.map(Some).ok_or(ReadError::Failed(unknown))
}

/// The revision of the key's last change after `after`, if that is a deletion.
async fn last_deletion(member: &Client, key: &[u8], after: i64) -> Result<Option<i64>, Error> {
    let selection = Selection::key(key.to_vec().into());
    let view = View::Live(LiveView::best_effort(member, &selection).await?);
    let note = |last: &mut Option<i64>, change: Change<'_>| {
        *last = (change.kind == ChangeKind::Deleted).then_some(change.revision);
    };
    Ok(view.fold_changes(&selection, after, &Progress::default(), None, note).await?.0)
}

/// Samples the history before revision `newest` for a version of the key.
async fn sample_history(
    source: &mut Source,
    key: &[u8],
    newest: i64,
) -> Result<Option<Deleted>, ReadError> {
    // The readable history starts between these two: `compacted` is the newest revision known to be compacted, or 0,
    // and `oldest` is the oldest revision read so far. No read has found the key yet.
    let (mut compacted, mut oldest) = (0, newest);
    // Step back at doubling distances, so that a recent deletion takes few reads.
    let mut step = 1;
    while compacted == 0 && oldest > step {
        let at = oldest - step;
        match key_state_at(source, key, at).await? {
            Found::Value(value) => return find_deletion(source, key, value, at, oldest).await,
            Found::Nothing => (oldest, step) = (at, step * 2),
            Found::Compacted => compacted = at,
        }
    }
    // The last step overshot the start of the history. Bisect for that start, and look for the key on the way.
    while oldest - compacted > 1 {
        let at = compacted + (oldest - compacted) / 2;
        match key_state_at(source, key, at).await? {
            Found::Value(value) => return find_deletion(source, key, value, at, oldest).await,
            Found::Nothing => oldest = at,
            Found::Compacted => compacted = at,
        }
    }
    sample_evenly(source, key, oldest, newest).await
}

/// Samples the history at even intervals, from `newest` back to `oldest`.
async fn sample_evenly(
    source: &mut Source,
    key: &[u8],
    oldest: i64,
    newest: i64,
) -> Result<Option<Deleted>, ReadError> {
    let mut previous = newest;
    for n in 1..SAMPLES {
        let at = newest - (newest - oldest) * n / SAMPLES;
        if at < previous
            && let Found::Value(value) = key_state_at(source, key, at).await?
        {
            return find_deletion(source, key, value, at, previous).await;
        }
        previous = at;
    }
    Ok(None)
}

/// Bisects between a revision that has the key and a later one that does not, to find the deletion and last value.
async fn find_deletion(
    source: &mut Source,
    key: &[u8],
    mut value: KeyValue,
    mut present: i64,
    mut absent: i64,
) -> Result<Option<Deleted>, ReadError> {
    while absent - present > 1 {
        let middle = present + (absent - present) / 2;
        match key_state_at(source, key, middle).await? {
            Found::Value(later) => (value, present) = (later, middle),
            Found::Nothing => absent = middle,
            // A compaction just ran, so keep what was found so far.
            Found::Compacted => break,
        }
    }
    // Not certainly the last deletion: the key may have been recreated and deleted again between two samples.
    Ok(Some(Deleted { value, at: absent, is_last: false }))
}

async fn key_state_at(source: &mut Source, key: &[u8], revision: i64) -> Result<Found, ReadError> {
    let key = key.to_vec().into();
    // History is immutable, so any member can serve it.
    let request = pb::RangeRequest { key, revision, serializable: true, ..Default::default() };
    match source.scan(request).await {
        Ok(response) => Ok(match response.kvs.into_iter().next() {
            Some(kv) => Found::Value(to_key_value(kv, false)),
            None => Found::Nothing,
        }),
        Err(ReadError::Compacted) => Ok(Found::Compacted),
        Err(error) => Err(error),
    }
}
