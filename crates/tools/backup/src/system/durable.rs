//! Crash-safe file writes, and the free space for them.

use std::path::Path;

use quorate_etcd_files::disk::{Disk, OsDisk};
pub use quorate_files::durable::{
    PART_SUFFIX, create_private_dir, create_private_file, part_path, seal_file, sync_parent,
    write_atomic,
};

use crate::error::{BackupError, Result};

/// Bytes free for this user on the file system that holds `path`, or would hold it.
pub fn free_bytes(path: &Path) -> Result<u64> {
    let path = existing_ancestor(path);
    OsDisk.free_bytes(path).map_err(BackupError::io("stat", path))
}

/// `path` if it exists, or else the nearest directory above it that does.
pub fn existing_ancestor(path: &Path) -> &Path {
    path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_relative_path_is_in_the_current_directory() {
        assert_eq!(existing_ancestor(Path::new("absent/data")), Path::new("."));
    }
}
