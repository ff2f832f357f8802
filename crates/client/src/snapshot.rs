//! Streams a snapshot and verifies its hash, holding one chunk in memory at a time.
//!
//! The stream is a bbolt file followed by its 32-byte SHA-256. The end is not known in advance, so
//! the last 32 bytes seen are always held back from hashing.

use crate::error::{ClientError, Result};
use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use quorate_proto::etcdserverpb as pb;
use tonic::Streaming;

/// Length of the hash at the end.
const HASH_BYTES: usize = 32;

/// A database's size is a multiple of this. A complete snapshot is `HASH_BYTES` longer.
const SECTOR_BYTES: u64 = 512;

/// A snapshot download that is verified as it is read.
pub struct SnapshotStream {
    stream: Streaming<pb::SnapshotResponse>,
    endpoint: String,
    check: RunningCheck,
    version: String,
    remaining: u64,
    is_done: bool,
}

impl SnapshotStream {
    pub(crate) fn new(stream: Streaming<pb::SnapshotResponse>, endpoint: String) -> Self {
        let check = RunningCheck::new();
        let version = String::new();
        SnapshotStream { stream, endpoint, check, version, remaining: 0, is_done: false }
    }

    /// Returns the next chunk, including the trailing hash. Returns `None` once the snapshot is
    /// complete and verified.
    ///
    /// # Errors
    /// The connection broke, the stream was truncated, or the hash is wrong. Discard the data.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        while !self.is_done {
            let message = self.stream.message().await;
            let message =
                message.map_err(|status| ClientError::from_status(&self.endpoint, status))?;
            let Some(message) = message else {
                self.is_done = true;
                self.check.finish()?;
                break;
            };
            if !message.version.is_empty() {
                self.version = message.version;
            }
            self.remaining = message.remaining_bytes;
            if !message.blob.is_empty() {
                self.check.update(&message.blob);
                return Ok(Some(message.blob));
            }
        }
        Ok(None)
    }

    /// The server's storage version, available after the first chunk. Empty before etcd 3.6.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// Bytes received so far.
    pub fn received(&self) -> u64 {
        self.check.received
    }

    /// Database bytes remaining, as last reported by the server.
    pub fn remaining(&self) -> u64 {
        self.remaining
    }

    /// Hex SHA-256 of the whole file, as `sha256sum` prints it. Available after verification.
    pub fn file_sha256(&self) -> Option<&str> {
        self.check.file_sha256.as_deref()
    }

    /// Hex SHA-256 of the database. Available after verification.
    pub fn sha256(&self) -> Option<&str> {
        self.check.database_sha256.as_deref()
    }
}

/// Hashes everything but the last 32 bytes seen.
struct RunningCheck {
    hasher: Context,
    tail: Vec<u8>,
    received: u64,
    /// Both hashes are set once the database has matched the trailing hash.
    database_sha256: Option<String>,
    file_sha256: Option<String>,
}

impl RunningCheck {
    fn new() -> Self {
        let hasher = Context::new(&SHA256);
        Self { hasher, tail: Vec::new(), received: 0, database_sha256: None, file_sha256: None }
    }

    fn update(&mut self, chunk: &[u8]) {
        self.received += chunk.len() as u64;
        if chunk.len() >= HASH_BYTES {
            let (body, tail) = chunk.split_at(chunk.len() - HASH_BYTES);
            self.hasher.update(&self.tail);
            self.hasher.update(body);
            self.tail.clear();
            self.tail.extend_from_slice(tail);
            return;
        }
        self.tail.extend_from_slice(chunk);
        let excess = self.tail.len().saturating_sub(HASH_BYTES);
        self.hasher.update(&self.tail[..excess]);
        self.tail.drain(..excess);
    }

    fn finish(&mut self) -> Result<()> {
        if self.received % SECTOR_BYTES != HASH_BYTES as u64 {
            return Err(ClientError::SnapshotShort { received: self.received });
        }
        let got = hex::encode(self.hasher.clone().finish());
        let expected = hex::encode(&self.tail);
        if got != expected {
            return Err(ClientError::SnapshotDamaged { expected, got });
        }
        self.database_sha256 = Some(got);
        self.hasher.update(&self.tail);
        self.file_sha256 = Some(hex::encode(self.hasher.clone().finish()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> Vec<u8> {
        let mut file: Vec<u8> = (0..2048u32).map(|n| (n % 251) as u8).collect();
        let hash = aws_lc_rs::digest::digest(&SHA256, &file);
        file.extend_from_slice(hash.as_ref());
        file
    }

    fn check(file: &[u8], chunk: usize) -> Result<()> {
        let mut check = RunningCheck::new();
        file.chunks(chunk).for_each(|chunk| check.update(chunk));
        check.finish()
    }

    #[test]
    fn any_chunking_passes() {
        for chunk in [1, 7, 31, 32, 33, 500, 4096] {
            check(&file(), chunk).unwrap();
        }
    }

    #[test]
    fn flipped_bit_is_found() {
        let mut file = file();
        file[1000] ^= 1;
        assert!(matches!(check(&file, 100), Err(ClientError::SnapshotDamaged { .. })));
    }

    #[test]
    fn short_stream_is_found() {
        let file = file();
        for length in [0, 100, 2048, 2079] {
            let result = check(&file[..length], 64);
            assert!(matches!(result, Err(ClientError::SnapshotShort { .. })), "{length}");
        }
    }
}
