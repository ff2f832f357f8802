//! A store in a local or mounted directory. Objects are plain files.
//!
//! An unreachable network share blocks forever, so every operation has a timeout. A copy times out when it stops making progress.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use jiff::Timestamp;
use quorate_advice::progress::Progress;
use quorate_client::PacedFile;
use quorate_files::durable::PART_SUFFIX;
use tokio::sync::mpsc;

use super::directory_write::write_object;
use super::generations::{Bucket, Detail, Overwrite, Version};
use super::options::STORE_TIMEOUT;
use super::search::{Entries, find_stores};
use super::snapshot_store::{ObjectFacts, SnapshotStore, StoredObject, check_name};
use crate::error::{BackupError, Result};
use crate::format::delta::DeltaName;
use crate::format::timeline_name::is_timeline;
use crate::store::Cache;
use crate::system::space::{Allowance, Limited};

const CHUNK_BYTES: usize = 256 << 10;
/// A timeline's directory that cannot be read is listed as one object with this suffix. Skipping it would hide that the timeline exists.
const UNREADABLE_SUFFIX: &str = "/.unreadable";

#[derive(Clone, Debug)]
pub struct DirectoryStore {
    root: PathBuf,
    timeout: Duration,
    /// The size of the deltas that are being written. The disk's free space may not show them yet.
    n_pending_bytes: Arc<AtomicUsize>,
}

impl DirectoryStore {
    /// The directory is created by the first upload.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into(), timeout: STORE_TIMEOUT, n_pending_bytes: Arc::default() }
    }

    /// Fails an operation that makes no progress for this long.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    fn path(&self, name: &str) -> Result<PathBuf> {
        check_name(name)?;
        Ok(self.root.join(name))
    }

    /// Runs blocking file work on the runtime's blocking threads.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.copying(|_| work()).await
    }

    /// Runs blocking work that may continue as long as its byte counter advances.
    async fn copying<T: Send + 'static>(
        &self,
        work: impl FnOnce(&AtomicU64) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let bytes_copied = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&bytes_copied);
        let mut working = tokio::task::spawn_blocking(move || work(&counter));
        let mut bytes_at_last_check = 0;
        loop {
            match tokio::time::timeout(self.timeout, &mut working).await {
                Ok(Ok(result)) => return result,
                Ok(Err(error)) => match error.try_into_panic() {
                    Ok(panic) => std::panic::resume_unwind(panic),
                    Err(_) => return Err(BackupError::Cancelled),
                },
                Err(_) if bytes_copied.load(Ordering::Relaxed) > bytes_at_last_check => {
                    bytes_at_last_check = bytes_copied.load(Ordering::Relaxed);
                }
                Err(_) => {
                    let what = format!("the disk has not responded for {:?}", self.timeout);
                    return Err(BackupError::store_outage(self.describe(), what));
                }
            }
        }
    }
}

/// Copies all of `input`, and counts the bytes in `bytes_copied`. Each side comes with its path, for error messages.
fn copy(
    (input, input_path): (&mut File, &Path),
    (output, output_path): (&mut impl Write, &Path),
    bytes_copied: &AtomicU64,
) -> Result<u64> {
    let total = input.metadata().map_err(BackupError::io("stat", input_path))?.len();
    let progress = Progress::bytes("copying", total);
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut n_copied = 0;
    loop {
        let n_read = input.read(&mut chunk).map_err(BackupError::io("read", input_path))?;
        if n_read == 0 {
            return Ok(n_copied);
        }
        output.write_all(&chunk[..n_read]).map_err(BackupError::io("write", output_path))?;
        n_copied += n_read as u64;
        bytes_copied.store(n_copied, Ordering::Relaxed);
        progress.add(n_read as u64);
    }
}

struct Sending<'a>(&'a mpsc::Sender<Bytes>);

impl Write for Sending<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Bytes::copy_from_slice(bytes));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[async_trait]
impl SnapshotStore for DirectoryStore {
    fn describe(&self) -> String {
        format!("file://{}", self.root.display())
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.root)
    }

    async fn put_file(&self, name: &str, source: &Path, facts: &ObjectFacts) -> Result<()> {
        let (target, source, size) = (self.path(name)?, source.to_owned(), facts.size);
        let root = self.root.clone();
        self.copying(move |bytes_copied| {
            let mut input = File::open(&source).map_err(BackupError::io("open", &source))?;
            write_object(&root, &target, |output, part| {
                match copy(
                    (&mut input, &source),
                    (&mut Limited::new(PacedFile::new(output), part), part),
                    bytes_copied,
                )? {
                    copied if copied == size => Ok(()),
                    copied => Err(BackupError::damaged(format!(
                        "{} has {copied} bytes, but {size} were verified",
                        source.display()
                    ))),
                }
            })
        })
        .await
    }

    async fn put_bytes(&self, name: &str, bytes: Bytes) -> Result<()> {
        let (root, target) = (self.root.clone(), self.path(name)?);
        let is_delta = DeltaName::parse(name, 0).is_some();
        let pending = self.n_pending_bytes.clone();
        self.blocking(move || {
            let write = || {
                write_object(&root, &target, |output, _| {
                    output.write_all(&bytes).map_err(BackupError::io("write", &target))
                })
            };
            // The other small objects do not add up, and pruning needs to write them.
            if !is_delta {
                return write();
            }
            let n_bytes = pending.fetch_add(bytes.len(), Ordering::Relaxed) + bytes.len();
            let room =
                Allowance::new(&root).take(n_bytes).map_err(BackupError::io("write", &target));
            let written = room.and_then(|()| write());
            pending.fetch_sub(bytes.len(), Ordering::Relaxed);
            written
        })
        .await
    }

    #[cfg_attr(not(target_os = "linux"), allow(unused_variables, reason = "macOS has no fadvise"))]
    async fn read(&self, name: &str, cache: Cache, chunks: mpsc::Sender<Bytes>) -> Result<()> {
        let path = self.path(name)?;
        self.copying(move |bytes_copied| {
            let mut input = File::open(&path).map_err(BackupError::io("open", &path))?;
            #[cfg(target_os = "linux")]
            if cache == Cache::Bypass {
                let _ = rustix::fs::fadvise(&input, 0, None, rustix::fs::Advice::DontNeed);
            }
            let copied = copy((&mut input, &path), (&mut Sending(&chunks), &path), bytes_copied);
            if chunks.is_closed() { Ok(()) } else { copied.map(drop) }
        })
        .await
    }

    async fn get_bytes(&self, name: &str, size_max: u64) -> Result<Bytes> {
        let path = self.path(name)?;
        self.blocking(move || {
            let size = fs::metadata(&path).map_err(BackupError::io("read", &path))?.len();
            if size > size_max {
                return Err(BackupError::damaged(format!(
                    "{} has {size} bytes, more than the {size_max} allowed",
                    path.display()
                )));
            }
            Ok(fs::read(&path).map_err(BackupError::io("read", &path))?.into())
        })
        .await
    }

    async fn stat(&self, name: &str) -> Result<Option<StoredObject>> {
        let (path, name) = (self.path(name)?, name.to_owned());
        self.blocking(move || match fs::metadata(&path) {
            Ok(metadata) => object(name, &path, &metadata).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(BackupError::io("stat", &path)(error)),
        })
        .await
    }

    async fn list(&self) -> Result<Vec<StoredObject>> {
        let root = self.root.clone();
        self.blocking(move || {
            let mut objects = Vec::new();
            walk(&root, &mut |path, metadata| {
                let Some(name) = object_name(&root, path) else { return Ok(()) };
                if metadata.is_file() && !name.ends_with(PART_SUFFIX) {
                    objects.push(object(name, path, metadata)?);
                } else if metadata.is_dir() && is_in_timeline(&name) {
                    tracing::warn!(path = %path.display(), "permission denied: the backups in this directory cannot be used");
                    objects.push(object(name + UNREADABLE_SUFFIX, path, metadata)?);
                }
                Ok(())
            })?;
            objects.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(objects)
        })
        .await
    }

    async fn delete(&self, name: &str) -> Result<()> {
        let path = self.path(name)?;
        self.blocking(move || match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(BackupError::io("remove", &path)(error))
            }
            _ => Ok(()),
        })
        .await
    }

    async fn nearby_stores(&self) -> Vec<String> {
        let root = self.root.display().to_string();
        // A missing directory may be misspelt. Otherwise, its neighbours are not searched.
        let parent = self.root.parent().filter(|_| !self.root.exists());
        let start = parent.map_or(root, |parent| parent.display().to_string());
        let list = async |path: String| {
            self.blocking(move || Ok(entries(Path::new(&path)))).await.unwrap_or_default()
        };
        let found = find_stores(vec![start.trim_end_matches('/').to_owned()], list).await;
        found.into_iter().filter(|path| Path::new(path) != self.root).collect()
    }

    async fn sweep_unfinished(&self, before: Timestamp) -> Result<usize> {
        let root = self.root.clone();
        self.blocking(move || {
            let mut n_swept = 0;
            walk(&root, &mut |path, metadata| {
                let is_part = path.to_str().is_some_and(|path| path.ends_with(PART_SUFFIX));
                if is_part && metadata.is_file() && modified(path, metadata)? < before {
                    fs::remove_file(path).map_err(BackupError::io("remove", path))?;
                    n_swept += 1;
                }
                Ok(())
            })?;
            Ok(n_swept)
        })
        .await
    }
}

#[async_trait]
impl Bucket for DirectoryStore {
    async fn read_version(&self, name: &str, detail: Detail) -> Result<Option<Version>> {
        let Some(object) = self.stat(name).await? else { return Ok(None) };
        let content = match detail {
            Detail::Metadata => None,
            Detail::Content => self.observe(name).await?,
        };
        Ok(Some(Version { object, number: 0, content }))
    }

    async fn write_version(
        &self,
        name: &str,
        bytes: Bytes,
        _number: u32,
        overwrite: Overwrite<'_>,
    ) -> Result<bool> {
        match overwrite {
            Overwrite::Always => self.put_bytes(name, bytes).await.map(|()| true),
            Overwrite::IfUnchanged(previous) => self.replace(name, bytes, previous).await,
        }
    }

    async fn names_after(&self, prefix: &str, after: &str) -> Result<Vec<String>> {
        let (directory, _) = prefix.rsplit_once('/').unwrap_or_default();
        let path = self.path(directory)?;
        let files = self.blocking(move || Ok(entries(&path).files)).await?;
        let names = files.into_iter().map(|file| format!("{directory}/{file}"));
        Ok(names.filter(|name| name.starts_with(prefix) && name.as_str() > after).collect())
    }
}

/// Empty if the directory cannot be read. Symlinks are not followed.
fn entries(directory: &Path) -> Entries {
    let mut entries = Entries::default();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
        let names = if is_directory { &mut entries.directories } else { &mut entries.files };
        names.extend(entry.file_name().into_string());
    }
    entries
}

/// If the listed name is the placeholder for an unreadable directory, returns that directory.
pub fn unreadable_directory(name: &str) -> Option<&str> {
    name.strip_suffix(UNREADABLE_SUFFIX)
}

/// Whether the name is inside a timeline's directory. Other directories, such as `lost+found`, are ignored.
fn is_in_timeline(name: &str) -> bool {
    is_timeline(name.split('/').next().unwrap_or_default())
}

fn object_name(root: &Path, path: &Path) -> Option<String> {
    path.strip_prefix(root).ok()?.to_str().map(str::to_owned)
}

fn modified(path: &Path, metadata: &fs::Metadata) -> Result<Timestamp> {
    let time = metadata.modified().map_err(BackupError::io("stat", path))?;
    Timestamp::try_from(time).map_err(|error| {
        BackupError::io("stat", path)(io::Error::new(io::ErrorKind::InvalidData, error))
    })
}

fn object(name: String, path: &Path, metadata: &fs::Metadata) -> Result<StoredObject> {
    let modified = modified(path, metadata)?;
    Ok(StoredObject { name, size: metadata.len(), modified, sha256: None, archive_class: None })
}

/// Visits every file and every unreadable subdirectory below `directory`. A missing directory is empty. Symlinks are not followed.
fn walk(directory: &Path, visit: &mut dyn FnMut(&Path, &fs::Metadata) -> Result<()>) -> Result<()> {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(BackupError::io("list", directory)(error)),
    };
    for entry in entries {
        let entry = entry.map_err(BackupError::io("list", directory))?;
        let path = entry.path();
        let metadata = match entry.metadata() {
            Ok(metadata) => metadata,
            // A part file may be renamed, or a backup pruned, while the list is made.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(BackupError::io("stat", &path)(error)),
        };
        if metadata.is_dir() {
            match walk(&path, visit) {
                Err(BackupError::Io { source, .. })
                    if source.kind() == io::ErrorKind::PermissionDenied =>
                {
                    visit(&path, &metadata)?;
                }
                walked => walked?,
            }
        } else if metadata.is_file() {
            visit(&path, &metadata)?;
        }
    }
    Ok(())
}
