//! Compares a survivor's data with what the store knows of its cluster.
//!
//! A survivor is a member whose data outlived the loss of quorum. A timeline is one history of a
//! cluster in the backup store. A cluster that was restored or recreated under the same ID has
//! several, and their revisions cannot be compared.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::ErrorKind;
use std::path::Path;

use quorate_advice::Hint;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::format::encryption::Keys;
use quorate_backup::resolve::Request;
use quorate_backup::snapshot::{SnapshotContent, SnapshotHistory, file_error};
use quorate_backup::store::SnapshotStore;
use quorate_backup::timeline::Evidence;
use quorate_etcd_files::snapfile::SnapshotFile;

use super::source::RecoverySource;
use crate::error::{RecoveryError, Result};
use crate::text::time;

/// The hint for an error in which the survivor and the store disagree.
pub fn use_the_store() -> Hint {
    "To use the store, pass --from-backup latest. To use the survivor anyway, add --no-store."
        .into()
}

/// The error for a store that fails, although a survivor could be recovered without it.
pub fn unusable_store(error: impl Display) -> RecoveryError {
    RecoveryError::refused(
        format!("cannot use the backup store: {error}"),
        "It may have newer data than the survivors, so fix it if you can. To recover without it, \
         add --no-store.",
    )
}

/// A directory store fails with file errors. Returns those as store errors, so that callers can tell them from damage,
/// and from errors in the request's scratch directory or in a member's files.
pub(super) fn classify_download_error(request: &Request<'_>, error: BackupError) -> BackupError {
    let BackupError::Io { path, source, .. } = &error else { return error };
    if path.starts_with(request.directory) || source.kind() == ErrorKind::NotFound {
        return error;
    }
    let store = request.store.describe();
    BackupError::Store { store, what: error.to_string(), retryable: false, cause: None }
}

#[derive(Clone, Copy)]
pub struct History<'a> {
    pub store: &'a dyn SnapshotStore,
    pub catalogue: &'a Catalogue,
    pub keys: &'a Keys,
}

impl History<'_> {
    /// Fails if `file`, the survivor's exported data, contradicts a timeline. `has_tail` says whether
    /// the export includes entries that are not known to be committed.
    pub async fn compare(
        self,
        timeline: &str,
        file: &Path,
        content: &SnapshotContent,
        has_tail: bool,
    ) -> Result<String> {
        let compared = self.compare_hash(timeline, file, content)?;
        // A leader that was cut off keeps appending entries, while the majority acknowledges other
        // writes at the same revisions.
        if has_tail {
            let evidence = Evidence::read(self.store, self.catalogue, timeline, self.keys).await;
            if evidence.overlap(&SnapshotHistory::open(file, content)?)?.is_contradicted {
                return Err(RecoveryError::refused(
                    "the uncommitted end of the survivor's log contradicts writes that the cluster \
                     acknowledged and the store has",
                    use_the_store(),
                ));
            }
        }
        Ok(compared)
    }

    /// Compares the export's HashKV with that of the newest backup. etcd's database has no
    /// checksums, so this is how a changed value is found.
    fn compare_hash(self, timeline: &str, file: &Path, own: &SnapshotContent) -> Result<String> {
        let Some(backup) = self.catalogue.newest_of(timeline) else {
            return Ok("not compared: the store has no backup of this cluster".into());
        };
        let (id, stored) = (&backup.id, &backup.snapshot);
        if stored.revision > own.revision {
            return Ok(format!("not compared with backup {id}: it is newer"));
        }
        let hash = (stored.compact_revision == own.compact_revision)
            .then(|| SnapshotFile::open(file)?.hash_kv(stored.revision));
        let hash = hash.transpose().map_err(file_error)?;
        match hash.filter(|hash| hash.compact_revision == stored.compact_revision) {
            None => Ok(format!("not compared with backup {id}: the data has been compacted since")),
            Some(hash) if hash.hash == stored.hash_kv => {
                Ok(format!("equal to backup {id} at revision {}", stored.revision))
            }
            Some(_) => Err(BackupError::Integrity {
                what: format!(
                    "the survivor has different data at revision {} than backup {id}: it is damaged, \
                     or its cluster was restored or created again after that backup",
                    stored.revision
                ),
                hint: use_the_store(),
            }.into()),
        }
    }

    /// Rejects the survivor of a cluster that has been recovered since: it lacks every later write.
    /// If its WAL is newer than the successor's first backup, the old cluster kept running, and the
    /// successor is only a copy.
    pub fn reject_replaced<'s>(
        self,
        survivor: &RecoverySource,
        successors: impl IntoIterator<Item = &'s String>,
    ) -> Result<()> {
        for id in successors {
            let first = self.catalogue.of_timeline(Some(id)).map(|backup| backup.started_at).min();
            let Some((first, last)) = first.zip(self.catalogue.newest_of(id)) else { continue };
            if survivor.as_of.is_none_or(|ended| ended < first) {
                return Err(RecoveryError::refused(
                    format!(
                        "{survivor} is out of date: its cluster was recovered as cluster {id}, and it \
                         lacks every write since that recovery"
                    ),
                    Hint::from(format!(
                        "Recover from a member of cluster {id}. Or restore its newest backup, taken at \
                         {}: pass --from-backup latest --cluster-id {id}",
                        time(last.started_at)
                    )).then(". To return to the old data anyway, add --no-store."),
                ));
            }
        }
        Ok(())
    }

    /// Rejects a survivor of unknown timeline if the store has several histories and reaches a
    /// higher revision, `stored`. A higher revision means newer data only within one history.
    pub fn reject_unknown_timeline(self, stored: i64, survivor: &RecoverySource) -> Result<()> {
        let timelines = self.catalogue.timelines_of(&survivor.cluster_id).into_iter();
        let histories: BTreeSet<_> = timelines.map(|name| self.catalogue.series(name)).collect();
        if histories.len() == 1 || stored <= survivor.revision_max {
            return Ok(());
        }
        Err(RecoveryError::refused(
            format!(
                "cannot tell which is newer: the store reaches revision {stored} and the survivor {}, \
                 but they may belong to different timelines",
                survivor.revision_max
            ),
            use_the_store(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use quorate_backup::resolve::Target;
    use quorate_backup::store::DirectoryStore;

    use super::*;

    #[test]
    fn an_unreadable_file_in_a_directory_store_is_a_store_error() {
        let store = DirectoryStore::new(Path::new("/store"));
        let request = Request {
            store: &store,
            keys: &Keys::default(),
            scope: None,
            target: &Target::LatestRecorded,
            directory: Path::new("/scratch"),
            may_mark: false,
        };
        let is_store_error = |path: &str, kind: ErrorKind| {
            let error = BackupError::io("open", Path::new(path))(kind.into());
            matches!(classify_download_error(&request, error), BackupError::Store { .. })
        };
        assert!(is_store_error("/store/snapshot.db", ErrorKind::PermissionDenied));
        assert!(!is_store_error("/store/snapshot.db", ErrorKind::NotFound));
        assert!(!is_store_error("/scratch/base.db", ErrorKind::StorageFull));
    }
}
