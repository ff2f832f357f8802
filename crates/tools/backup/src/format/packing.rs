//! Compresses and encrypts snapshot files, streaming with bounded memory.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::error::{BackupError, Result};
use crate::format::encryption::{Keys, describe_recipients};
use crate::system::durable::create_private_file;
use crate::system::file_hash::{Sha256, hex};
use crate::system::progress::Progress;
use crate::system::space::{Allowance, Limited};

/// zstd's default. It halves typical data at disk speed.
const ZSTD_LEVEL: i32 = 3;
/// One zstd block, which stays in the CPU's cache.
const BUFFER_BYTES: usize = 128 << 10;
/// What the name of an encrypted object ends with.
pub const ENCRYPTED_SUFFIX: &str = ".age";
/// How manifests name the encryption.
const ENCRYPTION: &str = "age";

/// How a snapshot is compressed and encrypted before it is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Compression {
    /// No compression
    None,
    /// Zstandard compression
    #[default]
    Zstd,
}

impl Compression {
    /// What the object's name ends with.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Zstd => ".zst",
        }
    }
}

/// A compressed or encrypted snapshot object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredFacts {
    pub size_bytes: u64,
    pub sha256: String,
    pub compression: Compression,
    /// `age`, or absent if the object is not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<String>,
    /// The public keys it was encrypted to. Empty if it is not encrypted, or an older release wrote it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<String>,
}

/// How a file is packed: compressed, then encrypted.
#[derive(Clone, Debug, Default)]
pub struct Packing {
    pub compression: Compression,
    /// The encryption recipients.
    pub keys: Keys,
}

impl Packing {
    /// True if the object is neither compressed nor encrypted.
    pub fn is_plain(&self) -> bool {
        self.compression == Compression::None && !self.keys.encrypts()
    }

    /// What the object's name ends with.
    pub fn suffix(&self) -> String {
        let encrypted = if self.keys.encrypts() { ENCRYPTED_SUFFIX } else { "" };
        format!("{}{encrypted}", self.compression.suffix())
    }
}

/// Packs `source` into a new file, and returns its size and hash.
pub fn pack(source: &Path, target: &Path, packing: &Packing) -> Result<StoredFacts> {
    let (input, n_bytes) = open(source)?;
    let progress = Progress::bytes("packing", n_bytes);
    pack_from(progress.reading(input), target, packing)
}

/// Like [`pack`], for any input.
pub(crate) fn pack_from(input: impl Read, target: &Path, packing: &Packing) -> Result<StoredFacts> {
    // age would hide the cause if the disk is full at its header.
    Allowance::new(target).take(0).map_err(BackupError::io("write", target))?;
    let file = Limited::new(create_private_file(target)?, target);
    let output = Hashing { file, hasher: Sha256::new(), n_bytes: 0 };
    let is_encrypted = packing.keys.encrypts();
    let written = || -> io::Result<Hashing> {
        if is_encrypted {
            let encrypted = packing.keys.encrypt(output)?;
            return compress(input, encrypted, packing.compression)?.finish();
        }
        compress(input, output, packing.compression)
    };
    let output = written().map_err(BackupError::io("write", target))?;
    let (size_bytes, sha256) = (output.n_bytes, hex(&output.hasher.finalize()));
    let encryption = is_encrypted.then(|| ENCRYPTION.to_owned());
    let recipients = packing.keys.recipients();
    Ok(StoredFacts { size_bytes, sha256, compression: packing.compression, encryption, recipients })
}

fn open(path: &Path) -> Result<(File, u64)> {
    let file = File::open(path).map_err(BackupError::io("open", path))?;
    let n_bytes = file.metadata().map_err(BackupError::io("stat", path))?.len();
    Ok((file, n_bytes))
}

fn compress<W: Write>(input: impl Read, mut output: W, how: Compression) -> io::Result<W> {
    let mut input = io::BufReader::with_capacity(BUFFER_BYTES, input);
    match how {
        Compression::None => io::copy(&mut input, &mut output).map(|_| output),
        Compression::Zstd => {
            let mut encoder = zstd::Encoder::new(output, ZSTD_LEVEL)?;
            encoder.include_checksum(true)?;
            io::copy(&mut input, &mut encoder)?;
            encoder.finish()
        }
    }
}

/// Reverses [`pack`], into a new file. Does not sync it.
///
/// # Errors
/// [`BackupError::Integrity`] if `source` is damaged, [`BackupError::Refused`] if no key matches.
pub fn unpack(source: &Path, target: &Path, facts: &StoredFacts, keys: &Keys) -> Result<()> {
    unpack_into(source, (create_private_file(target)?, target), facts, keys)
}

/// Like [`unpack`], for a target that is already open.
pub(crate) fn unpack_into(
    source: &Path,
    (output, target): (impl Write, &Path),
    facts: &StoredFacts,
    keys: &Keys,
) -> Result<()> {
    let (input, n_bytes) = open(source)?;
    let progress = Progress::bytes("unpacking", n_bytes);
    let input = io::BufReader::with_capacity(BUFFER_BYTES, progress.reading(input));
    let mut input: Box<dyn Read> = Box::new(input);
    if facts.encryption.is_some() {
        let name = match &facts.recipients[..] {
            [] => "the backup".to_owned(),
            all => format!("the backup for {}", describe_recipients(all, " or ")),
        };
        input = keys.decrypt(input, &name)?;
    }
    if facts.compression == Compression::Zstd {
        let decoder = zstd::Decoder::new(input).map_err(BackupError::io("read", source))?;
        input = Box::new(decoder);
    }
    let mut output = Limited::new(output, target);
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let n_read = input.read(&mut buffer).map_err(|error| {
            BackupError::damaged(format!("{} cannot be unpacked: {error}", source.display()))
        })?;
        if n_read == 0 {
            return Ok(());
        }
        output.write_all(&buffer[..n_read]).map_err(BackupError::io("write", target))?;
    }
}

/// A writer that counts and hashes what goes through it.
struct Hashing {
    file: Limited<File>,
    hasher: Sha256,
    n_bytes: u64,
}

impl Write for Hashing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let n_written = self.file.write(bytes)?;
        self.hasher.update(&bytes[..n_written]);
        self.n_bytes += n_written as u64;
        Ok(n_written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every packing round-trips. A truncated file and a missing key are errors.
    #[test]
    fn packing_round_trips_or_fails() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = |name: &str| directory.path().join(name);
        let bytes: Vec<u8> = (0..3_000_000_u32).map(|n| (n / 7 % 251) as u8).collect();
        std::fs::write(path("a"), &bytes).expect("written");
        let identity = age::pq::Identity::generate();
        let secret = age::secrecy::ExposeSecret::expose_secret(&identity.to_string()).to_owned();
        std::fs::write(path("key"), format!("# a comment\r\n{secret}\r\n")).expect("written");
        let recipient = identity.to_public().to_string().parse().expect("a recipient");
        let keys = Keys::new(vec![recipient], Some(&path("key"))).expect("keys");
        for compression in [Compression::None, Compression::Zstd] {
            for keys in [Keys::default(), keys.clone()] {
                let packing = Packing { compression, keys: keys.clone() };
                let stored = pack(&path("a"), &path("b"), &packing).expect("packed");
                let packed = std::fs::read(path("b")).expect("read");
                assert_eq!(stored.size_bytes, packed.len() as u64);
                assert_eq!(stored.sha256, hex(&Sha256::digest(&packed)));
                unpack(&path("b"), &path("c"), &stored, &keys).expect("unpacked");
                assert!(std::fs::read(path("c")).expect("read") == bytes);
                if !packing.is_plain() {
                    std::fs::write(path("b"), &packed[..packed.len() / 2]).expect("written");
                    assert!(unpack(&path("b"), &path("c"), &stored, &keys).is_err());
                }
                if stored.encryption.is_some() {
                    let unread = unpack(&path("b"), &path("c"), &stored, &Keys::default());
                    assert_eq!(unread.expect_err("no key").exit_code(), 7);
                }
            }
        }
    }
}
