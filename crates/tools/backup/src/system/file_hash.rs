//! SHA-256 of a file, read once on a blocking thread.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

use aws_lc_rs::digest::{self, Context, SHA256};
use quorate_advice::progress::Progress;

use crate::error::{BackupError, Result};

const BUFFER_BYTES: usize = 1 << 20;

/// SHA-256 from aws-lc, which is twice as fast as `sha2` on a CPU without SHA instructions.
#[derive(Clone)]
pub(crate) struct Sha256(Context);

impl Sha256 {
    pub(crate) fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    pub(crate) fn digest(bytes: impl AsRef<[u8]>) -> [u8; 32] {
        to_array(&digest::digest(&SHA256, bytes.as_ref()))
    }

    pub(crate) fn update(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.update(bytes.as_ref());
    }

    pub(crate) fn finalize(self) -> [u8; 32] {
        to_array(&self.0.finish())
    }
}

impl Default for Sha256 {
    fn default() -> Self {
        Self::new()
    }
}

fn to_array(digest: &digest::Digest) -> [u8; 32] {
    digest.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

impl io::Write for Sha256 {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Size in bytes and SHA-256 in hexadecimal.
pub async fn hash_file(path: &Path) -> Result<(u64, String)> {
    let path = path.to_owned();
    let hashed = tokio::task::spawn_blocking(move || hash_file_blocking(&path));
    hashed.await.map_err(|_| BackupError::Cancelled)?
}

fn hash_file_blocking(path: &Path) -> Result<(u64, String)> {
    let file = File::open(path).map_err(BackupError::io("open", path))?;
    let total = file.metadata().map_err(BackupError::io("stat", path))?.len();
    let progress = Progress::bytes("hashing", total);
    let mut input = BufReader::with_capacity(BUFFER_BYTES, progress.reading(file));
    let mut hasher = Sha256::new();
    let size = io::copy(&mut input, &mut hasher).map_err(BackupError::io("read", path))?;
    Ok((size, hex::encode(hasher.finalize())))
}
