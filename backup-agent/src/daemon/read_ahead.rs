//! Reads a watch in the background, so that each change is timestamped on arrival even while the stores are down. The
//! queue is bounded. When it is full, reading pauses, and the unread changes remain in the cluster's history until
//! reading resumes.

use std::sync::Arc;

use jiff::Timestamp;
use prost::Message;
use quorate_client::proto::etcdserverpb::WatchResponse;
use quorate_client::{ClientError, Watcher};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;

const QUEUE_MAX_MESSAGES: usize = 4096;
/// Equals the maximum size of a delta.
const QUEUE_MAX_KIB: u32 = 16 << 10;

pub struct ReceivedMessage {
    pub at: Timestamp,
    /// An error is always the last message.
    pub message: Result<WatchResponse, ClientError>,
    /// This message's share of `QUEUE_MAX_KIB`.
    _permit: OwnedSemaphorePermit,
}

pub struct ReadAhead {
    queue: mpsc::Receiver<ReceivedMessage>,
    _reader: JoinSet<()>,
}

impl ReadAhead {
    pub fn of(watcher: Watcher) -> Self {
        let (sender, queue) = mpsc::channel(QUEUE_MAX_MESSAGES);
        let mut reader = JoinSet::new();
        reader.spawn(read(watcher, sender));
        Self { queue, _reader: reader }
    }

    /// Returns `None` when the watch has ended.
    pub async fn next(&mut self) -> Option<ReceivedMessage> {
        self.queue.recv().await
    }
}

async fn read(mut watcher: Watcher, queue: mpsc::Sender<ReceivedMessage>) {
    let budget = Arc::new(Semaphore::new(QUEUE_MAX_KIB as usize));
    while let Some(message) = watcher.next().await {
        let at = Timestamp::now();
        let n_bytes = message.as_ref().map_or(0, Message::encoded_len);
        let n_kib = u32::try_from(n_bytes / 1024).unwrap_or(QUEUE_MAX_KIB).clamp(1, QUEUE_MAX_KIB);
        // The semaphore is never closed.
        let Ok(permit) = Arc::clone(&budget).acquire_many_owned(n_kib).await else { return };
        let is_last = message.is_err();
        if queue.send(ReceivedMessage { at, message, _permit: permit }).await.is_err() || is_last {
            return;
        }
    }
}
