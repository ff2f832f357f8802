//! What a deleted key held last. A server keeps old revisions, but lists none by key. The newest of them are read whole, by a watch that
//! begins in the past; in those before, the key is looked for here and there, first closely and in ever longer steps, then at even
//! distances.

use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::mvccpb;
use quorate_client::{Client, ClientError, WatchOptions};

use super::Source;
use super::query_worker::held;
use super::source::ReadError;
use crate::query::{Deleted, KeyValue};

/// Revisions that are read whole. More would cost the member much, since it reads all keys for it.
const WHOLE: i64 = 10_000;

/// Pause between the two answers of a member that it has told everything: of some releases of etcd the first one is no proof.
const CALM: Duration = Duration::from_millis(250);

/// What is not read whole by then is looked through.
const WHOLE_LIMIT: Duration = Duration::from_secs(5);

/// Looks at even distances, where the steps have passed over a key that did not live long.
const LOOKS: i64 = 64;

/// What was seen at a revision.
enum Seen {
    Value(KeyValue),
    Nothing,
    Compacted,
}

/// What the key held last, as far as the history that is left tells.
pub(super) async fn deleted(source: &mut Source, key: &[u8]) -> Result<Option<Deleted>, ReadError> {
    let request =
        pb::RangeRequest { key: key.to_vec().into(), count_only: true, ..Default::default() };
    let now = source.range(request).await?.header.map_or(0, |header| header.revision);
    let from = (now - WHOLE).max(1);
    let member = source.best().await?;
    let whole = newest(&member, key, from, now);
    match tokio::time::timeout(WHOLE_LIMIT, whole).await {
        Ok(Ok(Some(found))) => Ok(Some(found)),
        Ok(Ok(None)) => looked_for(source, key, from).await,
        Ok(Err(_)) | Err(_) => looked_for(source, key, now).await,
    }
}

/// The last deletion between two revisions, from everything that happened to the key there.
async fn newest(
    member: &Client,
    key: &[u8],
    from: i64,
    to: i64,
) -> Result<Option<Deleted>, ClientError> {
    let mut options = WatchOptions {
        key: key.to_vec().into(),
        start_revision: from,
        prev_kv: true,
        fragment: true,
        ..WatchOptions::default()
    };
    let mut watcher = member.watch().start(options.clone());
    let (mut last, mut n_calm) = (None, 0);
    while n_calm < 2 {
        let message = match watcher.next().await {
            Some(Ok(message)) => message,
            Some(Err(ClientError::Compacted { compact_revision })) => {
                options.start_revision = compact_revision;
                watcher = member.watch().start(options.clone());
                continue;
            }
            Some(Err(error)) => return Err(error),
            None => break,
        };
        let is_told = message.header.is_some_and(|header| header.revision >= to);
        if !message.events.is_empty() {
            n_calm = 0;
            last = message.events.into_iter().next_back();
        } else if is_told && !message.created {
            n_calm += 1;
        }
        tokio::time::sleep(CALM).await;
        if let Some(progress) = watcher.progress() {
            progress.request();
        }
    }
    let deletion = last.filter(|event| event.r#type() == mvccpb::event::EventType::Delete);
    let pair = deletion.and_then(|event| Some((event.kv?.mod_revision, event.prev_kv?)));
    Ok(pair.map(|(at, was)| Deleted { value: held(was, false), at, is_last: true }))
}

/// Looks for a life of the key before a revision.
async fn looked_for(
    source: &mut Source,
    key: &[u8],
    before: i64,
) -> Result<Option<Deleted>, ReadError> {
    // The first revision that can be read, less one; and the oldest one at which the key was looked for and not found.
    let (mut floor, mut gone, mut step) = (0, before, 1);
    while gone - step > floor {
        match look(source, key, gone - step).await? {
            Seen::Value(value) => return boundary(source, key, value, gone - step, gone).await,
            Seen::Nothing => (gone, step) = (gone - step, step * 2),
            Seen::Compacted => floor = gone - step,
        }
        if floor > 0 {
            break;
        }
    }
    let mut lowest = gone;
    while lowest - floor > 1 {
        let middle = floor + (lowest - floor) / 2;
        match look(source, key, middle).await? {
            Seen::Value(value) => return boundary(source, key, value, middle, lowest).await,
            Seen::Nothing => lowest = middle,
            Seen::Compacted => floor = middle,
        }
    }
    let mut above = before;
    for n in 1..LOOKS {
        let at = before - (before - lowest) * n / LOOKS;
        if at < above
            && let Seen::Value(value) = look(source, key, at).await?
        {
            return boundary(source, key, value, at, above).await;
        }
        above = at;
    }
    Ok(None)
}

/// Between a revision that has the key and a later one that has not: the deletion, and what stood there before it.
async fn boundary(
    source: &mut Source,
    key: &[u8],
    mut value: KeyValue,
    mut there: i64,
    mut gone: i64,
) -> Result<Option<Deleted>, ReadError> {
    while gone - there > 1 {
        let middle = there + (gone - there) / 2;
        match look(source, key, middle).await? {
            Seen::Value(later) => (value, there) = (later, middle),
            Seen::Nothing => gone = middle,
            // Only just: what was found is read no further.
            Seen::Compacted => break,
        }
    }
    Ok(Some(Deleted { value, at: gone, is_last: false }))
}

async fn look(source: &mut Source, key: &[u8], revision: i64) -> Result<Seen, ReadError> {
    let key = key.to_vec().into();
    // History does not change: any member may tell it.
    let request = pb::RangeRequest { key, revision, serializable: true, ..Default::default() };
    match source.range(request).await {
        Ok(answer) => Ok(match answer.kvs.into_iter().next() {
            Some(kv) => Seen::Value(held(kv, false)),
            None => Seen::Nothing,
        }),
        Err(ReadError::Compacted) => Ok(Seen::Compacted),
        Err(error) => Err(error),
    }
}
