//! Storage errors. Messages include the path and tell the operator what to do.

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

impl EngineError {
    /// True if the disk is full, or a disk quota or the file size limit is reached.
    pub fn is_no_space(&self) -> bool {
        match self {
            EngineError::Io(error) => is_no_space(error),
            EngineError::Corrupt(_)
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
                "Free disk space, then restart the member"
            }
            EngineError::Io(_) => "Check the disk and the permissions, then restart the member",
            EngineError::Corrupt(_) => {
                "Do not delete it by hand: remove the member, and add it again with an empty data directory"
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
            StorageError::Closed | StorageError::Cancelled | StorageError::BadReplacement(_) => {
                false
            }
        }
    }

    /// True if another process has the state open.
    pub fn is_in_use(&self) -> bool {
        matches!(self, StorageError::Engine { source, .. } if matches!(**source, EngineError::InUse))
    }

    /// True if the disk is full.
    pub fn is_no_space(&self) -> bool {
        match self {
            StorageError::Engine { source, .. } => source.is_no_space(),
            StorageError::Poisoned { .. }
            | StorageError::Refused { .. }
            | StorageError::Closed
            | StorageError::Cancelled
            | StorageError::BadReplacement(_) => false,
        }
    }
}
