//! Local files that plans write: snapshots, and copies of keys before deletion. A file gets its final name only once it
//! is complete, and never overwrites another.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_client::{Client, MemberClient, prefix_end};
use quorate_proto::etcdserverpb as pb;
use serde_json::json;
use tokio::fs::File;
use tokio::io::AsyncWriteExt;

use super::execute::{StepError, range_start};

/// Keys per range request.
const PAGE_KEYS: i64 = 500;

/// How often progress is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Saves a member's database with its checksum, as `etcdctl snapshot save` does.
pub(super) async fn save_snapshot(
    source: &MemberClient,
    path: &Path,
    report_progress: &mut (dyn FnMut(String) + Send),
) -> Result<String, StepError> {
    let mut stream = source.maintenance().snapshot().await?;
    let mut file = PartialFile::create(path).await?;
    let mut reported_at = Instant::now();
    while let Some(chunk) = stream.next().await? {
        file.write(&chunk).await?;
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            let (got, left) = (stream.received(), stream.remaining());
            report_progress(format!("{} of {} MiB", got >> 20, (got + left) >> 20));
        }
    }
    file.finish().await?;
    let checksum = stream.file_sha256().unwrap_or_default();
    Ok(format!("{} bytes, sha256 {checksum}", stream.received()))
}

/// Saves keys and values as JSON lines, bytes in base64 as `etcdctl -w json` writes them.
pub(super) async fn save_keys(
    client: &Client,
    prefix: &[u8],
    path: &Path,
) -> Result<String, StepError> {
    let mut file = PartialFile::create(path).await?;
    let (mut from, end, mut revision, mut n_saved) =
        (range_start(prefix), prefix_end(prefix), 0, 0);
    loop {
        let request = pb::RangeRequest {
            key: from,
            range_end: end.clone(),
            limit: PAGE_KEYS,
            revision,
            ..Default::default()
        };
        let page = client.kv().range(request).await?;
        // A header has the store's current revision, not the one that was read.
        if revision == 0 {
            revision = page.header.unwrap_or_default().revision;
        }
        for pair in &page.kvs {
            let line = json!({
                "key": base64(&pair.key),
                "value": base64(&pair.value),
                "create_revision": pair.create_revision,
                "mod_revision": pair.mod_revision,
                "version": pair.version,
                "lease": pair.lease,
            });
            file.write(format!("{line}\n").as_bytes()).await?;
        }
        n_saved += page.kvs.len();
        let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
        from = [&last.key[..], b"\0"].concat().into();
    }
    file.finish().await?;
    Ok(format!("{n_saved} keys saved at revision {revision}"))
}

fn base64(bytes: &[u8]) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

fn file_error(path: &Path) -> impl FnOnce(std::io::Error) -> StepError {
    |cause| StepError::File { path: path.display().to_string(), cause }
}

/// A file being written. Dropping it before `finish` deletes it.
struct PartialFile {
    file: File,
    part: PathBuf,
    path: PathBuf,
}

impl PartialFile {
    async fn create(path: &Path) -> Result<Self, StepError> {
        if tokio::fs::try_exists(path).await.unwrap_or(false) {
            return Err(file_error(path)(ErrorKind::AlreadyExists.into()));
        }
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".{}.part", std::process::id()));
        let part = PathBuf::from(name);
        let file = quorate_files::create_private(&part).map_err(file_error(&part))?.into();
        Ok(Self { file, part, path: path.to_owned() })
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), StepError> {
        self.file.write_all(bytes).await.map_err(file_error(&self.part))
    }

    /// Syncs the file, then gives it its final name.
    async fn finish(mut self) -> Result<(), StepError> {
        let publish = async {
            self.file.flush().await?;
            self.file.sync_all().await?;
            // Unlike rename, a hard link never replaces a file created meanwhile. Not every file system supports
            // links.
            match tokio::fs::hard_link(&self.part, &self.path).await {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                    tokio::fs::rename(&self.part, &self.path).await?;
                }
                linked => linked?,
            }
            let dir = self.path.parent().unwrap_or(Path::new(".")).to_owned();
            tokio::task::spawn_blocking(move || quorate_files::sync_directory(&dir)).await?
        };
        publish.await.map_err(file_error(&self.path))
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // After `finish`, this only removes the temporary name. If it fails, the `.part` suffix marks the leftover.
        let _ = std::fs::remove_file(&self.part);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_link_at_the_temporary_name_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (path, other) = (dir.path().join("keys"), dir.path().join("other"));
        let part = PartialFile::create(&path).await.unwrap().part.clone();
        std::fs::write(&other, "kept").unwrap();
        std::os::unix::fs::symlink(&other, part).unwrap();
        PartialFile::create(&path).await.unwrap().finish().await.unwrap();
        assert_eq!(std::fs::read(other).unwrap(), b"kept");
    }
}
