//! Explains why a pod cannot write to a volume. The pods never run as root, so they cannot fix it.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_backup::system::space::existing_ancestor;
use quorate_recovery::error::{RecoveryError, Result};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getgid, getuid};

/// Fails if this user may not create `directory`, or files in it. Other errors are left to the
/// operation that meets them.
pub fn check_writable(directory: &Path) -> Result<()> {
    let existing = existing_ancestor(directory);
    let (path, user, group) = (directory.display(), getuid().as_raw(), getgid().as_raw());
    match (access(existing, Access::WRITE_OK | Access::EXEC_OK), existing.metadata()) {
        (Err(Errno::ACCESS), Ok(metadata)) => {
            let (owner, mode) = (metadata.uid(), metadata.mode() & 0o777);
            let create = if existing == directory { "" } else { "create DIR and " };
            Err(RecoveryError::host(
                format!(
                    "user {user} cannot write to {}, which has owner {owner} and mode {mode:o}",
                    existing.display()
                ),
                format!(
                    "Volumes such as hostPath and NFS ignore fsGroup. On the node or the file \
                     server, {create}run `chown -R {user}:{group} DIR`, where DIR is the directory \
                     that the pod sees as {path}."
                ),
            ))
        }
        (Err(Errno::ROFS), _) => Err(RecoveryError::host(
            format!("cannot write to {path}: the file system is read-only"),
            "Mount and export the volume read-write. If it already is, check its disk for errors.",
        )),
        _ => Ok(()),
    }
}
