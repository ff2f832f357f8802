//! Receives a snapshot file from the operator's computer. `kubectl cp` would need `tar`.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use quorate_files::durable::{create_private_dir, create_private_file};

use crate::error::{RecoveryError, Result};
use crate::host::check_scratch_space;
use crate::in_pods::state_dir;

/// Copies standard input to the volume. The name and the time are kept, because they date the data.
pub fn receive(name: &Path, size: u64, modified: SystemTime) -> Result<PathBuf> {
    discard_upload();
    create_private_dir(&directory())?;
    check_scratch_space(&directory(), size)?;
    let path = directory().join(name.file_name().unwrap_or("snapshot.db".as_ref()));
    let mut file = create_private_file(&path)?;
    let received = std::io::copy(&mut std::io::stdin().lock(), &mut file);
    let received = received.map_err(RecoveryError::io("write", &path))?;
    if received != size {
        discard_upload();
        let what = format!("the upload ended after {received} of {size} bytes");
        return Err(RecoveryError::host(what, "Run this command again."));
    }
    file.set_modified(modified).map_err(RecoveryError::io("set the date of", &path))?;
    Ok(path)
}

/// Errors are ignored, because most recoveries have no upload.
pub fn discard_upload() {
    let _ = std::fs::remove_dir_all(directory());
}

fn directory() -> PathBuf {
    state_dir().join("upload")
}
