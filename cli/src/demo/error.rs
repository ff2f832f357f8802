//! Why the demo cannot start, or which of its steps has failed.

use std::io;
use std::path::Path;
use std::time::Duration;

use quorate_client::ClientError;
use quorate_context::Error;

pub type Result<T> = std::result::Result<T, DemoError>;

#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    #[error(transparent)]
    Failed(Error),
    #[error("stopped by signal {signal}")]
    Interrupted { signal: u8 },
}

impl DemoError {
    pub fn failed(message: impl Into<String>) -> Self {
        Self::Failed(Error::failed(message))
    }

    /// The host lacks something that the demo needs.
    pub fn unmet(message: impl Into<String>, hint: &'static str) -> Self {
        Self::Failed(Error::failed(message).hint(hint))
    }

    pub fn system(action: &str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::failed(format!("cannot {action}: {error}"))
    }

    pub fn file(action: &str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::failed(format!("cannot {action} {}: {error}", path.display()))
    }

    pub fn timeout(what: &str, limit: Duration) -> Self {
        Self::failed(format!("waited {} s for {what}", limit.as_secs()))
    }
}

impl From<ClientError> for DemoError {
    fn from(error: ClientError) -> Self {
        Self::failed(format!("a request to the demo's cluster failed: {error}"))
    }
}
