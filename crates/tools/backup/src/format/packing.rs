//! Compresses and encrypts snapshot files, streaming with bounded memory.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use quorate_advice::progress::Progress;
use quorate_files::durable::create_private_file;
use serde::{Deserialize, Serialize};

use crate::error::{BackupError, Result};
use crate::format::encryption::{Keys, describe_recipients};
use crate::system::file_hash::Sha256;
use crate::system::space::{Allowance, Limited};

/// With the long window, this is `zstd -1 --long=25`. `docs/adr/0022-one-pass.md` compares the alternatives.
const ZSTD_LEVEL: i32 = 1;
/// 32 MiB. Kubernetes' objects resemble others that are far apart. `zstd -d` accepts up to 27 without a flag.
const ZSTD_WINDOW_LOG: u32 = 25;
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
    Ok(pack_from(progress.reading(input), target, packing)?.0)
}

/// Like [`pack`], for any input. Also returns the new file's CRC-32C.
pub(crate) fn pack_from(
    input: impl Read,
    target: &Path,
    packing: &Packing,
) -> Result<(StoredFacts, u32)> {
    // age would hide the cause if the disk is full at its header.
    Allowance::new(target).take(0).map_err(BackupError::io("write", target))?;
    let file = Limited::new(create_private_file(target)?, target);
    let output = Hashing { file, hasher: Sha256::new(), crc: 0, n_bytes: 0 };
    let is_encrypted = packing.keys.encrypts();
    let written = || -> io::Result<Hashing> {
        if is_encrypted {
            let encrypted = packing.keys.encrypt(output)?;
            return compress(input, encrypted, packing.compression)?.finish();
        }
        compress(input, output, packing.compression)
    };
    let output = written().map_err(BackupError::io("write", target))?;
    let (size_bytes, sha256) = (output.n_bytes, hex::encode(output.hasher.finalize()));
    let encryption = is_encrypted.then(|| ENCRYPTION.to_owned());
    let recipients = packing.keys.recipients();
    let compression = packing.compression;
    Ok((StoredFacts { size_bytes, sha256, compression, encryption, recipients }, output.crc))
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
            encoder.long_distance_matching(true)?;
            encoder.window_log(ZSTD_WINDOW_LOG)?;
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
    let input = io::BufReader::with_capacity(BUFFER_BYTES, open(source)?.0);
    let (name, output) = (source.display().to_string(), create_private_file(target)?);
    unpack_into((input, &name), (output, target), Some(facts), keys, u64::MAX)
}

/// Like [`unpack`], for streams. Without `facts`, the input is copied as it is. Stops after `size_max` bytes.
pub(crate) fn unpack_into(
    (input, name): (impl Read, &str),
    (output, target): (impl Write, &Path),
    facts: Option<&StoredFacts>,
    keys: &Keys,
    size_max: u64,
) -> Result<()> {
    let damaged =
        |error| BackupError::damaged(format!("{name} is damaged: it cannot be unpacked: {error}"));
    let mut input: Box<dyn Read> = Box::new(input);
    if let Some(facts) = facts.filter(|facts| facts.encryption.is_some()) {
        let name = match &facts.recipients[..] {
            [] => "the backup".to_owned(),
            all => format!("the backup for {}", describe_recipients(all, " or ")),
        };
        input = keys.decrypt(input, &name)?;
    }
    if facts.is_some_and(|facts| facts.compression == Compression::Zstd) {
        input = Box::new(zstd::Decoder::new(input).map_err(BackupError::io("write", target))?);
    }
    let mut input = input.take(size_max);
    let mut output = Limited::new(output, target);
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let n_read = input.read(&mut buffer).map_err(damaged)?;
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
    crc: u32,
    n_bytes: u64,
}

impl Write for Hashing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let n_written = self.file.write(bytes)?;
        self.hasher.update(&bytes[..n_written]);
        self.crc = crc32c::crc32c_append(self.crc, &bytes[..n_written]);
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
                assert_eq!(stored.sha256, hex::encode(Sha256::digest(&packed)));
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
