//! Reports the first error after which the member must stop.
//!
//! That includes failed reads. Watches, hashes and snapshots read in the background, where no client would see the
//! error, and a member that stayed up without its data would look healthy.

use super::{EngineError, StorageError};
use std::path::PathBuf;
use tokio::sync::watch;

#[derive(Clone, Debug)]
pub(super) struct FatalErrors {
    path: PathBuf,
    first: watch::Sender<Option<StorageError>>,
}

impl FatalErrors {
    /// For the state in `path`.
    pub(super) fn new(path: PathBuf) -> FatalErrors {
        FatalErrors { path, first: watch::Sender::new(None) }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Option<StorageError>> {
        self.first.subscribe()
    }

    pub(super) fn report(&self, error: &StorageError) {
        self.first.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert_with(|| error.clone());
            is_first
        });
    }

    /// Converts the error of a read, and reports it unless it is temporary.
    pub(super) fn read_failed(&self, error: EngineError) -> StorageError {
        let is_unreadable = error.is_unreadable();
        let error = StorageError::engine("read", &self.path, error);
        if is_unreadable {
            self.report(&error);
        }
        error
    }
}
