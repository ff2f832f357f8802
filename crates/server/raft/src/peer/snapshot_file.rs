//! The temporary file for a snapshot from the leader, from its first chunk until it is installed or discarded. The
//! contents are not parsed here.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_etcd_files::disk::{Disk, File};
use quorate_proto::quoratepb as pb;

use crate::error::Fatal;
use crate::peer::transport::PeerError;

/// Why a snapshot was not received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    /// The leader sends the snapshot again.
    #[error(transparent)]
    Transfer(#[from] PeerError),
    /// The member must stop. It cannot catch up, but its peers would keep counting it as an active voter.
    #[error(transparent)]
    Disk(Fatal),
}

/// The file is deleted on drop, by its last owner: the RPC that delivered it may end before the installation does.
pub(crate) struct SnapshotFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Arc<dyn File>,
    length: u64,
    crc: u32,
    pub(crate) sync_duration: Duration,
    is_complete: bool,
}

impl SnapshotFile {
    pub(crate) fn create(disk: Arc<dyn Disk>, path: PathBuf) -> Result<SnapshotFile, ReceiveError> {
        let file = disk.create(&path).map_err(|error| disk_error(&path, &error))?;
        Ok(SnapshotFile {
            disk,
            path,
            file,
            length: 0,
            crc: 0,
            sync_duration: Duration::ZERO,
            is_complete: false,
        })
    }

    /// Appends a chunk. The final chunk carries the checksum, which is verified before the file is synced.
    pub(crate) fn append(
        mut self,
        chunk: &pb::SnapshotChunk,
    ) -> Result<SnapshotFile, ReceiveError> {
        if let Some(crc) = chunk.crc {
            if crc != self.crc {
                let reason = "the snapshot was corrupted in transit (checksum mismatch)";
                return Err(PeerError::Refused(reason.to_owned()).into());
            }
            let start = Instant::now();
            self.file.sync_data().map_err(|error| disk_error(&self.path, &error))?;
            self.sync_duration = start.elapsed();
            self.is_complete = true;
        }
        if !chunk.data.is_empty() {
            let written = self.file.write_all_at(&chunk.data, self.length);
            written.map_err(|error| disk_error(&self.path, &error))?;
            self.length += chunk.data.len() as u64;
            self.crc = crc32c::crc32c_append(self.crc, &chunk.data);
        }
        Ok(self)
    }

    pub(crate) fn finish(self) -> Result<SnapshotFile, PeerError> {
        if !self.is_complete {
            return Err(PeerError::Unreachable("the snapshot transfer was interrupted".to_owned()));
        }
        Ok(self)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for SnapshotFile {
    fn drop(&mut self) {
        let (disk, path, file) = (self.disk.clone(), self.path.clone(), self.file.clone());
        // If this fails, the next startup removes the file.
        let remove = move || drop((disk.remove_file(&path), file));
        match tokio::runtime::Handle::try_current() {
            Ok(_) => drop(quorate_threads::spawn_blocking(remove)),
            Err(_) => remove(),
        }
    }
}

fn disk_error(path: &Path, error: &std::io::Error) -> ReceiveError {
    let path = path.display();
    let hint = match error.kind() {
        std::io::ErrorKind::StorageFull => {
            ". Free at least twice the size of the leader's database, then restart this member"
        }
        _ => "",
    };
    ReceiveError::Disk(Fatal::new(format_args!(
        "cannot save the leader's snapshot to {path}: {error}{hint}"
    )))
}

/// Removes the temporary files of interrupted transfers.
pub(crate) fn remove_temp_files(disk: &dyn Disk, dir: &Path) -> std::io::Result<()> {
    for path in disk.list(dir)? {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if name.starts_with("tmp") {
            disk.remove_file(&path)?;
        }
    }
    Ok(())
}
