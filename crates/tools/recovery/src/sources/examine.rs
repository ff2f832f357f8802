//! Exports a survivor while the plan is made. Only the export shows its exact revision and its damage,
//! and only the export can be compared with the store. The recovery then uses the same file.
//!
//! A survivor is a member whose data outlived the loss of quorum. A timeline is one history of a
//! cluster in the backup store. A cluster that was restored or recreated under the same ID has
//! several, and their revisions cannot be compared.

use std::path::{Path, PathBuf};

use quorate_backup::error::BackupError;
use quorate_backup::format::timeline_name::selector;
use quorate_backup::resolve::{Purpose, Request, Target, materialize_best};
use quorate_backup::snapshot::{SnapshotContent, SnapshotHistory, inspect};
use quorate_backup::system::spool::Spool;
use quorate_backup::timeline::timeline_of_survivor;
use quorate_control::Host;
use quorate_observe::MemberId;

use super::history::{History, classify_download_error, unusable_store};
use super::source::{Origin, RecoverySource, Trust, stored_revision};
use crate::error::{RecoveryError, Result};
use crate::host::{Operation, check_scratch_space};
use crate::inventory::SurvivorFacts;
use crate::survivor::{Exported, Tail};

pub(super) const EXPORT: &str = "snapshot.db";

/// A member's data directory, from which something can be recovered.
pub struct Survivor {
    pub name: String,
    pub host: Host,
    pub path: PathBuf,
    pub wal_dir: Option<PathBuf>,
    pub facts: SurvivorFacts,
    pub examined: Option<Examined>,
    /// Its export will become this host's database, so it needs no digest.
    pub is_restored_here: bool,
}

/// A survivor's data exported as a snapshot file, and how it compares with the store.
pub struct Examined {
    spool: Spool,
    pub exported: Exported,
    pub inspected: Inspected,
    /// `(name, is_matched)`: the store's timeline that the data may belong to, and whether it is known to belong
    /// there. Only then is undamaged data compared with the store.
    pub timeline: Option<(String, bool)>,
    /// Why the comparison with the store failed.
    pub objection: Option<RecoveryError>,
    /// Why an intact backup could not be used to fill in the missing rows.
    pub(super) fill_error: Option<RecoveryError>,
    /// Rows from the store were used in place of damaged ones.
    pub(super) is_filled: bool,
}

pub struct Inspected {
    pub content: SnapshotContent,
    /// The result of the comparison with the store, if it has passed.
    pub compared: Option<String>,
    /// The store's timeline that it is known to belong to.
    pub timeline: Option<String>,
}

impl Examined {
    /// Verifies the file [`EXPORT`] in `spool`, unless the export has done so.
    pub(super) async fn inspect(spool: Spool, mut exported: Exported) -> Result<Self> {
        let content = match exported.content.take() {
            Some(content) => content,
            None => inspect(&spool.path().join(EXPORT)).await?,
        };
        let inspected = Inspected { content, compared: None, timeline: None };
        Ok(Self {
            spool,
            exported,
            inspected,
            timeline: None,
            objection: None,
            fill_error: None,
            is_filled: false,
        })
    }

    pub fn file(&self) -> PathBuf {
        self.spool.path().join(EXPORT)
    }
}

impl Survivor {
    /// One on this host, whose export gets a digest.
    pub fn local(
        name: String,
        path: &Path,
        wal_dir: Option<PathBuf>,
        facts: SurvivorFacts,
    ) -> Self {
        let path = path.to_owned();
        let host = Host::Local;
        Self { name, host, path, wal_dir, facts, examined: None, is_restored_here: false }
    }

    /// Without an export, the revision is a range, because not every log entry creates one.
    /// `corrupt` has the member IDs that any survivor's CORRUPT alarm names.
    pub fn source(&self, corrupt: &[MemberId]) -> RecoverySource {
        let (facts, examined) = (&self.facts, self.examined.as_ref());
        let exact = examined.map(|examined| examined.exported.revision);
        let trust = match examined {
            _ if self.mismatch().is_some() => Trust::Mismatched,
            _ if facts.member_id.is_some_and(|id| corrupt.contains(&id)) => Trust::Contradicted,
            Some(examined) if examined.objection.is_some() => Trust::Contradicted,
            Some(examined) if !examined.exported.missing.is_empty() => Trust::Salvaged,
            _ if facts.lost.is_some() => Trust::Cut,
            _ => Trust::Read,
        };
        RecoverySource {
            origin: Origin::DataDir { path: self.path.clone(), wal_dir: self.wal_dir.clone() },
            cluster_id: facts.cluster_id.clone(),
            member: self.name.clone(),
            revision: exact.or(facts.database_revision).unwrap_or_default(),
            revision_max: exact.unwrap_or(facts.revision_max()),
            as_of: facts.written_at,
            n_keys: examined.map(|examined| examined.inspected.content.total_keys),
            trust,
            log_end: Some(facts.log_end()),
            base: facts.base.as_ref().map(|base| base.name.clone()),
        }
    }

    /// Why its WAL does not continue its database. Only an export shows that.
    pub(super) fn mismatch(&self) -> Option<&str> {
        self.examined.as_ref()?.exported.mismatch.as_deref()
    }

    pub fn timeline(&self) -> Option<&(String, bool)> {
        self.examined.as_ref()?.timeline.as_ref()
    }

    /// Exports the survivor, and compares the export with the store's `history`, if there is one.
    /// `scratch` is a directory on the work directory's file system.
    pub async fn examine(
        &self,
        tail: Tail,
        history: Option<History<'_>>,
        scratch: &Path,
    ) -> Result<Examined> {
        self.compare(self.export(tail, None, scratch).await?, tail, history, scratch).await
    }

    /// The part of [`Self::examine`] that follows the export.
    pub(super) async fn compare(
        &self,
        mut examined: Examined,
        tail: Tail,
        history: Option<History<'_>>,
        scratch: &Path,
    ) -> Result<Examined> {
        let Some(history) = history else { return Ok(examined) };
        // The database may be of any history. Only the WAL names the cluster.
        if examined.exported.mismatch.is_some() {
            let timeline = history.catalogue.current_timeline(&self.facts.cluster_id);
            return Ok(Examined {
                timeline: timeline.map(|name| (name.into(), false)),
                ..examined
            });
        }
        let (file, content) = (examined.file(), &examined.inspected.content);
        let own = SnapshotHistory::open(&file, content)?;
        let found = timeline_of_survivor(history.catalogue, &self.facts.cluster_id, &own)?;
        let Some(found) = found else { return Ok(examined) };
        let (timeline, is_matched) = (found.timeline, found.is_matched);
        // The store can fill gaps in a local survivor if it holds an older state of the same
        // timeline.
        let can_fill = is_matched
            && matches!(self.host, Host::Local)
            && self.facts.base.is_none()
            && (1..self.facts.revision_max().max(content.revision))
                .contains(&stored_revision(history.catalogue, timeline));
        if can_fill && !examined.exported.missing.is_empty() {
            match self.export_filled(tail, history, timeline, scratch).await {
                Ok(filled) => examined = Examined { is_filled: true, ..filled },
                Err(error @ RecoveryError::Backup(BackupError::Store { .. })) => {
                    return Err(unusable_store(error));
                }
                Err(
                    error @ RecoveryError::Backup(
                        BackupError::Integrity { .. } | BackupError::NotFound { .. },
                    ),
                ) => {
                    tracing::warn!(%error, "cannot fill in the damaged data from the store")
                }
                Err(error) => examined.fill_error = Some(cannot_fill(&error)),
            }
        }
        if is_matched && examined.exported.missing.is_empty() {
            let (file, inspected) = (examined.file(), &mut examined.inspected);
            let has_tail = tail == Tail::Keep && self.facts.n_tail() > 0;
            match history.compare(timeline, &file, &inspected.content, has_tail).await {
                Ok(compared) => inspected.compared = Some(compared),
                Err(error @ RecoveryError::Backup(BackupError::Io { .. })) => return Err(error),
                Err(error) => examined.objection = Some(error),
            }
        }
        examined.inspected.timeline = is_matched.then(|| timeline.to_owned());
        Ok(Examined { timeline: Some((timeline.to_owned(), is_matched)), ..examined })
    }

    async fn export_filled(
        &self,
        tail: Tail,
        History { store, catalogue, keys }: History<'_>,
        timeline: &str,
        scratch: &Path,
    ) -> Result<Examined> {
        let (spool, scope) = (Spool::open(scratch)?, selector(timeline));
        let (target, directory) = (&Target::LatestRecorded, spool.path());
        let request =
            Request { store, keys, scope: Some(&scope), target, directory, may_mark: false };
        // Even an older state can fill in what the survivor has lost.
        let classify = |error| classify_download_error(&request, error);
        let (state, _) =
            materialize_best(&request, catalogue, Purpose::Read).await.map_err(classify)?;
        let mut skipped = state.skipped.into_iter().map(classify);
        let store_error = skipped.find(|error| matches!(error, BackupError::Store { .. }));
        let filled = self.export(tail, Some(state.file), scratch).await?;
        // The objects that could not be read may have the rows that are still missing.
        if let Some(error) = store_error
            && !filled.exported.missing.is_empty()
        {
            return Err(error.into());
        }
        Ok(filled)
    }

    async fn export(
        &self,
        tail: Tail,
        backup: Option<PathBuf>,
        scratch: &Path,
    ) -> Result<Examined> {
        let spool = open_spool(scratch)?;
        let (file, size) = (spool.path().join(EXPORT), self.facts.size_bytes);
        check_scratch_space(spool.path().parent().unwrap_or(scratch), size)?;
        let (path, wal_dir) = (self.path.clone(), self.wal_dir.clone());
        let omits_digest = self.is_restored_here;
        let operation = Operation::Export { path, wal_dir, tail, size, backup, omits_digest };
        let mut exported: Exported = self.host.run_with_output(operation, Some(&file)).await?;
        // The transfer from another host may have damaged the file.
        exported.content = exported.content.filter(|_| matches!(self.host, Host::Local));
        Examined::inspect(spool, exported).await
    }
}

fn cannot_fill(error: &RecoveryError) -> RecoveryError {
    let fix = error.hint().unwrap_or_else(|| "Fix that, and run this command again.".into());
    RecoveryError::refused(
        format!("cannot fill in the damaged data from the store: {error}"),
        fix.then(" To accept the loss, add --no-store."),
    )
}

/// Falls back to the system's directory, because a dry run may be made in a read-only one.
pub(super) fn open_spool(scratch: &Path) -> Result<Spool> {
    Ok(Spool::open(scratch).or_else(|_| Spool::open(&std::env::temp_dir()))?)
}
