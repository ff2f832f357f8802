//! Why a member could not be stopped, started or edited.

use std::path::Path;

use quorate_advice::Hint;
use quorate_files::FileError;

use crate::ssh::{Cause, SshError};

pub type Result<T, E = ControlError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// A guard has stopped the operation.
    #[error("{what}")]
    Refused { what: String, hint: Hint },
    /// An operation on a member's host failed, or the host cannot be reached.
    #[error("{what}")]
    Host { what: String, hint: Hint },
    /// Another host has found damaged data.
    #[error("{what}")]
    Damaged { what: String, hint: Hint },
    #[error(transparent)]
    File(#[from] FileError),
    /// The operator, or a signal, stopped the run.
    #[error("cancelled")]
    Cancelled,
}

impl ControlError {
    pub fn refused(what: impl Into<String>, hint: impl Into<Hint>) -> Self {
        Self::Refused { what: what.into(), hint: hint.into() }
    }

    pub fn host(what: impl Into<String>, hint: impl Into<Hint>) -> Self {
        Self::Host { what: what.into(), hint: hint.into() }
    }

    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let wrap = FileError::of(action, path);
        |source| wrap(source).into()
    }
}

impl From<SshError> for ControlError {
    fn from(error: SshError) -> Self {
        match error.cause {
            Cause::Cancelled => Self::Cancelled,
            Cause::NoClient(_) | Cause::NeedsRelease { .. } => {
                Self::refused(error.to_string(), error.hint())
            }
            _ => Self::host(error.to_string(), error.hint()),
        }
    }
}
