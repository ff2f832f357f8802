//! Reads an object as a stream, on a blocking thread, while the store is still sending it.

use std::io::{self, BufRead, Read};
use std::path::Path;

use bytes::{Buf, Bytes};
use quorate_files::durable::create_private_file;
use tokio::sync::mpsc;

use super::availability::healthy_first;
use super::multi_store::note_failure;
use super::snapshot_store::SnapshotStore;
use crate::error::{BackupError, Result};
use crate::snapshot::blocking;
use crate::system::file_hash::Sha256;
use crate::system::space::Limited;

const QUEUE_CHUNKS: usize = 16;

/// Whether a directory store may answer from the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cache {
    Use,
    Bypass,
}

/// The bytes of an object. They end early if the store fails, which [`consume`] then reports.
pub(crate) struct Download {
    chunks: mpsc::Receiver<Bytes>,
    chunk: Bytes,
    n_bytes: u64,
    hasher: Option<Sha256>,
}

impl Download {
    /// Call before the first read.
    pub fn start_hashing(&mut self) {
        self.hasher = Some(Sha256::new());
    }

    /// Reads the rest. Returns the object's size, and its SHA-256 if it was hashed.
    pub fn finish(mut self) -> (u64, Option<String>) {
        while self.next_chunk() {}
        (self.n_bytes, self.hasher.map(|hasher| hex::encode(hasher.finalize())))
    }

    fn next_chunk(&mut self) -> bool {
        let Some(chunk) = self.chunks.blocking_recv() else { return false };
        self.n_bytes += chunk.len() as u64;
        self.hasher.iter_mut().for_each(|hasher| hasher.update(&chunk));
        self.chunk = chunk;
        true
    }
}

impl BufRead for Download {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.chunk.is_empty() && self.next_chunk() {}
        Ok(&self.chunk)
    }

    fn consume(&mut self, n_bytes: usize) {
        self.chunk.advance(n_bytes);
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n_read = self.fill_buf()?.read(buffer)?;
        self.consume(n_read);
        Ok(n_read)
    }
}

/// The store's error comes first, because `reader` takes a download that broke off for a damaged object.
pub(crate) async fn consume<T: Send + 'static>(
    store: &(impl SnapshotStore + ?Sized),
    name: &str,
    cache: Cache,
    reader: impl FnOnce(Download) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, chunks) = mpsc::channel(QUEUE_CHUNKS);
    let download = Download { chunks, chunk: Bytes::new(), n_bytes: 0, hasher: None };
    let reading = std::pin::pin!(blocking(move || reader(download)));
    // A directory that hangs keeps the sender, so the reader is not awaited after an error.
    let sending = store.read(name, cache, sender);
    let ((), result) = tokio::try_join!(sending, async { Ok(reading.await) })?;
    result
}

/// Downloads and checks an object, and does so again if the check fails. One bad copy does not show that the object is
/// damaged: a network, a proxy or this host's memory may have changed it.
pub async fn repeat_if_damaged<T, F>(download: impl Fn(Cache) -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    match Box::pin(download(Cache::Use)).await {
        Err(error @ BackupError::Integrity { .. }) => {
            tracing::info!(%error, "the download failed its check, repeating it");
        }
        result => return result,
    }
    Box::pin(download(Cache::Bypass)).await
}

/// Reads from each of several stores until one has an intact copy. The object counts as damaged only if no store that
/// may still have one is out of service.
pub(crate) async fn first_intact<'a, T, F>(
    store: &'a dyn SnapshotStore,
    read: impl Fn(&'a dyn SnapshotStore) -> F,
) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let mut errors = Vec::new();
    for replica in healthy_first(store) {
        match read(replica.store.as_ref()).await {
            Ok(intact) => return Ok(intact),
            Err(error) => {
                let store = replica.store.describe();
                tracing::info!(%store, %error, "cannot read this store's copy");
                note_failure(replica, &error);
                errors.push(error);
            }
        }
    }
    let rank = |error: &BackupError| {
        (!error.is_unreadable_object(), matches!(error, BackupError::Integrity { .. }))
    };
    match errors.into_iter().max_by_key(rank) {
        Some(error) => Err(error),
        None => read(store).await,
    }
}

pub(super) async fn into_file(
    store: &(impl SnapshotStore + ?Sized),
    name: &str,
    target: &Path,
) -> Result<()> {
    let (mut file, target) =
        (Limited::new(create_private_file(target)?, target), target.to_owned());
    consume(store, name, Cache::Use, move |mut download| {
        io::copy(&mut download, &mut file).map(drop).map_err(BackupError::io("write", &target))
    })
    .await
}

/// What an object's bytes are compared with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Checksum {
    Sha256(String),
    /// Finds a faulty disk or store as well, at a twentieth of the cost.
    Crc32c(u32),
}

impl Checksum {
    /// The same kind of checksum, of the object as the store has it.
    pub(crate) async fn of_object(&self, store: &dyn SnapshotStore, name: &str) -> Result<Self> {
        let is_crc = matches!(self, Self::Crc32c(_));
        consume(store, name, Cache::Bypass, move |mut download| {
            if !is_crc {
                download.start_hashing();
                return Ok(Self::Sha256(download.finish().1.unwrap_or_default()));
            }
            let mut crc = 0;
            while download.next_chunk() {
                crc = crc32c::crc32c_append(crc, &download.chunk);
            }
            Ok(Self::Crc32c(crc))
        })
        .await
    }
}

impl std::fmt::Display for Checksum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Sha256(hash) => write!(f, "the hash {hash}"),
            Self::Crc32c(crc) => write!(f, "the checksum {crc:08x}"),
        }
    }
}
