//! Checks that the new data fits beside the old data, which is kept.

use std::fmt::Display;
use std::path::Path;

use quorate_advice::Tip;
use quorate_backup::system::durable::free_bytes;
use quorate_backup::system::space::reserve;
use quorate_cluster::text::bytes;

use super::MemberSurvey;
use crate::error::{RecoveryError, Result};

/// Two preallocated WAL segments.
const WAL_BYTES: u64 = 128_000_000;

/// `extra_bytes` are needed by other files on the same file system.
pub fn check_data_space(member: &MemberSurvey, size_bytes: u64, extra_bytes: u64) -> Result<()> {
    let place = format!("{} of {}", member.setup.real_data_dir.display(), member.setup.name());
    check(place, member.free_bytes, size_bytes + WAL_BYTES + extra_bytes)
}

/// For a data directory on the same file system as `work_dir`, which keeps the snapshot.
pub fn check_restore_space(work_dir: &Path, size_bytes: u64) -> Result<()> {
    check(work_dir.display(), free_bytes(work_dir)?, 2 * size_bytes + WAL_BYTES)
}

/// An export or a download needs room for two copies, plus a margin.
pub fn check_scratch_space(directory: &Path, size_bytes: u64) -> Result<()> {
    let margin = reserve(directory) + (16 << 20);
    check(directory.display(), free_bytes(directory)?, 2 * size_bytes + margin)
}

fn check(place: impl Display, free: u64, needed: u64) -> Result<()> {
    if free >= needed {
        return Ok(());
    }
    Err(RecoveryError::refused(
        format!("{place} has {} free, but needs {}", bytes(free), bytes(needed)),
        Tip::FreeSpace,
    ))
}
