//! Opens, verifies and dates a snapshot file, and describes it with a manifest so that it can be used like a backup.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use quorate_advice::{Call, Hint};
use quorate_keyspace::data_dir_of_database;

use super::date;
use super::unpack::{Unpacked, damaged, unpack};
use crate::backup::{Provenance, seal};
use crate::error::{BackupError, Result};
use crate::format::import_facts::{DateSource, IMPORTED, ImportFacts};
use crate::format::manifest::Manifest;
use crate::snapshot::{SnapshotContent, blocking, file_error, inspect};

/// A verified private copy. The original is only read.
pub struct ExternalSnapshot {
    pub file: PathBuf,
    pub content: SnapshotContent,
    pub manifest: Manifest,
}

impl ExternalSnapshot {
    /// Writes the copy into `directory`. `taken_at` overrides the file's own date.
    pub async fn open(path: &Path, directory: &Path, taken_at: Option<Timestamp>) -> Result<Self> {
        reject_quorate_database(path)?;
        let (taken_at, dated_by) = date_of(path, taken_at)?;
        let file = directory.join("external.db");
        let (source, target) = (path.to_owned(), file.clone());
        let Unpacked { size_bytes, sha256, is_bare_database } =
            blocking(move || unpack(&source, &target)).await?;
        let name_original = |error| match error {
            BackupError::Integrity { what, .. } => {
                damaged(path, &what.replace(&*file.to_string_lossy(), "its content"))
            }
            other => other,
        };
        let content = inspect(&file).await.map_err(name_original)?;
        let original = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let original = original.display().to_string();
        let provenance = Provenance::of_file(IMPORTED.to_owned(), original, &file, &content);
        let provenance = provenance.map_err(file_error).map_err(name_original)?;
        let mut manifest = seal(provenance, &content, (size_bytes, sha256), taken_at);
        manifest.import = Some(ImportFacts { dated_by, is_bare_database });
        Ok(Self { file, content, manifest })
    }

    /// Opens a file that is used without a store, and warns about data that it may be missing.
    pub async fn open_and_warn(path: &Path, directory: &Path) -> Result<Self> {
        let snapshot = Box::pin(Self::open(path, directory, None)).await?;
        snapshot.manifest.import_warning().inspect(|warning| tracing::warn!("{warning}"));
        Ok(snapshot)
    }
}

/// A file is dated, and may be opened again after a recovery has moved the data directory aside, so an export cannot stand in for it.
fn reject_quorate_database(path: &Path) -> Result<()> {
    let Some(data_dir) = data_dir_of_database(path) else { return Ok(()) };
    let data_dir = data_dir.display().to_string();
    let export = Call::new(["ctl", "snapshot", "export", &data_dir, "snapshot.db"]);
    Err(BackupError::configuration(
        format!("{data_dir} is a Quorate data directory, whose database is not in member/snap/db"),
        Hint::from("Stop the member, run ").code(export).then(", and use that file."),
    ))
}

fn date_of(path: &Path, given: Option<Timestamp>) -> Result<(Timestamp, DateSource)> {
    let metadata = std::fs::metadata(path).map_err(BackupError::io("read", path))?;
    if !metadata.is_file() {
        return Err(BackupError::configuration(
            format!("{} is not a regular file", path.display()),
            "Specify a snapshot file. To recover from a whole data directory, use --from-data-dir.",
        ));
    }
    if let Some(given) = given {
        return Ok((given, DateSource::Flag));
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if let Some(named) = date::from_name(&name, Timestamp::now()) {
        return Ok((named, DateSource::FileName));
    }
    let modified = metadata.modified();
    let modified = modified.and_then(|at| Timestamp::try_from(at).map_err(std::io::Error::other));
    Ok((modified.map_err(BackupError::io("read the date of", path))?, DateSource::ModificationTime))
}
