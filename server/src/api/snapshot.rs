//! `Maintenance.Snapshot`: streams a bbolt image in 32 KiB messages, followed by its SHA-256.
//!
//! Nothing is written to disk, and memory use does not depend on the database size.

use super::context::{Context, SharedContext};
use crate::storage::Image;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::SnapshotResponse;
use sha2::{Digest, Sha256};
use std::io::{self, Write};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

const BLOB_BYTES: usize = 32 * 1024;
/// Messages buffered for the client.
const BLOB_QUEUE: usize = 16;
/// Limits concurrent snapshots. Each one occupies a thread and pins an old view of the database. Without a limit, clients
/// could exhaust these resources by requesting many snapshots and reading none.
static PERMITS: Semaphore = Semaphore::const_new(16);
/// A snapshot is aborted if the client reads nothing for this long.
const STALL_MAX: Duration = Duration::from_secs(300);

/// Starts streaming a snapshot of the current state.
///
/// # Errors
/// Too many snapshots are in progress.
pub fn start(
    context: &SharedContext,
) -> Result<impl Stream<Item = Result<SnapshotResponse, Status>> + use<>, Status> {
    let permit = PERMITS.try_acquire().map_err(|_| EtcdError::TooManyRequests)?;
    let (sender, receiver) = mpsc::channel(BLOB_QUEUE);
    let context = context.clone();
    let send = move || {
        let timer = context.metrics.disk.backend_snapshot.start_timer();
        match send_image(&context, &sender) {
            Ok(size) => {
                timer.observe_duration();
                tracing::info!(total_bytes = size, "successfully sent database snapshot to client");
            }
            Err(error) => {
                timer.stop_and_discard();
                tracing::warn!(%error, "failed to send the complete snapshot to the client");
                // Wait for room in the queue, or the stream would end as if the snapshot were complete.
                let failure = Err(Status::unknown(format!("etcdserver: {error}")));
                drop(tokio::spawn(async move { sender.send(failure).await }));
            }
        }
        drop(permit);
    };
    drop(quorate_threads::spawn_blocking(send));
    Ok(ReceiverStream::new(receiver))
}

fn send_image(
    context: &Context,
    sender: &mpsc::Sender<Result<SnapshotResponse, Status>>,
) -> io::Result<u64> {
    let view = context.state.backend.view().map_err(io::Error::other)?;
    let image = Image::new(view)?;
    let size = image.size();
    let mut blobs = Blobs {
        sender,
        remaining: size,
        digest: Sha256::new(),
        blob: Vec::with_capacity(BLOB_BYTES),
        version: context.state.storage_version(),
    };
    image.write(&mut blobs)?;
    blobs.finish()?;
    Ok(size)
}

/// A writer that splits its input into messages.
struct Blobs<'a> {
    sender: &'a mpsc::Sender<Result<SnapshotResponse, Status>>,
    remaining: u64,
    digest: Sha256,
    blob: Vec<u8>,
    /// Storage version of the snapshot.
    version: String,
}

impl Blobs<'_> {
    fn send(&mut self) -> io::Result<()> {
        let blob = std::mem::replace(&mut self.blob, Vec::with_capacity(BLOB_BYTES));
        let message = SnapshotResponse {
            header: None,
            remaining_bytes: self.remaining,
            blob: blob.into(),
            version: self.version.clone(),
        };
        let sending = async {
            match self.sender.send_timeout(Ok(message), STALL_MAX).await {
                Ok(()) => Ok(()),
                Err(SendTimeoutError::Closed(_)) => {
                    Err(io::Error::new(io::ErrorKind::BrokenPipe, "the client disconnected"))
                }
                Err(SendTimeoutError::Timeout(_)) => {
                    Err(io::Error::new(io::ErrorKind::TimedOut, "the client stopped reading"))
                }
            }
        };
        Handle::current().block_on(sending)
    }

    fn finish(mut self) -> io::Result<()> {
        if !self.blob.is_empty() {
            self.send()?;
        }
        self.blob = std::mem::take(&mut self.digest).finalize().to_vec();
        self.send()
    }
}

impl Write for Blobs<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let taken = data.len().min(BLOB_BYTES - self.blob.len());
        self.blob.extend_from_slice(&data[..taken]);
        self.digest.update(&data[..taken]);
        self.remaining = self.remaining.saturating_sub(taken as u64);
        if self.blob.len() == BLOB_BYTES {
            self.send()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
