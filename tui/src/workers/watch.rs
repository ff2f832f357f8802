//! Streams key changes. A hung member keeps its connections open for a long time, so the watch sends progress requests
//! and switches members when they go unanswered.

use std::time::{Duration, Instant};

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::mvccpb;
use quorate_client::{Client, ClientError, WatchOptions, Watcher, prefix_end};

use super::tasks::Replier;
use crate::query::{Change, Reply, WatchUpdate};

/// The delay before restarting a watch after a compaction.
const RESTART_DELAY: Duration = Duration::from_millis(200);

/// The interval between progress requests.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Switch members after this long without a message.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Each further member gets twice as long, up to this. A large deletion is one message, which every member sends slowly.
const PATIENCE_MAX: Duration = Duration::from_secs(80);

/// Sends the changes from `revision` on (0 means now) until the task is cancelled. A slow screen applies backpressure
/// instead of growing a queue.
pub(super) async fn watch(client: &Client, prefix: Vec<u8>, revision: i64, replier: &Replier) {
    // `is_silent` is true until the first message, and again while the member does not respond.
    let (mut start_at, mut is_silent) = (revision, true);
    loop {
        let options = WatchOptions {
            key: if prefix.is_empty() { vec![0] } else { prefix.clone() }.into(),
            range_end: prefix_end(&prefix),
            start_revision: start_at,
            ..WatchOptions::default()
        };
        let mut watcher = client.watch().start(options);
        // A watch that starts in the past may be slow to send its first events, so it stays on its member until then.
        let mut may_switch = start_at == 0;
        let mut patience = IDLE_TIMEOUT;
        while let Some(message) =
            next_message(&mut watcher, replier, &mut is_silent, may_switch, &mut patience).await
        {
            let was_silent = std::mem::take(&mut is_silent);
            if message.as_ref().is_ok_and(|message| !message.created) {
                may_switch = true;
                patience = IDLE_TIMEOUT;
            }
            let reply = match message {
                Ok(message) if message.events.is_empty() => {
                    if was_silent && !replier.send(Ok(Reply::Watch(WatchUpdate::Begun))).await {
                        return;
                    }
                    Ok(Reply::Watch(WatchUpdate::Reached(watcher.next_revision())))
                }
                Ok(message) => Ok(Reply::Watch(WatchUpdate::Changes(
                    message.events.into_iter().filter_map(change).collect(),
                ))),
                Err(ClientError::Compacted { compact_revision }) => {
                    start_at = compact_revision;
                    Ok(Reply::Watch(WatchUpdate::Missed { from: compact_revision }))
                }
                Err(error) => Err(error.message()),
            };
            let is_over = reply.is_err();
            if !replier.send(reply).await || is_over {
                return;
            }
        }
        tokio::time::sleep(RESTART_DELAY).await;
    }
}

/// Waits for the next message. After `IDLE_TIMEOUT` without one, sets `is_silent` and notifies the screen. After
/// `patience`, if `may_switch`, moves the watch to another member.
async fn next_message(
    watcher: &mut Watcher,
    replier: &Replier,
    is_silent: &mut bool,
    may_switch: bool,
    patience: &mut Duration,
) -> Option<Result<pb::WatchResponse, ClientError>> {
    loop {
        let (progress, since) = (watcher.progress(), Instant::now());
        {
            let mut next = std::pin::pin!(watcher.next());
            loop {
                tokio::select! {
                    message = &mut next => return message,
                    () = tokio::time::sleep(PROGRESS_INTERVAL) => {}
                }
                // A closed stream accepts no request. The watcher is then already looking for another member.
                let is_progress_requested =
                    progress.as_ref().is_some_and(|progress| progress.request());
                if since.elapsed() < IDLE_TIMEOUT {
                    continue;
                }
                if !std::mem::replace(is_silent, true) {
                    replier.send(Ok(Reply::Watch(WatchUpdate::Silent))).await;
                }
                if is_progress_requested && may_switch && since.elapsed() >= *patience {
                    break;
                }
            }
        }
        watcher.move_on();
        *patience = PATIENCE_MAX.min(*patience * 2);
    }
}

fn change(event: mvccpb::Event) -> Option<Change> {
    let is_delete = event.r#type() == mvccpb::event::EventType::Delete;
    let kv = event.kv?;
    Some(Change {
        revision: kv.mod_revision,
        key: kv.key.to_vec(),
        is_delete,
        size: kv.value.len() as u64,
        version: kv.version,
    })
}
