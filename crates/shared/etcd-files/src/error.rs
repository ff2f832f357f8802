//! This crate's error type: what failed, in which file, at which offset, and what to do.
//!
//! Use the `is_*` methods rather than matching messages. Messages that must match etcd's are built
//! in [`crate::datadir`].

use std::io;
use std::path::{Path, PathBuf};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An I/O operation failed.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// The operation, for example `read`.
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The file's contents violate its format.
    #[error("{} is damaged at offset {offset}: {what}", path.display())]
    Damaged {
        path: PathBuf,
        /// Byte offset of the first problem.
        offset: u64,
        what: String,
    },
    /// The file is structurally valid, but has a row that no server can decode.
    #[error("row {} of bucket {bucket} in {} is damaged: {what}", hex::encode(key), path.display())]
    DamagedRow { path: PathBuf, bucket: String, key: Vec<u8>, what: &'static str },
    /// A snapshot does not match its digest. The message starts like etcd's.
    #[error("expected sha256 {}, got {}, digest at offset {offset} of {}", go_bytes(expected), go_bytes(found), path.display())]
    WrongDigest {
        path: PathBuf,
        /// Byte offset of the digest, which covers everything before it.
        offset: u64,
        /// The digest in the file.
        expected: [u8; 32],
        /// The digest computed from the contents.
        found: [u8; 32],
    },
    /// A snapshot has no digest: it is truncated, or a bare database. The message starts like
    /// etcd's.
    #[error("snapshot missing hash but --skip-hash-check=false, {} ends at offset {offset} without one", path.display())]
    NoDigest {
        path: PathBuf,
        /// The file's length.
        offset: u64,
    },
    /// The file is intact, but of the wrong kind or an unsupported version.
    #[error("{}: {what}", path.display())]
    Unsupported {
        path: PathBuf,
        /// What was found instead.
        what: String,
    },
    /// Nothing proves that a member's log continues its database.
    #[error("the WAL in {} does not continue the database: {reason}", path.display())]
    Mismatch {
        /// The log's directory.
        path: PathBuf,
        reason: String,
    },
    /// A write-ahead log directory holds no segment.
    #[error("no write-ahead log segment in {}", path.display())]
    NoSegments { path: PathBuf },
    /// An earlier write or sync failed, so the state on disk is unknown until the log is reopened.
    #[error("write-ahead log in {} rejects writes after an earlier I/O error", path.display())]
    Poisoned {
        /// The log's directory.
        path: PathBuf,
    },
    /// A server has the database or data directory open.
    #[error("{}: in use: {advice}", path.display())]
    InUse { path: PathBuf, advice: &'static str },
    /// The request cannot be satisfied. Uses etcd's message if it has one.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// Wraps an I/O error, for use with `map_err`.
    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
        let path = path.to_owned();
        move |source| Error::Io { action, path, source }
    }

    /// `path` is corrupt at `offset`.
    pub fn damaged(path: &Path, offset: u64, what: impl Into<String>) -> Error {
        Error::Damaged { path: path.to_owned(), offset, what: what.into() }
    }

    /// `path` is of an unexpected kind or version.
    pub fn unsupported(path: &Path, what: impl Into<String>) -> Error {
        Error::Unsupported { path: path.to_owned(), what: what.into() }
    }

    /// Whether the data on disk is corrupt.
    pub fn is_damaged(&self) -> bool {
        use Error::{Damaged, DamagedRow, WrongDigest};
        matches!(self, Damaged { .. } | DamagedRow { .. } | WrongDigest { .. })
    }

    /// Whether the file's contents are at fault, or the disk cannot return them.
    pub fn is_data_loss(&self) -> bool {
        match self {
            Error::Io { action, .. } => *action == "read",
            other => other.is_damaged() || matches!(other, Error::Unsupported { .. }),
        }
    }

    /// Whether the file or directory does not exist.
    pub fn is_not_found(&self) -> bool {
        match self {
            Error::Io { source, .. } => source.kind() == io::ErrorKind::NotFound,
            Error::NoSegments { .. } => true,
            _ => false,
        }
    }

    /// Whether a server has the file or directory open.
    pub fn is_in_use(&self) -> bool {
        matches!(self, Error::InUse { .. })
    }

    /// True when the disk or a quota is full.
    pub fn is_disk_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Error::Io { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
    }

    /// What the operator should do, or `None` if there is nothing to add to the message.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            Error::Io { .. } if self.is_disk_full() => {
                Some("Free space on this disk, then restart. No acknowledged write was lost.")
            }
            Error::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                Some("Run as the user that owns the data directory.")
            }
            Error::Io { .. } | Error::InUse { .. } | Error::Refused(_) => None,
            Error::Damaged { .. } => Some(
                "Keep a copy of the file, then remove and re-add the member, or restore a snapshot.",
            ),
            Error::DamagedRow { .. } => Some(
                "No server can start from this file. Use another snapshot or another member's data.",
            ),
            Error::WrongDigest { .. } => Some(
                "Use another snapshot. As a last resort, restore this one with --skip-hash-check.",
            ),
            Error::NoDigest { .. } => Some(
                "For a copied database file, use --skip-hash-check. A saved snapshot without a hash is truncated.",
            ),
            Error::Unsupported { .. } => Some(
                "Check that the path is right and that the file was written by etcd 3.4 or newer.",
            ),
            Error::Mismatch { .. } => {
                Some("One of the two was replaced. `quorate recover` offers the state of each.")
            }
            Error::NoSegments { .. } => Some("Check that the path is the member/wal directory."),
            Error::Poisoned { .. } => {
                Some("Find the first error in the log, fix its cause and restart.")
            }
        }
    }
}

/// Formats bytes as Go does: decimal numbers in brackets.
fn go_bytes(bytes: &[u8; 32]) -> String {
    format!("[{}]", bytes.map(|byte| byte.to_string()).join(" "))
}
