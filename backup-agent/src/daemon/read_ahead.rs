//! Reads a watch in the background, so that each change is timestamped on arrival even while the stores are down. The queue is bounded:
//! when it is full, reading pauses and the cluster's history is the buffer.

use std::sync::Arc;

use jiff::Timestamp;
use prost::Message;
use quorate_client::proto::etcdserverpb::WatchResponse;
use quorate_client::{ClientError, Watcher};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;

/// Queue limit, in messages.
const WAITING_MAX: usize = 4096;
/// Queue limit, in KiB. It equals the maximum size of a delta.
const ROOM_KIB: u32 = 16 << 10;

pub struct Seen {
    pub at: Timestamp,
    /// An error is always the last message.
    pub message: Result<WatchResponse, ClientError>,
    /// This message's share of `ROOM_KIB`.
    _room: OwnedSemaphorePermit,
}

pub struct ReadAhead {
    queue: mpsc::Receiver<Seen>,
    _reader: JoinSet<()>,
}

impl ReadAhead {
    pub fn of(watcher: Watcher) -> Self {
        let (sender, queue) = mpsc::channel(WAITING_MAX);
        let mut reader = JoinSet::new();
        reader.spawn(read(watcher, sender));
        Self { queue, _reader: reader }
    }

    /// Returns `None` when the watch has ended.
    pub async fn next(&mut self) -> Option<Seen> {
        self.queue.recv().await
    }
}

async fn read(mut watcher: Watcher, queue: mpsc::Sender<Seen>) {
    let room = Arc::new(Semaphore::new(ROOM_KIB as usize));
    while let Some(message) = watcher.next().await {
        let at = Timestamp::now();
        let n_bytes = message.as_ref().map_or(0, Message::encoded_len);
        let n_kib = u32::try_from(n_bytes / 1024).unwrap_or(ROOM_KIB).clamp(1, ROOM_KIB);
        // The semaphore is never closed.
        let Ok(part) = Arc::clone(&room).acquire_many_owned(n_kib).await else { return };
        let is_last = message.is_err();
        if queue.send(Seen { at, message, _room: part }).await.is_err() || is_last {
            return;
        }
    }
}
