//! Storage errors. Messages include the path and tell the operator what to do.

use bytes::Bytes;
use quorate_etcd_files::rows::{RevisionKey, user_key};
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// An error from an engine, without the path that it concerns.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The data is readable but is not what this engine wrote.
    #[error("damaged: {0}")]
    Corrupt(String),
    /// One value is damaged. The other rows may be intact.
    #[error("damaged: {0}")]
    DamagedValue(Box<DamagedValue>),
    /// A valid database of another program, or of a newer Quorate.
    #[error("not written by a compatible version: {0}")]
    Foreign(String),
    /// Another process, or another handle of this one, has the database open.
    #[error("in use by another process")]
    InUse,
    /// The engine has no snapshots and has committed since the view was taken. Retry with a new view.
    #[error("the view is older than the engine's last commit")]
    Moved,
    /// A pinned view would have to keep more old rows than its limit allows.
    #[error("the view fell too far behind the writes")]
    ViewExpired,
    /// The engine failed in a way it does not classify.
    #[error("{0}")]
    Other(String),
}

/// A value of the `key` keyspace that does not match its checksum.
#[derive(Clone)]
pub struct DamagedValue {
    pub(crate) file: String,
    pub(crate) offset: u64,
    pub(crate) row_key: Bytes,
    /// What the file holds instead. Never printed, because it may be secret.
    pub(crate) found: Bytes,
}

impl DamagedValue {
    /// The main revision that wrote the row.
    pub fn revision(&self) -> Option<i64> {
        RevisionKey::decode(&self.row_key).map(|row| row.revision.main)
    }

    /// The key that the revision changed. It is part of the damaged value, so it may be wrong.
    pub fn probable_key(&self) -> Option<Bytes> {
        user_key(&self.found).map(|key| Bytes::copy_from_slice(&key))
    }
}

impl fmt::Display for DamagedValue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("wrong checksum")?;
        if let Some(revision) = self.revision() {
            write!(formatter, " for revision {revision}")?;
        }
        write!(formatter, " at offset {} of {}", self.offset, self.file)
    }
}

impl fmt::Debug for DamagedValue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl EngineError {
    /// True if the files cannot be read or hold wrong data, so that trying again would not help.
    pub(super) fn is_unreadable(&self) -> bool {
        match self {
            EngineError::Io(error) => error.kind() != io::ErrorKind::WouldBlock,
            EngineError::Corrupt(_) | EngineError::DamagedValue(_) => true,
            EngineError::Foreign(_)
            | EngineError::InUse
            | EngineError::Moved
            | EngineError::ViewExpired
            | EngineError::Other(_) => false,
        }
    }

    /// True if the disk is full, or a disk quota or the file size limit is reached.
    pub fn is_no_space(&self) -> bool {
        match self {
            EngineError::Io(error) => is_no_space(error),
            EngineError::Corrupt(_)
            | EngineError::DamagedValue(_)
            | EngineError::Foreign(_)
            | EngineError::InUse
            | EngineError::Moved
            | EngineError::ViewExpired
            | EngineError::Other(_) => false,
        }
    }
}

fn is_no_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
    )
}

/// Why the state cannot be opened, read or written.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StorageError {
    /// An earlier write failed. The contents of the disk are unknown, so the backend serves no more requests.
    #[error(
        "the state in {path} is unusable after a failed write: {reason}. Free disk space or repair the disk, then \
         restart the member; it replays its log"
    )]
    Poisoned {
        path: PathBuf,
        /// The first failure.
        reason: Arc<str>,
    },
    /// The engine failed during `action`.
    #[error("failed to {action} the state in {path}: {source}. {advice}")]
    Engine {
        /// What was attempted.
        action: &'static str,
        path: PathBuf,
        source: Arc<EngineError>,
        advice: &'static str,
    },
    /// The directory holds something that this program must not open.
    #[error("refusing to open the state in {path}: {found}. {advice}")]
    Refused {
        /// The file or directory.
        path: PathBuf,
        /// What was found.
        found: String,
        advice: &'static str,
    },
    /// The backend was closed.
    #[error("the state is closed")]
    Closed,
    /// See [`super::Backend::cancel_rewrites`].
    #[error("cancelled because the member is stopping; its state is unchanged")]
    Cancelled,
    /// See [`super::Backend::defragment_within`].
    #[error("the new database would take {bytes} bytes")]
    TooLarge { bytes: u64 },
    /// The rows for [`super::Backend::replace_all`] are invalid or unreadable. The old state is unchanged.
    #[error("the received state cannot be installed: {0}")]
    BadReplacement(String),
}

impl StorageError {
    /// Adds the path, the action and suitable advice to an engine error.
    pub(super) fn engine(
        action: &'static str,
        path: impl Into<PathBuf>,
        source: EngineError,
    ) -> Self {
        let advice = match &source {
            EngineError::Io(error) if is_no_space(error) => {
                "Free disk space, then try again. Restart the member if it has stopped"
            }
            EngineError::Io(error) if error.kind() == io::ErrorKind::NotFound => {
                "Put the missing file back, or remove this member from the cluster, move its data directory aside, \
                 and add it again. If no other member is left, restore a backup into a new directory"
            }
            EngineError::Io(_) => "Check the disk and the permissions, then restart the member",
            EngineError::Corrupt(_) => {
                "If the other members have a quorum, remove this member, move its data directory aside, and \
                 add it again. Otherwise keep the directory, and restore a backup into a new one"
            }
            EngineError::DamagedValue(_) => {
                "If the other members have a quorum, remove this member, move its data directory aside, and \
                 add it again. Otherwise keep the directory, and recover from an intact member. If there is none, \
                 restore a backup into a new directory, or save the intact revisions with \
                 `quorate ctl snapshot export DATA_DIR FILE --skip-damaged`"
            }
            EngineError::Foreign(_) => {
                "Start the version or the --storage-engine that wrote it, or restore from a snapshot"
            }
            EngineError::InUse => "Stop the other process first",
            EngineError::Moved | EngineError::ViewExpired => "Try again",
            EngineError::Other(_) => "See the log above, then restart the member",
        };
        StorageError::Engine { action, path: path.into(), source: Arc::new(source), advice }
    }

    /// The message without the advice, for wrapping in an error that has its own.
    pub(super) fn without_advice(&self) -> String {
        match self {
            StorageError::Engine { action, path, source, .. } => {
                format!("failed to {action} the state in {}: {source}", path.display())
            }
            StorageError::Refused { path, found, .. } => {
                format!("refusing to open the state in {}: {found}", path.display())
            }
            StorageError::Poisoned { .. }
            | StorageError::Closed
            | StorageError::Cancelled
            | StorageError::TooLarge { .. }
            | StorageError::BadReplacement(_) => self.to_string(),
        }
    }

    /// True if the member must stop, because in-memory state may never reach the disk after this error.
    pub fn is_fatal(&self) -> bool {
        match self {
            StorageError::Poisoned { .. } | StorageError::Refused { .. } => true,
            StorageError::Engine { source, .. } => {
                !matches!(**source, EngineError::Moved | EngineError::ViewExpired)
            }
            StorageError::Closed
            | StorageError::Cancelled
            | StorageError::TooLarge { .. }
            | StorageError::BadReplacement(_) => false,
        }
    }

    /// The damaged value that caused this error, if any.
    pub(super) fn damaged_value(&self) -> Option<&DamagedValue> {
        let StorageError::Engine { source, .. } = self else { return None };
        let EngineError::DamagedValue(value) = &**source else { return None };
        Some(value)
    }

    /// True if another process has the state open.
    pub fn is_in_use(&self) -> bool {
        matches!(self, StorageError::Engine { source, .. } if matches!(**source, EngineError::InUse))
    }

    /// True if this process lacks a permission.
    pub(super) fn is_denied(&self) -> bool {
        let StorageError::Engine { source, .. } = self else { return false };
        matches!(&**source, EngineError::Io(error) if error.kind() == io::ErrorKind::PermissionDenied)
    }

    /// True if the disk is full.
    pub fn is_no_space(&self) -> bool {
        match self {
            StorageError::Engine { source, .. } => source.is_no_space(),
            StorageError::Poisoned { .. }
            | StorageError::Refused { .. }
            | StorageError::Closed
            | StorageError::Cancelled
            | StorageError::TooLarge { .. }
            | StorageError::BadReplacement(_) => false,
        }
    }
}
