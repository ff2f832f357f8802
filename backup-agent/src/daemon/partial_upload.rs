//! Retries a backup that reached too few stores by copying it from one that has it. Taking a new backup on every retry would fill the
//! healthy store.

use jiff::Timestamp;
use quorate_backup::backup::copy_backup;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::manifest::Manifest;
use quorate_backup::system::spool::Spool;

use super::state::Daemon;

impl Daemon {
    /// Remembers a backup that the failed run stored in some of the stores.
    pub(super) async fn note_partial_upload(&mut self, started_at: Timestamp) {
        let timeline = self.timeline.as_deref().filter(|_| self.store.replicas().len() > 1);
        let Some(timeline) = timeline else { return };
        let Ok(catalogue) = Catalogue::read(&*self.store).await else { return };
        let newest = catalogue.newest_of(timeline).filter(|backup| backup.started_at >= started_at);
        self.partial_upload = newest.cloned().or(self.partial_upload.take());
    }

    /// The partially stored backup, unless the next backup is already due.
    pub(super) fn resumable_upload(&self) -> Option<&Manifest> {
        let backup = self.partial_upload.as_ref()?;
        let next = self
            .options
            .rules
            .schedule
            .next_delayed(backup.started_at, self.options.jitter)
            .ok()?;
        (next > Timestamp::now()).then_some(backup)
    }

    /// Copies the backup to every store that lacks it.
    pub(super) async fn resume_upload(&self, backup: &Manifest) -> Result<Manifest> {
        let object = backup.object();
        let (mut having, mut lacking) = (Vec::new(), Vec::new());
        let mut failed = None;
        for replica in self.store.replicas() {
            match replica.store.stat(&object).await {
                Ok(Some(_)) => having.push(&replica.store),
                Ok(None) => lacking.push(&replica.store),
                Err(error) => failed = Some(error),
            }
        }
        let Some(from) = having.first() else {
            return Err(failed.unwrap_or_else(|| BackupError::NotFound {
                what: format!("backup {} no longer exists", backup.id),
            }));
        };
        let spool = Spool::open(&self.connections.backup_options.spool_dir)?;
        let mut n_stored = having.len();
        for to in lacking {
            match copy_backup(backup, from.as_ref(), to.as_ref(), spool.path()).await {
                Ok(()) => n_stored += 1,
                Err(error) => failed = Some(error),
            }
        }
        match failed {
            Some(error) if n_stored < self.store.n_needed() => Err(error),
            _ => Ok(backup.clone()),
        }
    }
}
