//! The file lock that bbolt holds on an open database. Offline tools take it too.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::{Duration, Instant};

use crate::error::{Error, Result};

/// How often to retry a held lock.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The lock mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Allows other readers.
    Shared,
    /// Excludes all other processes.
    Exclusive,
}

/// A held lock, released on drop.
#[derive(Debug)]
pub struct FileLock {
    _file: File,
}

impl FileLock {
    /// Waits for the lock on a database file. A `timeout` of `None` waits forever.
    ///
    /// # Errors
    /// The file does not exist, or the wait timed out.
    pub fn take(path: &Path, access: Access, timeout: Option<Duration>) -> Result<FileLock> {
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        loop {
            if let Some(lock) = FileLock::try_take(path, access)? {
                return Ok(lock);
            }
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                let advice =
                    "stop the server that has this database open, or wait longer with --timeout";
                return Err(Error::InUse { path: path.to_owned(), advice });
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Takes the lock without waiting. Returns `None` if another process holds it.
    pub fn try_take(path: &Path, access: Access) -> Result<Option<FileLock>> {
        let file = File::open(path).map_err(Error::io("open", path))?;
        let taken = match access {
            Access::Shared => file.try_lock_shared(),
            Access::Exclusive => file.try_lock(),
        };
        match taken {
            Ok(()) => Ok(Some(FileLock { _file: file })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(Error::io("lock", path)(error)),
        }
    }
}
