//! Decides whether to resume the recovery in the work directory, or to archive it and start a new one.

use std::path::{Path, PathBuf};

use super::command::RecoverCommand;
use super::predecessor::reject_known;
use super::request::absolute;
use crate::catalogue::BackupSelector;
use crate::error::{AgentError, Result};
use crate::format::timeline_name::is_of;
use crate::recover::{JOURNAL, Journal, RecoverRequest, SourceRequest};

impl RecoverCommand {
    /// The recovery to resume, if any.
    pub(super) async fn resumed(&self, has_store: bool) -> Result<Option<RecoverRequest>> {
        let Ok(journal) = Journal::load(&self.work_dir.join(JOURNAL)) else { return Ok(None) };
        let request = journal.request().clone();
        if request.in_place.is_some() {
            return Err(AgentError::refused(
                format!("{} belongs to an in-place recovery", self.work_dir.display()),
                "Omit the manual flags to continue it, or use another --work-dir.",
            ));
        }
        let how = if self.undo {
            return Ok(Some(request));
        } else if journal.is_undone() {
            "was rolled back"
        } else if journal.has_changed_nothing() && self.changes_source(&journal)? {
            journal.lock()?;
            "has not changed anything"
        } else if journal.is_finished(has_store) && !self.serves(&request).await? {
            reject_known(&request, &self.from_data_dir)?;
            "is finished, and its cluster no longer responds"
        } else {
            return Ok(Some(request));
        };
        let (name, began) = (self.work_dir.display(), journal.started_at());
        eprintln!("The recovery of {began:.0} in {name} {how}: starting a new one.");
        if !self.dry_run {
            self.archive(&journal)?;
        }
        Ok(None)
    }

    /// Makes room for a new recovery.
    pub(super) fn archive(&self, journal: &Journal) -> Result<()> {
        let path = self.archive_path(&journal.started_at().strftime("%Y%m%dT%H%M%SZ").to_string());
        std::fs::rename(&self.work_dir, &path).map_err(AgentError::io("rename", &self.work_dir))?;
        eprintln!("The files of the earlier recovery were moved to {}.", path.display());
        Ok(())
    }

    /// Whether the flags ask for a new source: either a different one, or any source if the earlier one was never read
    /// successfully.
    fn changes_source(&self, journal: &Journal) -> Result<bool> {
        if self.from_data_dir.is_empty() && self.from_backup.is_none() && self.from_file.is_none() {
            return Ok(false);
        }
        let paths = self.from_data_dir.iter().chain(&self.from_file);
        let paths = paths.map(|path| absolute(path)).collect::<Result<Vec<_>>>()?;
        let is_same = match (&journal.request().source, &self.from_backup) {
            (SourceRequest::DataDir { path, tail, .. }, _) => {
                paths.contains(path) && *tail == self.tail
            }
            (SourceRequest::File { path, .. }, _) => paths.contains(path),
            (SourceRequest::Backup { id, .. }, Some(BackupSelector::Id(named))) => {
                id == named.as_str()
            }
            (SourceRequest::Backup { cluster_id, .. }, Some(BackupSelector::Latest)) => {
                self.cluster_id.as_deref().is_none_or(|scope| is_of(cluster_id, scope))
            }
            (SourceRequest::Backup { .. }, None) => false,
        };
        // `latest` or the same file name may now refer to different data.
        let may_differ = self.from_data_dir.is_empty() && !journal.has_snapshot();
        Ok(!is_same || may_differ)
    }

    fn archive_path(&self, began: &str) -> PathBuf {
        // Collecting the components drops a trailing slash.
        let mut name = self.work_dir.components().collect::<PathBuf>().into_os_string();
        name.push(format!(".{began}"));
        while Path::new(&name).exists() {
            name.push("+");
        }
        name.into()
    }

    /// Whether the first member responds. Assumed true if its address is unknown.
    async fn serves(&self, request: &RecoverRequest) -> Result<bool> {
        let Some(url) = request.first().client_url.clone() else { return Ok(true) };
        let client = self.access.connect(vec![url]).await?;
        let status = client.maintenance().status().await;
        // A member that rejects the password is still running.
        Ok(status.map_or_else(|error| error.etcd().is_some(), |_| true))
    }
}
