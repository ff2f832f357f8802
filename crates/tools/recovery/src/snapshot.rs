//! The work directory's snapshot: the state that a recovery restores.
//!
//! The export of this host's survivor has no digest, and is moved into the new data directory. Whatever needs the file
//! after that exports it again from the old data, so neither the hash nor a second copy delays the first write.

use std::fs::File;
use std::path::{Path, PathBuf};

use quorate_backup::catalogue::Catalogue;
use quorate_backup::snapshot::{
    SnapshotContent, SnapshotHistory, file_error, inspect, inspect_and_seal, inspect_database,
};
use quorate_backup::system::spool::Spool;
use quorate_backup::timeline::timeline_of_survivor;
use quorate_control::config_file::remove;
use quorate_control::{Host, MemberSetup};
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_files::durable::{seal_file, write_atomic};

use crate::error::{RecoveryError, Result};
use crate::host::{Operation, has_room_to_export_later, kept_data_dir};
use crate::inventory::Inventory;
use crate::sources::Examined;
use crate::survivor::{Exported, Tail};
use crate::workspace::Workspace;

/// What a snapshot without a digest must contain.
const CONTENT: &str = "snapshot.json";

impl Workspace {
    pub fn snapshot(&self) -> PathBuf {
        self.directory.join("snapshot.db")
    }

    /// The timeline that the snapshot belongs to. `None` if it matches none of several.
    pub async fn source_timeline(&self, catalogue: &Catalogue) -> Result<Option<String>> {
        let cluster_id = self.inventory.cluster_id();
        if matches!(self.inventory, Inventory::Backup(_))
            || catalogue.timelines_of(cluster_id).is_empty()
        {
            return Ok(Some(cluster_id.to_owned()));
        }
        let content = self.content().await?;
        let planned = self.planned.as_ref().filter(|planned| planned.content == *content);
        if let Some(timeline) = planned.and_then(|planned| planned.timeline.clone()) {
            return Ok(Some(timeline));
        }
        let content = self.ensure_snapshot().await?;
        let history = SnapshotHistory::open(&self.snapshot(), &content)?;
        let found = timeline_of_survivor(catalogue, cluster_id, &history)?;
        Ok(found.filter(|found| found.is_matched).map(|found| found.timeline.to_owned()))
    }

    /// Makes the planner's export the snapshot. If it is on another file system, `StepId::Rescue` exports the data again.
    pub fn adopt(&mut self, examined: Examined) -> Result<()> {
        let content = &examined.inspected.content;
        if content.database_sha256.is_empty() {
            let json = serde_json::to_vec(content).expect("plain data");
            write_atomic(&self.directory.join(CONTENT), &json)?;
        }
        if let Err(error) = seal_file(&examined.file(), &self.snapshot()) {
            tracing::debug!(%error, "the planner's export is not used");
            remove(&self.snapshot())?;
        }
        self.planned = Some(examined.inspected);
        Ok(())
    }

    /// Verifies the snapshot, unless this process has done so.
    pub async fn content(&self) -> Result<&SnapshotContent> {
        if let Some(content) = self.content.get() {
            return Ok(content);
        }
        let content = if self.is_moved() { self.saved_content()? } else { self.verify().await? };
        Ok(self.content.get_or_init(|| content))
    }

    /// Reads only a few pages.
    pub fn snapshot_revision(&self) -> Result<i64> {
        if self.is_moved() {
            return Ok(self.saved_content()?.revision);
        }
        let outline = SnapshotFile::open(&self.snapshot()).and_then(|file| file.outline());
        Ok(outline.map_err(file_error)?.revision)
    }

    async fn verify(&self) -> Result<SnapshotContent> {
        let file = self.snapshot();
        if has_digest(&file)? || !self.directory.join(CONTENT).exists() {
            return Ok(inspect(&file).await?);
        }
        let content = inspect_database(&file).await?;
        if content != self.saved_content()? {
            return Err(changed(&file));
        }
        Ok(content)
    }

    fn saved_content(&self) -> Result<SnapshotContent> {
        let path = self.directory.join(CONTENT);
        let json = std::fs::read(&path).map_err(RecoveryError::io("read", &path))?;
        serde_json::from_slice(&json).map_err(|error| {
            RecoveryError::damaged(format!("{} is damaged: {error}", path.display()))
        })
    }

    /// This host's member, if its old data gives the same keys whenever it is exported.
    fn own_source(&self) -> Option<&MemberSetup> {
        let (host, member) = self.request.in_place.as_ref()?.source()?;
        let is_intact = self.request.exported.as_ref()?.damage.is_empty();
        // A member records its commit index lazily, so the committed part of its log can still grow.
        (host.ssh.is_none() && is_intact && self.request.keeps_tail()).then_some(member)
    }

    fn is_moved(&self) -> bool {
        self.own_source().is_some()
            && self.directory.join(CONTENT).exists()
            && !self.snapshot().exists()
    }

    /// Moves the snapshot into `directory`, if it can be exported again. Returns where it is now.
    pub fn move_snapshot(&self, directory: &Path) -> Result<PathBuf> {
        let file = self.snapshot();
        // If this run or an earlier one had `--without-later-writes`, the old data may have more than the snapshot.
        let is_replaceable = self.own_source().is_some()
            && self.planned.is_some()
            && !self.request.is_later_lost
            && !has_digest(&file)?
            && has_room_to_export_later(&self.directory, self.inventory.size_bytes());
        let moved = directory.join("db");
        // It is copied if the directory is on another file system.
        Ok(if is_replaceable && std::fs::rename(&file, &moved).is_ok() { moved } else { file })
    }

    /// The content of the file at [`Self::snapshot`], which is exported again if it was moved.
    pub async fn ensure_snapshot(&self) -> Result<SnapshotContent> {
        let Some((in_place, member)) =
            self.request.in_place.as_ref().zip(self.own_source()).filter(|_| self.is_moved())
        else {
            let content = self.content().await?;
            let is_of_moved_file =
                content.database_sha256.is_empty() && has_digest(&self.snapshot())?;
            return if is_of_moved_file { self.verify().await } else { Ok(content.clone()) };
        };
        let kept = kept_data_dir(&in_place.id, member);
        let size = self.inventory.size_bytes();
        let operation = Operation::export(kept.root(), Some(kept.wal()), Tail::Keep, size);
        let spool = Spool::open(&self.directory)?;
        let file = spool.path().join("snapshot.db");
        let exported: Exported = Host::Local.run_with_output(operation, Some(&file)).await?;
        let restored = self.saved_content()?;
        let is_same = |it: &SnapshotContent| {
            (it.revision, it.hash_kv) == (restored.revision, restored.hash_kv)
        };
        let Some(content) = exported.content.filter(is_same) else {
            let what = format!("{} has changed since it was recovered", kept.root().display());
            return Err(RecoveryError::damaged(what));
        };
        seal_file(&file, &self.snapshot())?;
        Ok(content)
    }

    /// Like [`Self::ensure_snapshot`], and the file ends with its digest.
    pub async fn ensure_digest(&self) -> Result<SnapshotContent> {
        let file = self.snapshot();
        let mut content = self.ensure_snapshot().await?;
        if content.database_sha256.is_empty() {
            let sealed = inspect_and_seal(&file).await?;
            if sealed.status_hash != content.status_hash {
                // With its new digest, the next run would take it for intact.
                remove(&file)?;
                return Err(changed(&file));
            }
            content = sealed;
        }
        // A backup is dated by its file, and this one must be older than the recovered cluster's.
        if let Ok(exported_at) =
            self.directory.join(CONTENT).metadata().and_then(|it| it.modified())
        {
            let dated = File::open(&file).and_then(|file| file.set_modified(exported_at));
            dated.map_err(RecoveryError::io("set the time of", &file))?;
        }
        Ok(content)
    }

    pub fn discard_snapshot(&self) -> Result<()> {
        remove(&self.directory.join(CONTENT))?;
        Ok(remove(&self.snapshot())?)
    }
}

fn changed(file: &Path) -> RecoveryError {
    RecoveryError::damaged(format!("{} has changed since it was verified", file.display()))
}

fn has_digest(file: &Path) -> Result<bool> {
    Ok(SnapshotFile::open(file).map_err(file_error)?.digest().is_some())
}
