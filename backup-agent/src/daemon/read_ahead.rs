//! Reads a watch in the background, so that each change is timestamped on arrival even while the stores are down or slow.
//! A watch that is not read falls behind, and a compaction then ends it.
//!
//! The queue is bounded, first in memory and then on disk. When it is full, reading pauses, and the unread changes remain
//! in the cluster's history until reading resumes.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use jiff::Timestamp;
use prost::Message;
use quorate_backup::system::space::free_bytes;
use quorate_client::proto::etcdserverpb::WatchResponse;
use quorate_client::{ClientError, Watcher};
use quorate_files::durable::{create_private_dir, create_private_file};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;

/// Equals the maximum size of a delta. A message counts as at least 1 KiB.
const MEMORY_MAX_KIB: u32 = 16 << 10;
const DISK_MAX_KIB: u32 = 1 << 20;
/// A file is freed only when all of its messages are read, so the queue uses several.
const SEGMENT_BYTES: u64 = 64 << 20;
/// The disk may be the member's too.
const FREE_BYTES_MIN: u64 = 1 << 30;

pub struct ReceivedMessage {
    pub at: Timestamp,
    /// An error is always the last message.
    pub message: Result<WatchResponse, ClientError>,
}

struct Queued {
    at: Timestamp,
    body: Body,
    /// This message's share of the memory or the disk.
    _permit: OwnedSemaphorePermit,
}

enum Body {
    Memory(Box<Result<WatchResponse, ClientError>>),
    Disk { file: Arc<File>, offset: u64, n_bytes: usize },
}

pub struct ReadAhead {
    queue: mpsc::Receiver<Queued>,
    is_unbroken: Arc<AtomicBool>,
    _reader: JoinSet<()>,
}

impl ReadAhead {
    pub fn of(watcher: Watcher, spool_dir: &Path) -> Self {
        let (sender, queue) = mpsc::channel((MEMORY_MAX_KIB + DISK_MAX_KIB) as usize);
        let (mut reader, is_unbroken) = (JoinSet::new(), Arc::new(AtomicBool::new(true)));
        reader.spawn(read(watcher, sender, Overflow::new(spool_dir), Arc::clone(&is_unbroken)));
        Self { queue, is_unbroken, _reader: reader }
    }

    /// Whether the watch is known to have stayed on one connection until now, however much of it is still queued.
    pub fn is_unbroken(&self) -> bool {
        self.is_unbroken.load(Ordering::Relaxed)
    }

    /// Returns `None` when the watch has ended.
    pub async fn next(&mut self) -> Option<ReceivedMessage> {
        let Queued { at, body, .. } = self.queue.recv().await?;
        let message = body
            .load()
            .inspect_err(|error| tracing::error!(%error, "cannot read the queued changes"));
        Some(ReceivedMessage { at, message: message.ok()? })
    }
}

impl Body {
    fn load(self) -> std::io::Result<Result<WatchResponse, ClientError>> {
        match self {
            Self::Memory(message) => Ok(*message),
            Self::Disk { file, offset, n_bytes } => {
                let mut bytes = vec![0; n_bytes];
                file.read_exact_at(&mut bytes, offset)?;
                Ok(Ok(WatchResponse::decode(Bytes::from(bytes))?))
            }
        }
    }
}

async fn read(
    mut watcher: Watcher,
    queue: mpsc::Sender<Queued>,
    mut overflow: Overflow,
    is_unbroken: Arc<AtomicBool>,
) {
    let memory = Arc::new(Semaphore::new(MEMORY_MAX_KIB as usize));
    let mut is_first = true;
    while let Some(message) = watcher.next().await {
        let at = Timestamp::now();
        // The client reconnects automatically, and then yields another `created` response.
        if message.as_ref().map_or(true, |response| response.created && !is_first) {
            is_unbroken.store(false, Ordering::Relaxed);
        }
        is_first = false;
        let n_bytes = message.as_ref().map_or(0, Message::encoded_len);
        let n_kib = u32::try_from(n_bytes.div_ceil(1024)).unwrap_or(u32::MAX).max(1);
        let (is_last, in_memory) = (message.is_err(), n_kib.min(MEMORY_MAX_KIB));
        let (body, permit) =
            if let Ok(permit) = Arc::clone(&memory).try_acquire_many_owned(in_memory) {
                (Body::Memory(Box::new(message)), permit)
            } else if let Some(stored) =
                message.as_ref().ok().and_then(|response| overflow.store(response, n_kib))
            {
                stored
            } else {
                // The end of the connection would go unnoticed during the pause.
                is_unbroken.store(false, Ordering::Relaxed);
                // The semaphore is never closed.
                let Ok(permit) = Arc::clone(&memory).acquire_many_owned(in_memory).await else {
                    return;
                };
                (Body::Memory(Box::new(message)), permit)
            };
        if queue.send(Queued { at, body, _permit: permit }).await.is_err() || is_last {
            break;
        }
    }
    is_unbroken.store(false, Ordering::Relaxed);
}

/// Holds messages in files without a name, which disappear with their last message or with the process.
struct Overflow {
    directory: PathBuf,
    budget: Arc<Semaphore>,
    segment: Weak<File>,
    offset: u64,
}

impl Overflow {
    fn new(directory: &Path) -> Self {
        let budget = Arc::new(Semaphore::new(DISK_MAX_KIB as usize));
        Self { directory: directory.to_owned(), budget, segment: Weak::new(), offset: 0 }
    }

    /// `None` if there is no room, or the disk fails.
    fn store(
        &mut self,
        response: &WatchResponse,
        n_kib: u32,
    ) -> Option<(Body, OwnedSemaphorePermit)> {
        let permit = Arc::clone(&self.budget).try_acquire_many_owned(n_kib).ok()?;
        let current = self.segment.upgrade().filter(|_| self.offset < SEGMENT_BYTES);
        let file = current.or_else(|| self.start_segment())?;
        let (bytes, offset) = (response.encode_to_vec(), self.offset);
        file.write_all_at(&bytes, offset).ok()?;
        self.offset += bytes.len() as u64;
        Some((Body::Disk { file, offset, n_bytes: bytes.len() }, permit))
    }

    fn start_segment(&mut self) -> Option<Arc<File>> {
        free_bytes(&self.directory).ok().filter(|free| *free >= FREE_BYTES_MIN)?;
        create_private_dir(&self.directory).ok()?;
        let path = self.directory.join(format!("quorate-changes-{:016x}", rand::random::<u64>()));
        let file = Arc::new(create_private_file(&path).ok()?);
        std::fs::remove_file(&path).ok()?;
        (self.segment, self.offset) = (Arc::downgrade(&file), 0);
        Some(file)
    }
}
