//! Opens, verifies and dates a snapshot file, and describes it with a manifest so that it can be used like a backup.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use quorate_etcd_files::rows::{Member, bucket};
use quorate_etcd_files::snapfile::SnapshotFile;

use super::date;
use super::unpack::{Unpacked, damaged, unpack};
use crate::backup::{Provenance, seal};
use crate::error::{AgentError, Result};
use crate::format::import_facts::{DateSource, IMPORTED, ImportFacts};
use crate::format::manifest::{Manifest, MemberFacts, Source};
use crate::snapshot::{SnapshotContent, file_error, inspect, member_facts, stored_alarms};

/// A verified private copy. The original is only read.
pub struct ExternalSnapshot {
    pub file: PathBuf,
    pub content: SnapshotContent,
    pub manifest: Manifest,
}

impl ExternalSnapshot {
    /// Writes the copy into `directory`. `taken_at` overrides the file's own date.
    pub async fn open(path: &Path, directory: &Path, taken_at: Option<Timestamp>) -> Result<Self> {
        let (taken_at, dated_by) = date_of(path, taken_at)?;
        let file = directory.join("external.db");
        let (source, target) = (path.to_owned(), file.clone());
        let unpacked = tokio::task::spawn_blocking(move || unpack(&source, &target));
        let Unpacked { size_bytes, sha256, is_bare_database } =
            unpacked.await.map_err(|_| AgentError::Cancelled)??;
        let name_original = |error| match error {
            AgentError::Integrity { what, .. } => {
                damaged(path, &what.replace(&*file.to_string_lossy(), "its content"))
            }
            other => other,
        };
        let content = inspect(&file).await.map_err(name_original)?;
        let provenance =
            provenance(path, &file, &content).map_err(file_error).map_err(name_original)?;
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

fn date_of(path: &Path, given: Option<Timestamp>) -> Result<(Timestamp, DateSource)> {
    let metadata = std::fs::metadata(path).map_err(AgentError::io("read", path))?;
    if !metadata.is_file() {
        return Err(AgentError::configuration(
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
    Ok((modified.map_err(AgentError::io("read the date of", path))?, DateSource::ModificationTime))
}

fn provenance(
    original: &Path,
    file: &Path,
    content: &SnapshotContent,
) -> quorate_etcd_files::Result<Provenance> {
    let database = SnapshotFile::open(file)?.database()?;
    let mut members: Vec<MemberFacts> = Vec::new();
    if let Some(bucket) = database.bucket(bucket::MEMBERS)? {
        for row in bucket.rows()? {
            members.extend(Member::from_json(&row?.1).map(member_facts));
        }
    }
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let alarms = stored_alarms(&database)?
        .into_iter()
        .map(|alarm| format!("{} member {:x}", alarm.alarm().as_str_name(), alarm.member_id));
    let original = std::path::absolute(original).unwrap_or_else(|_| original.to_owned());
    Ok(Provenance {
        cluster_id: IMPORTED.to_owned(),
        source: Source {
            endpoint: original.display().to_string(),
            member_id: String::new(),
            member_name: String::new(),
            is_leader: false,
            server_version: String::new(),
            cluster_version: content.cluster_version.clone(),
            storage_version: content.storage_version.clone(),
            applied_index: None,
        },
        members,
        alarms: alarms.collect(),
    })
}
