//! What the operating system says about files and processes. Members are detected only on Linux.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::installation::{Host, inode_time};
use jiff::Timestamp;

/// The state of a file system.
pub(crate) struct Space {
    pub free_bytes: u64,
    /// `None` unless the file system has a fixed number.
    pub free_inodes: Option<u64>,
    pub is_read_only: bool,
}

/// The owner's ID and the mode.
pub(crate) fn ownership(path: &Path) -> Option<(u32, u32)> {
    path.metadata().ok().map(|metadata| (metadata.uid(), metadata.mode()))
}

pub(crate) fn changed_at(file: &Path) -> Option<Timestamp> {
    inode_time(file.metadata().ok()?)
}

/// Some blocks are reserved for root.
pub(crate) fn space(path: &Path, is_root: bool) -> Option<Space> {
    let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
    let blocks = if is_root { disk.f_bfree } else { disk.f_bavail };
    Some(Space {
        free_bytes: blocks.saturating_mul(disk.f_frsize),
        free_inodes: (disk.f_files > 0).then_some(disk.f_ffree),
        is_read_only: disk.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY),
    })
}

#[cfg(target_os = "linux")]
pub fn is_in_memory(path: &Path) -> bool {
    const TMPFS: i128 = 0x0102_1994;
    rustix::fs::statfs(path).is_ok_and(|disk| i128::from(disk.f_type) == TMPFS)
}

#[cfg(not(target_os = "linux"))]
pub fn is_in_memory(_: &Path) -> bool {
    false
}

/// The end of a long log does not show it.
pub(crate) fn process_start(pid: u32) -> Option<Timestamp> {
    let started = Timestamp::try_from(Host::current().process_start(pid)?).ok()?;
    // The boot time is rounded down, and a file that changed before the start must not seem newer.
    started.checked_add(jiff::SignedDuration::from_secs(1)).ok()
}
