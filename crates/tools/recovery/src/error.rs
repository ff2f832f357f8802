//! The errors of a recovery, with their exit codes and hints.

use std::path::Path;

use quorate_advice::{Hint, Tip};
use quorate_backup::error::BackupError;
use quorate_backup::resolve::Refusal;
use quorate_client::ClientError;
use quorate_control::ControlError;
use quorate_files::FileError;

pub type Result<T, E = RecoveryError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A flag or a setting is missing or invalid.
    #[error("{what}")]
    Configuration { what: String, hint: Hint },
    /// A guard has stopped the recovery.
    #[error("{what}")]
    Refused { what: String, hint: Hint },
    /// An operation on a member's host failed, or the host cannot be reached.
    #[error("{what}")]
    Host { what: String, hint: Hint },
    /// A store, a file or a request to the cluster failed, as it could during a backup.
    #[error(transparent)]
    Backup(BackupError),
    /// A step has found that the credentials are not those of a root user in the data that it restores.
    #[error(transparent)]
    Credentials(Box<Self>),
}

impl From<BackupError> for RecoveryError {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Configuration { what, hint } => Self::Configuration { what, hint },
            BackupError::Refused { what, hint } => Self::Refused { what, hint },
            BackupError::System { what, hint } => Self::Host { what, hint },
            other => Self::Backup(other),
        }
    }
}

impl From<FileError> for RecoveryError {
    fn from(error: FileError) -> Self {
        Self::Backup(error.into())
    }
}

impl From<ControlError> for RecoveryError {
    fn from(error: ControlError) -> Self {
        match error {
            ControlError::Refused { what, hint } => Self::Refused { what, hint },
            ControlError::Host { what, hint } => Self::Host { what, hint },
            ControlError::Damaged { what, hint } => BackupError::Integrity { what, hint }.into(),
            ControlError::File(error) => error.into(),
            ControlError::Cancelled => BackupError::Cancelled.into(),
        }
    }
}

impl From<Refusal> for RecoveryError {
    fn from(refusal: Refusal) -> Self {
        BackupError::from(refusal).into()
    }
}

impl quorate_advice::Diagnostic for RecoveryError {
    fn hint(&self) -> Option<Hint> {
        Self::hint(self)
    }

    fn exit_code(&self) -> u8 {
        Self::exit_code(self)
    }
}

impl RecoveryError {
    pub fn configuration(what: impl Into<String>, hint: impl Into<Hint>) -> Self {
        Self::Configuration { what: what.into(), hint: hint.into() }
    }

    pub fn refused(what: impl Into<String>, hint: impl Into<Hint>) -> Self {
        Self::Refused { what: what.into(), hint: hint.into() }
    }

    pub fn host(what: impl Into<String>, hint: impl Into<Hint>) -> Self {
        Self::Host { what: what.into(), hint: hint.into() }
    }

    /// A recovery needs a backup, but has no store.
    pub fn no_store() -> Self {
        Self::configuration("no store was specified", Tip::PassStore)
    }

    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let wrap = BackupError::io(action, path);
        |source| wrap(source).into()
    }

    /// A failed request to the cluster. `what` includes the message of `error`.
    pub fn request(what: String, error: &ClientError) -> Self {
        BackupError::request(what, error).into()
    }

    pub fn damaged(what: impl Into<String>) -> Self {
        BackupError::damaged(what).into()
    }

    /// Keeps the message and the exit code.
    pub fn with_hint(self, hint: impl Into<Hint>) -> Self {
        match self {
            Self::Configuration { what, .. } => Self::configuration(what, hint),
            Self::Refused { what, .. } => Self::refused(what, hint),
            Self::Host { what, .. } => Self::host(what, hint),
            Self::Backup(error) => Self::Backup(error.with_hint(hint)),
            Self::Credentials(error) => Self::Credentials(Box::new(error.with_hint(hint))),
        }
    }

    /// Whether a member has responded, and only a user and a password are missing or wrong.
    pub fn needs_credentials(&self) -> bool {
        matches!(self, Self::Backup(error) if error.needs_credentials())
    }

    /// The process exit code, as the manual lists them.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Configuration { .. } => 2,
            Self::Refused { .. } => 7,
            Self::Host { .. } => 8,
            Self::Backup(error) => error.exit_code(),
            Self::Credentials(error) => error.exit_code(),
        }
    }

    /// What to do about it.
    pub fn hint(&self) -> Option<Hint> {
        match self {
            Self::Configuration { hint, .. }
            | Self::Refused { hint, .. }
            | Self::Host { hint, .. } => Some(hint.clone()),
            Self::Backup(error) => error.hint(),
            Self::Credentials(error) => error.hint(),
        }
    }
}
