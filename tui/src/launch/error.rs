//! Why the dashboard did not start, or ended early.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use quorate_client::ClientError;
use quorate_kubernetes::ConfigError;

use crate::file_config::FileError;
use crate::keymap::KeymapError;
use crate::replay::PlayError;

pub(super) type Result<T> = std::result::Result<T, LaunchError>;

#[derive(Debug, thiserror::Error)]
pub(super) enum LaunchError {
    #[error(transparent)]
    ConfigFile(#[from] FileError),
    #[error(transparent)]
    Keymap(#[from] KeymapError),
    #[error(transparent)]
    Encryption(#[from] ConfigError),
    #[error(transparent)]
    Terminal(#[from] io::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Time(#[from] PlayError),
    /// It has the hint.
    #[error("{0}")]
    Connection(quorate_context::Error),
    #[error("{0}")]
    Client(Box<ClientError>),
    #[error("wrong user or password")]
    WrongLogin,
    #[error(
        "--open uses no cluster. To compare a file with a cluster, connect to it and enter :open --from-file FILE."
    )]
    OpenWithEndpoints,
    #[error("cannot replay {}", record.display())]
    Replay { record: PathBuf, source: PlayError },
    #[error("the recording does not cover that time")]
    TimeNotRecorded,
    #[error("cannot start the runtime")]
    Runtime(#[source] io::Error),
}

impl LaunchError {
    /// The error and its causes, on one line.
    pub(super) fn with_causes(&self) -> String {
        let chain = std::iter::successors(Some(self as &dyn Error), |&error| error.source());
        Vec::from_iter(chain.map(ToString::to_string)).join(": ")
    }
}

impl From<LaunchError> for quorate_context::Error {
    fn from(error: LaunchError) -> Self {
        match error {
            LaunchError::Connection(error) => error,
            error => Self::new(1, error.with_causes()),
        }
    }
}
