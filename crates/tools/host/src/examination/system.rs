//! What the operating system says about files and processes. Members are detected only on Linux.

use std::path::Path;

use crate::installation::host_root;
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
    use std::os::unix::fs::MetadataExt;
    path.metadata().ok().map(|metadata| (metadata.uid(), metadata.mode()))
}

/// `mv` and `cp -p` keep the modification time, so this is the time of the inode.
pub(crate) fn changed_at(file: &Path) -> Option<Timestamp> {
    use std::os::unix::fs::MetadataExt;
    let metadata = file.metadata().ok()?;
    Timestamp::new(metadata.ctime(), metadata.ctime_nsec().try_into().ok()?).ok()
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
    const TICKS_PER_SECOND: i64 = 100;
    let read = |file: &str| std::fs::read_to_string(host_root().join("proc").join(file)).ok();
    let boot: i64 =
        read("stat")?.lines().find_map(|line| line.strip_prefix("btime "))?.parse().ok()?;
    // This is field 22. The program's name, which is field 2, may have spaces.
    let ticks: i64 =
        read(&format!("{pid}/stat"))?.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
    // Both numbers are rounded down.
    Timestamp::from_second(boot + ticks / TICKS_PER_SECOND + 1).ok()
}
