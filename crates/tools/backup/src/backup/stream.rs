//! Streams Maintenance.Snapshot into a private file, and packs that file as it grows. Memory is bounded by a short queue.
//!
//! The member keeps a read transaction open while it streams. To keep that transaction short, the stream waits only for
//! the local disk, and never for the compressor.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use crc32c::{Crc32cReader, crc32c_append};
use jiff::Timestamp;
use quorate_advice::progress::Progress;
use quorate_client::{MaintenanceClient, PacedFile};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::upload::packed_path;
use crate::error::{BackupError, Result};
use crate::format::packing::{Packing, StoredFacts, pack_from};
use crate::store::Checksum;
use crate::system::growing_file::{self, Growth};
use crate::system::space::Limited;

/// Idle timeout of the snapshot stream.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Members send chunks of 32 KiB. Waking the writer for each would compete with a member on this host for the CPU.
const BATCH_CHUNKS: usize = 32;
/// Batches that wait for the disk, so that the stream continues during a sync.
const QUEUE_BATCHES: usize = 4;

/// A whole snapshot on the local disk, its digest checked.
#[derive(Debug)]
pub struct Streamed {
    /// File size in bytes, digest included.
    pub size: u64,
    /// SHA-256 of the whole file.
    pub sha256: String,
    /// When the first bytes arrived. The member had fixed the snapshot's content by then.
    pub captured_at: Timestamp,
    pub packer: Packer,
}

/// The thread that reads the file back and packs it. It may outlast the stream.
#[derive(Debug)]
pub struct Packer {
    task: JoinHandle<Result<Packed>>,
    /// The CRC-32C of the bytes whose digest the client has verified.
    streamed_crc: u32,
}

#[derive(Debug)]
struct Packed {
    /// The packed copy and its CRC-32C.
    stored: Option<(StoredFacts, u32)>,
    input_crc: u32,
}

impl Packer {
    fn start(input: impl Read + Send + 'static, file: &Path, packing: &Packing) -> Self {
        let (file, packing) = (file.to_owned(), packing.clone());
        let task = tokio::task::spawn_blocking(move || {
            let mut input = Crc32cReader::new(input);
            let stored = if packing.is_plain() {
                io::copy(&mut input, &mut io::sink()).map_err(BackupError::io("read", &file))?;
                None
            } else {
                Some(pack_from(&mut input, &packed_path(&file), &packing)?)
            };
            Ok(Packed { stored, input_crc: input.crc32c() })
        });
        Self { task, streamed_crc: 0 }
    }

    /// Waits for the packed copy, which is `None` if the file is stored as it is. Also returns the checksum of what is stored.
    pub async fn finish(self) -> Result<(Option<StoredFacts>, Checksum)> {
        let _progress = Progress::work("packing");
        let Packed { stored, input_crc } =
            self.task.await.map_err(|_| BackupError::Cancelled)??;
        if input_crc != self.streamed_crc {
            return Err(BackupError::damaged("the file on disk is not what was streamed"));
        }
        let (stored, stored_crc) = stored.unzip();
        Ok((stored, Checksum::Crc32c(stored_crc.unwrap_or(input_crc))))
    }
}

/// Streams from the member at `endpoint` into `target`. `expected_bytes` is the database size the member reported.
///
/// # Errors
/// The disk is full, the member fails or stalls, or the digest does not match.
pub async fn stream(
    member: &MaintenanceClient,
    endpoint: &str,
    target: &Path,
    expected_bytes: u64,
    packing: &Packing,
) -> Result<Streamed> {
    let cluster_error =
        |what: String| BackupError::Cluster { what: format!("snapshot of {endpoint}: {what}") };
    let failed = |error| BackupError::request(format!("snapshot of {endpoint}: {error}"), &error);
    let mut snapshot = member.snapshot().await.map_err(failed)?;
    let (file, growth, tail) = growing_file::create(target)?;
    let (batches, queue) = mpsc::channel(QUEUE_BATCHES);
    let path = target.to_owned();
    let writing = tokio::task::spawn_blocking(move || write_chunks(&file, &path, growth, queue));
    let mut packer = Packer::start(tail, target, packing);
    let progress = Progress::bytes("receiving the snapshot", expected_bytes);
    let (mut captured_at, mut batch) = (None, Vec::new());
    loop {
        let next = tokio::time::timeout(IDLE_TIMEOUT, snapshot.next());
        let chunk = match next.await {
            Ok(Ok(Some(chunk))) => chunk,
            Ok(Ok(None)) => break,
            Ok(Err(error)) => return Err(failed(error)),
            Err(_) => return Err(cluster_error(format!("no data received for {IDLE_TIMEOUT:?}"))),
        };
        captured_at.get_or_insert_with(Timestamp::now);
        packer.streamed_crc = crc32c_append(packer.streamed_crc, &chunk);
        progress.add(chunk.len() as u64);
        batch.push(chunk);
        // The queue closes only if the writer has failed.
        if batch.len() == BATCH_CHUNKS && batches.send(std::mem::take(&mut batch)).await.is_err() {
            break;
        }
    }
    // The writer's result reports a failure.
    let _ = batches.send(batch).await;
    drop(batches);
    writing.await.map_err(|_| BackupError::Cancelled)?.map_err(BackupError::io("write", target))?;
    let Some(sha256) = snapshot.file_sha256().map(str::to_owned) else {
        return Err(cluster_error("the stream ended without a digest".into()));
    };
    Ok(Streamed {
        size: snapshot.received(),
        sha256,
        captured_at: captured_at.unwrap_or_else(Timestamp::now),
        packer,
    })
}

fn write_chunks(
    file: &File,
    path: &Path,
    growth: Growth,
    mut queue: mpsc::Receiver<Vec<Bytes>>,
) -> io::Result<()> {
    let mut paced = growth.announcing(Limited::new(PacedFile::new(file), path));
    while let Some(batch) = queue.blocking_recv() {
        paced.write_all(&batch.concat())?;
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::packing::Compression;

    #[tokio::test]
    async fn a_file_that_differs_from_the_stream_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let (file, streamed_crc) = (directory.path().join("file"), crc32c::crc32c(b"streamed"));
        for compression in [Compression::None, Compression::Zstd] {
            let packing = Packing { compression, ..Packing::default() };
            for (on_disk, is_intact) in [("streamed", true), ("streamee", false), ("", false)] {
                let packer =
                    Packer { streamed_crc, ..Packer::start(on_disk.as_bytes(), &file, &packing) };
                assert_eq!(packer.finish().await.is_ok(), is_intact, "{on_disk}");
            }
        }
    }
}
