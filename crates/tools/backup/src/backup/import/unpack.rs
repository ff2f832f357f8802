//! Streams a snapshot or a bare database, which may be compressed, into a private snapshot file.
//!
//! A zip archive must hold one file, stored or deflated, without a password.

use std::fs::{File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use flate2::read::MultiGzDecoder;
use quorate_advice::progress::Progress;
use quorate_etcd_files::snapfile::DIGEST_BYTES;
use quorate_files::durable::create_private_file;
use zip::ZipReadOptions;
use zip::unstable::read::ZipIterable;

use crate::error::{BackupError, Result};
use crate::system::file_hash::Sha256;
use crate::system::space::Limited;

const BUFFER_BYTES: u64 = 1 << 20;
const ZIP_ENTRIES_MAX: usize = 64;
/// The size of a database is a multiple of this.
const SECTOR_BYTES: u64 = 512;
/// bbolt's magic number, which follows the header of the first page.
const BBOLT_MAGIC: [u8; 4] = 0xed0c_daed_u32.to_le_bytes();

pub struct Unpacked {
    pub size_bytes: u64,
    pub sha256: String,
    pub is_bare_database: bool,
}

pub fn unpack(source: &Path, target: &Path) -> Result<Unpacked> {
    let _progress = Progress::work("reading the file");
    let unreadable = |error: io::Error| damaged(source, &error);
    let mut file = open(source)?;
    let mut input = decompressed(&mut file).map_err(unreadable)?;
    let mut output = Limited::new(create_private_file(target)?, target);
    let (mut hasher, mut size_bytes, mut chunk) = (Sha256::new(), 0, Vec::new());
    loop {
        chunk.clear();
        input.by_ref().take(BUFFER_BYTES).read_to_end(&mut chunk).map_err(unreadable)?;
        if size_bytes == 0 && chunk.get(16..20) != Some(&BBOLT_MAGIC[..]) {
            return Err(damaged(source, &"it is not an etcd snapshot or database"));
        }
        if chunk.is_empty() {
            break;
        }
        hasher.update(&chunk);
        size_bytes += chunk.len() as u64;
        output.write_all(&chunk).map_err(BackupError::io("write", target))?;
    }
    // A snapshot is a database followed by its digest. A bare database gets the digest here.
    let is_bare_database = match size_bytes % SECTOR_BYTES {
        0 => true,
        DIGEST_BYTES => false,
        _ => return Err(damaged(source, &format!("it is truncated after {size_bytes} bytes"))),
    };
    if is_bare_database {
        let digest = hasher.clone().finalize();
        output.write_all(&digest).map_err(BackupError::io("write", target))?;
        hasher.update(digest);
        size_bytes += DIGEST_BYTES;
    }
    Ok(Unpacked { size_bytes, sha256: hex::encode(hasher.finalize()), is_bare_database })
}

pub(super) fn damaged(source: &Path, reason: &dyn std::fmt::Display) -> BackupError {
    BackupError::Integrity {
        what: format!("cannot use {}: {reason}", source.display()),
        hint: "Use an intact snapshot from etcdctl, k3s or RKE2, or etcd's member/snap/db. It may be compressed with zip, gzip or zstd."
            .into(),
    }
}

fn open(source: &Path) -> Result<File> {
    let file = File::open(source).map_err(BackupError::io("open", source))?;
    // A server locks its database. A copy made while it writes could mix two states.
    if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        return Err(BackupError::refused(
            format!("a running server has {} open", source.display()),
            "Take a backup from the running server instead, or stop it first.",
        ));
    }
    Ok(file)
}

fn decompressed(file: &mut File) -> io::Result<Box<dyn Read + '_>> {
    let mut magic = [0; 4];
    file.read_at(&mut magic, 0)?;
    Ok(match magic {
        [b'P', b'K', ..] => Box::new(unzip(file)?),
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(file)),
        [0x28, 0xb5, 0x2f, 0xfd] => Box::new(zstd::Decoder::new(file)?),
        _ => Box::new(file),
    })
}

/// Streams the only file of a zip archive, and fails at its end if the CRC differs.
fn unzip(file: &mut File) -> io::Result<impl Read> {
    let unsupported = |what| io::Error::other(format!("{what}; extract the snapshot first"));
    let not_one = || unsupported("the zip archive must hold exactly one file".to_owned());
    // `ZipArchive` would load every entry before they can be counted.
    let mut archive = ZipIterable::try_new(&mut *file, zip::read::Config::default())?;
    if archive.len() > ZIP_ENTRIES_MAX {
        return Err(not_one());
    }
    let mut entries = archive.files()?.collect::<Result<Vec<_>, _>>()?;
    entries.retain(|entry| !entry.is_dir() && !entry.name_raw().starts_with(b"__MACOSX/"));
    let [entry] = <[_; 1]>::try_from(entries).map_err(|_| not_one())?;
    entry.with_reader(file, ZipReadOptions::new()).map_err(|error| unsupported(error.to_string()))
}

#[cfg(test)]
mod tests {
    use zip::write::SimpleFileOptions;

    use super::*;

    /// Zips entries that each hold "content", overwrites the first one's bytes with `found`, and unzips the archive.
    fn read(names: &[&str], found: &[u8; 7]) -> io::Result<String> {
        let mut archive = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
        let stored =
            SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
        for name in names {
            archive.start_file(name, stored)?;
            archive.write_all(b"content")?;
        }
        let mut bytes = archive.finish()?.into_inner();
        let at = bytes.windows(7).position(|word| word == b"content").expect("an entry");
        bytes[at..at + 7].copy_from_slice(found);
        let mut file = tempfile::tempfile()?;
        file.write_all(&bytes)?;
        io::read_to_string(unzip(&mut file)?)
    }

    #[test]
    fn a_zip_archive_must_hold_one_intact_file() {
        assert_eq!(read(&["db", "dir/", "__MACOSX/db"], b"content").expect("read"), "content");
        assert!(read(&["db"], b"damaged").is_err());
        assert!(read(&["db", "other"], b"content").is_err());
    }
}
