//! Checks that the new data fits beside the old data, which is kept.

use std::fmt::Display;
use std::path::Path;

use quorate_advice::Tip;
use quorate_advice::text::bytes;
use quorate_backup::system::space::{free_bytes, reserve};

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
    check(directory.display(), free_bytes(directory)?, scratch_bytes(directory, size_bytes))
}

/// Whether [`check_scratch_space`] will still pass once a member has been started on this file system. Quorate's server
/// imports the database into a copy.
pub fn has_room_to_export_later(directory: &Path, size_bytes: u64) -> bool {
    let member_bytes = size_bytes + 2 * WAL_BYTES;
    free_bytes(directory)
        .is_ok_and(|free| free >= scratch_bytes(directory, size_bytes) + member_bytes)
}

fn scratch_bytes(directory: &Path, size_bytes: u64) -> u64 {
    2 * size_bytes + reserve(directory) + (16 << 20)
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
