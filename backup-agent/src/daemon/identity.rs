//! Lets a restarted agent recognize the lease of its dead predecessor, and take it without waiting for it to expire.
//!
//! The identity is derived from a lock file. The kernel releases the lock when the process that holds it dies, so
//! holding the lock proves that no earlier process with this identity is still running. The file stays after a clean
//! exit too, because the lease cannot be released in a store that is down.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_files::durable::create_private_dir;
use rustix::fs::{FlockOperation, Mode, OFlags, flock};

pub(super) struct Identity {
    /// Stays the same after a restart, as long as the lock file still exists.
    pub(super) agent: String,
    _lock: Option<File>,
}

impl Identity {
    /// Falls back to a random identity if another agent has the lock, or the file cannot be created.
    pub(super) fn claim(path: &Path, host: &str) -> Self {
        let random = || Self { agent: format!("{:016x}", rand::random::<u64>()), _lock: None };
        Self::lock(path, host).unwrap_or_else(random)
    }

    fn lock(path: &Path, host: &str) -> Option<Self> {
        create_private_dir(path.parent()?).ok()?;
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR).ok()?);
        flock(&file, FlockOperation::NonBlockingLockExclusive).ok()?;
        let metadata = file.metadata().ok()?;
        let agent =
            format!("{host}-{}-{}.{}", metadata.ino(), metadata.mtime(), metadata.mtime_nsec());
        Some(Self { agent, _lock: Some(file) })
    }
}
