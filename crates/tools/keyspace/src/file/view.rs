//! Opens a snapshot file or a stopped member, and scans its rows in revision order.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_etcd_files::Error as FileError;
use quorate_etcd_files::bbolt::{Database, ImageWriter};
use quorate_etcd_files::datadir::{Access, FileLock, TailPolicy};
use quorate_etcd_files::disk::{Disk, File, OsDisk};
use quorate_etcd_files::rows::bucket;
use quorate_etcd_files::snapfile::{SnapshotFile, current_revision};
use quorate_storage::{StoppedError, StoppedMember, data_dir_of_database};
use tempfile::TempDir;

use super::Row;
use crate::{Error, Progress, Result, Unit, json};

/// Bytes scanned between two progress reports.
const REPORT_EVERY: u64 = 1 << 20;
/// What bbolt stores for a row in addition to its key and value.
const ROW_HEADER: u64 = 16;

/// The keys of a file at one revision. Cheap to clone.
#[derive(Clone, Debug)]
pub struct FileView {
    /// All reads use this handle, so the view stays valid if the path is replaced or removed.
    pub(crate) file: Arc<dyn File>,
    pub(crate) snapshot: SnapshotFile,
    pub(crate) database: Database,
    /// Rows that continue those of `database`, from a [`super::ChangeWriter`].
    pub(super) appended: Option<Database>,
    pub(crate) revision: i64,
    warnings: Vec<String>,
    cluster_id: Option<u64>,
    /// Set if the view was converted from a key file.
    pub(crate) key_file: Option<json::KeyFile>,
    /// Keeps a server from opening a bare database while it is read.
    _lock: Arc<FileLock>,
    /// Holds the snapshot that a stopped member or a key file was converted to.
    export: Option<Arc<TempDir>>,
}

impl FileView {
    /// The warning about a file without a checksum.
    pub const BARE_DATABASE: &str = "This is a bare database: it has no checksum, and lacks the writes that are only in the member's log.";

    /// Opens a snapshot, a bare database, a [key file](json), or the data directory of a stopped etcd or Quorate member. A directory is
    /// exported, with its whole log, to a temporary file in `scratch`. Quorate's `member/snap/db` stands for
    /// its directory.
    ///
    /// This does not verify the checksum; see [`FileView::verify`].
    pub fn open(path: &Path, scratch: &Path) -> Result<Self> {
        if path.is_dir() {
            Self::open_member(path, scratch)
        } else if let Some(data_dir) = data_dir_of_database(path) {
            Self::open_member(&data_dir, scratch)
        } else if json::is_json(path) {
            Self::open_key_file(path, scratch)
        } else {
            Self::open_file(path)
        }
    }

    /// Like [`FileView::open`], for a path that is known to be a snapshot or a database.
    pub fn open_file(path: &Path) -> Result<Self> {
        let lock = FileLock::try_take(path, Access::Shared)?;
        let lock = lock.ok_or_else(|| Error::InUse(path.to_owned()))?;
        let file = OsDisk.open_read(path).map_err(FileError::io("open", path))?;
        let snapshot = SnapshotFile::from_file(Arc::clone(&file), path)?;
        let database = snapshot.database()?;
        if database.bucket(bucket::KEY)?.is_none() {
            return Err(FileError::unsupported(path, "not an etcd database").into());
        }
        let warnings =
            Vec::from_iter(snapshot.digest().is_none().then(|| Self::BARE_DATABASE.to_owned()));
        let revision = current_revision(&database)?;
        Ok(Self {
            file,
            snapshot,
            database,
            appended: None,
            revision,
            warnings,
            cluster_id: None,
            key_file: None,
            _lock: Arc::new(lock),
            export: None,
        })
    }

    /// A view without keys, to which a [`super::ChangeWriter`] can add some.
    pub fn empty(scratch: &Path) -> Result<Self> {
        let export = private_directory(scratch)?;
        let file = export.path().join("empty.db");
        let write = || {
            let mut image = ImageWriter::new(Vec::new());
            image.begin_bucket(bucket::KEY)?;
            let (pages, layout) = image.finish()?;
            std::fs::write(&file, [&layout.head()[..], &pages].concat())
        };
        write().map_err(Error::Scratch)?;
        Ok(Self { export: Some(Arc::new(export)), ..Self::open_file(&file)? })
    }

    fn open_key_file(path: &Path, scratch: &Path) -> Result<Self> {
        let export = private_directory(scratch)?;
        let file = export.path().join("keys.db");
        let converted = json::convert(path, &file, scratch)?;
        Ok(Self {
            revision: converted.revision,
            warnings: converted.warnings.clone(),
            cluster_id: converted.cluster_id,
            key_file: Some(converted),
            export: Some(Arc::new(export)),
            ..Self::open_file(&file)?
        })
    }

    fn open_member(path: &Path, scratch: &Path) -> Result<Self> {
        let export = private_directory(scratch)?;
        let file = export.path().join("member.db");
        let member = StoppedMember::new(path, None, Some(Duration::ZERO)).with_scratch(scratch);
        let failed = |error: StoppedError| match error {
            error if error.is_in_use() => Error::InUse(path.to_owned()),
            StoppedError::Files(error) => Error::File(error),
            StoppedError::Room(error) => Error::Scratch(error),
            error => Error::Member(error),
        };
        let exported = member.export(TailPolicy::KeepTail, &file).map_err(failed)?;
        let mut view = Self::open_file(&file)?;
        view.cluster_id =
            Some(member.outline().map_err(failed)?.survivor().replay().metadata.cluster_id());
        view.export = Some(Arc::new(export));
        view.warnings
            .extend(exported.lost.map(|lost| format!("The log has lost entries: {lost}.")));
        Ok(view)
    }

    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Whether it has only the keys that someone chose to export, and not all keys of a cluster.
    pub fn is_key_file(&self) -> bool {
        self.key_file.is_some()
    }

    /// A data directory and a key file record their cluster, but a snapshot does not.
    pub fn cluster_id(&self) -> Option<u64> {
        self.cluster_id
    }

    /// Why the file may lack data that the operator expects.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Whether the view reads a temporary export of a data directory.
    pub(crate) fn is_export(&self) -> bool {
        self.export.is_some()
    }

    /// Compares a snapshot with its checksum, which reads the whole file. A bare database has none.
    pub fn verify(&self) -> Result<()> {
        match self.snapshot.digest() {
            Some(_) if !self.is_export() => Ok(self.snapshot.verify_digest()?),
            _ => Ok(()),
        }
    }

    /// Visits every version and deletion that `database` holds, oldest first.
    pub(crate) fn scan(
        database: &Database,
        progress: &Progress,
        mut visit: impl FnMut(Row<'_>) -> Result<()>,
    ) -> Result<()> {
        let Some(rows) = database.bucket(bucket::KEY)? else { return Ok(()) };
        let (mut done, mut reported) = (0, 0);
        for row in rows.rows()? {
            let (revision, encoded) = row?;
            let row = Row::parse(&revision, &encoded).ok_or_else(|| FileError::DamagedRow {
                path: database.path().to_owned(),
                bucket: bucket::KEY.to_owned(),
                key: revision.to_vec(),
                what: "it is not a revision with a key-value pair",
            })?;
            // A revision bump writes a row without a key.
            if !row.key.is_empty() {
                visit(row)?;
            }
            done += ROW_HEADER + (revision.len() + encoded.len()) as u64;
            if done - reported >= REPORT_EVERY {
                reported = done;
                progress.report(Unit::Bytes, done, database.size());
            }
        }
        Ok(())
    }
}

/// `scratch` may be shared with other accounts.
fn private_directory(scratch: &Path) -> Result<TempDir> {
    quorate_files::private_temp_dir("quorate-keys-", scratch).map_err(Error::Scratch)
}
