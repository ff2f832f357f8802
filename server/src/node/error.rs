//! Errors that prevent a member from starting or force it to stop.

use std::error::Error;

/// The remedy for a data directory that cannot be used. It is never deleted, because it may be the only copy.
pub(super) const REPLACE_MEMBER: &str =
    "remove this member from the cluster, move its data directory aside, and add it again";

/// Why a member cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The configuration or the data directory is unusable. Nothing was changed.
    #[error("{0}")]
    Refused(String),
    #[error("{step}: {source}")]
    Failed { step: String, source: Box<dyn Error + Send + Sync> },
}

pub(super) type Result<T> = std::result::Result<T, NodeError>;

impl NodeError {
    /// Whether the flags or the directory must change before a retry can succeed.
    pub fn is_refusal(&self) -> bool {
        matches!(self, NodeError::Refused(_))
    }
}

/// Adds the failed step to an error, like `anyhow::Context`.
pub(super) trait Context<T> {
    fn context(self, step: impl Into<String>) -> Result<T>;
    fn with_context(self, step: impl FnOnce() -> String) -> Result<T>;
}

impl<T, E: Into<Box<dyn Error + Send + Sync>>> Context<T> for std::result::Result<T, E> {
    fn context(self, step: impl Into<String>) -> Result<T> {
        self.with_context(|| step.into())
    }

    fn with_context(self, step: impl FnOnce() -> String) -> Result<T> {
        self.map_err(|error| NodeError::Failed { step: step(), source: error.into() })
    }
}

/// Returns early with [`NodeError::Refused`] and a formatted message.
macro_rules! refuse {
    ($($text:tt)*) => {
        return Err($crate::node::error::NodeError::Refused(format!($($text)*)))
    };
}
pub(super) use refuse;
