//! `copy`: copies missing backups and deltas between stores.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use quorate_backup::backup::copy_backup;
use quorate_backup::catalogue::quarantine::quarantine_delta;
use quorate_backup::catalogue::{BackupSelector, Catalogue, read_delta};
use quorate_backup::cluster_policy::{Origin, Policy};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::delta::DeltaName;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::pin::Pin;
use quorate_backup::format::timeline_name::{cluster_of, in_scope};
use quorate_backup::resolve::find_backup;
use quorate_backup::store::{ReadAhead, SnapshotStore, replicas};
use quorate_backup::system::spool::Spool;
use quorate_context::{Context, Output, Ui};
use serde::Serialize;

use super::flags::StoreFlags;
use super::print;

/// What a backup counts as at least. Each copy has a progress bar, so only a few may run at once.
const BACKUP_BYTES_MIN: u64 = 4 << 20;

#[derive(Args, Debug)]
pub struct CopyCommand {
    /// Backup ID, or `latest` with its deltas [default: all backups]
    #[arg(value_name = "ID")]
    id: Option<BackupSelector>,
    #[command(flatten)]
    store: StoreFlags,
    /// Copy only this cluster's backups (hex ID)
    #[arg(long)]
    cluster_id: Option<String>,
    /// Directory for temporary files
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    spool_dir: PathBuf,
}

#[derive(Serialize)]
struct CopiedBackup {
    id: BackupId,
    from: String,
    to: String,
}

impl CopyCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        ui.survive_closed_stdout();
        let all = self.store.open().await?;
        let replicas = replicas(&all);
        if replicas.len() < 2 {
            return Err(BackupError::configuration(
                "copy needs at least two stores",
                "Repeat --store for each: --store s3://here/x --store file:///mnt/there.",
            ));
        }
        let mut catalogues = Vec::new();
        for replica in &replicas {
            catalogues.push((Catalogue::read(replica.store.as_ref()).await?, &replica.store));
        }
        if catalogues.iter().all(|(catalogue, _)| catalogue.is_empty()) {
            for (_, store) in &catalogues {
                print::other_stores(ui, &store.nearby_stores().await);
            }
        }
        // Afterwards, a store with backups but no policy would look like one whose rules are unknown.
        self.copy_policies(all.as_ref(), &catalogues).await?;
        let mut copied = Vec::new();
        let mut is_in_sync = true;
        for (from_catalogue, from) in &catalogues {
            let requested = self.requested(from_catalogue)?;
            for (to_catalogue, to) in &catalogues {
                let mut missing = BTreeMap::<_, Vec<_>>::new();
                for backup in &requested {
                    let is_missing =
                        |pin: &Pin| !to_catalogue.pins(&backup.id).any(|has| has == *pin);
                    for pin in from_catalogue.pins(&backup.id).filter(is_missing) {
                        pin.set(to.as_ref(), backup).await?;
                    }
                    let is_present = to_catalogue.backups.iter().any(|known| known.id == backup.id)
                        || copied.iter().any(|copy: &CopiedBackup| {
                            copy.id == backup.id && copy.to == to.describe()
                        });
                    if !is_present {
                        missing.entry(cluster_of(&backup.cluster_id)).or_default().push(backup);
                    }
                }
                is_in_sync &= missing.is_empty();
                for (cluster, backups) in missing {
                    let backups = admitted(to.as_ref(), to_catalogue, cluster, backups).await?;
                    let size = |it: &&Manifest| it.snapshot.object_bytes().max(BACKUP_BYTES_MIN);
                    let copy = |backup| self.copy_one(backup, from.as_ref(), to.as_ref(), ui);
                    copied.extend(ReadAhead::new(backups, size, copy).finish().await?);
                }
            }
        }
        let n_deltas = self.copy_all_deltas(&catalogues).await?;
        match ui.format() {
            Output::Json => ui.json(&copied),
            Output::Table if n_deltas > 0 => {
                ui.print(format!("{n_deltas} objects with recorded changes copied"));
            }
            Output::Table if is_in_sync => ui.print("nothing to copy: all stores are in sync"),
            Output::Table => {}
        }
        Ok(())
    }

    async fn copy_one(
        &self,
        backup: &Manifest,
        from: &dyn SnapshotStore,
        to: &dyn SnapshotStore,
        ui: &Ui,
    ) -> Result<CopiedBackup> {
        let spool = Spool::open(&self.spool_dir)?;
        copy_backup(backup, from, to, spool.path()).await?;
        let copied =
            CopiedBackup { id: backup.id.clone(), from: from.describe(), to: to.describe() };
        if !ui.is_json() {
            ui.print(format!("{} copied from {} to {}", copied.id, copied.from, copied.to));
        }
        Ok(copied)
    }

    async fn copy_all_deltas(
        &self,
        stores: &[(Catalogue, &Arc<dyn SnapshotStore>)],
    ) -> Result<usize> {
        if matches!(self.id, Some(BackupSelector::Id(_))) {
            return Ok(0);
        }
        let mut n_copied = 0;
        for (from_catalogue, from) in stores {
            for (to_catalogue, to) in stores {
                n_copied += self.copy_deltas(from_catalogue, from, to_catalogue, to).await?;
            }
        }
        Ok(n_copied)
    }

    /// Copies the deltas whose revisions the store `to` lacks, and returns their number.
    async fn copy_deltas(
        &self,
        from_catalogue: &Catalogue,
        from: &Arc<dyn SnapshotStore>,
        to_catalogue: &Catalogue,
        to: &Arc<dyn SnapshotStore>,
    ) -> Result<usize> {
        let (scope, mut n_copied) = (self.cluster_id.as_deref(), 0);
        let requested = self.requested(from_catalogue)?;
        let is_requested = |delta: &&DeltaName| {
            let follows = |backup: &Manifest| {
                backup.cluster_id == delta.timeline() && delta.last > backup.snapshot.revision
            };
            self.id.is_none() || requested.iter().any(follows)
        };
        for timeline in from_catalogue.timelines().filter(|timeline| in_scope(timeline, scope)) {
            let coverage = to_catalogue.coverage(timeline);
            let policy = Policy::read(to.as_ref(), to_catalogue, cluster_of(timeline)).await?;
            let deltas = from_catalogue.deltas_of(timeline).filter(is_requested);
            let deltas = deltas.filter(|delta| delta.is_encrypted() || !policy.is_encrypted());
            let deltas = deltas.filter(|delta| !coverage.includes(delta));
            let copy = |delta| copy_delta(delta, from.as_ref(), to.as_ref());
            n_copied += ReadAhead::new(deltas, |delta| delta.size, copy).finish().await?.len();
        }
        Ok(n_copied)
    }

    /// An agent that is moved to the copy must find the same policy there. A store with a lease has its own agents, which
    /// would prune by the other store's rules.
    async fn copy_policies(
        &self,
        all: &dyn SnapshotStore,
        stores: &[(Catalogue, &Arc<dyn SnapshotStore>)],
    ) -> Result<()> {
        let catalogue = Catalogue::read(all).await?;
        for timeline in catalogue.current_timelines() {
            let cluster = cluster_of(timeline);
            let policy = Policy::read(all, &catalogue, cluster).await?;
            if policy.origin != Origin::Stored || !in_scope(timeline, self.cluster_id.as_deref()) {
                continue;
            }
            for (_, to) in stores.iter().filter(|(own, _)| own.lease_written_at(cluster).is_none())
            {
                // A store that is only copied from may be read-only.
                if let Err(error) = policy.clone().save(to.as_ref()).await {
                    tracing::warn!(%error, "cannot copy the cluster's policy");
                }
            }
        }
        Ok(())
    }

    /// The backups in one store's catalogue that the arguments select.
    fn requested(&self, catalogue: &Catalogue) -> Result<Vec<Manifest>> {
        let cluster_id = self.cluster_id.as_deref();
        let Some(requested) = &self.id else {
            let is_selected = |backup: &&Manifest| in_scope(&backup.cluster_id, cluster_id);
            return Ok(catalogue.backups.iter().filter(is_selected).cloned().collect());
        };
        match find_backup(catalogue, cluster_id, requested).map_err(BackupError::from) {
            Ok(backup) => Ok(vec![backup]),
            // The backup is not in this store, so it is copied from another one.
            Err(BackupError::EmptyStore { .. } | BackupError::NotFound { .. }) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }
}

async fn copy_delta(
    delta: &DeltaName,
    from: &dyn SnapshotStore,
    to: &dyn SnapshotStore,
) -> Result<()> {
    let read = read_delta(from, delta).await;
    // The mark lets the next run copy the other deltas.
    if matches!(read, Err(BackupError::Integrity { .. })) {
        quarantine_delta(from, delta).await;
    }
    to.put_bytes(&delta.object, read?.0).await
}

/// The backups of one cluster that its policy in the store `to` accepts. That store then locks them as the policy says.
async fn admitted<'a>(
    to: &dyn SnapshotStore,
    catalogue: &Catalogue,
    cluster: &str,
    mut backups: Vec<&'a Manifest>,
) -> Result<Vec<&'a Manifest>> {
    let policy = Policy::read(to, catalogue, cluster).await?;
    to.require_lock(policy.settings.lock()?);
    let is_refused =
        |backup: &mut &Manifest| backup.snapshot.recipients().is_none() && policy.is_encrypted();
    for backup in backups.extract_if(.., is_refused) {
        let store = to.describe();
        tracing::warn!("{} is not copied, because {store} takes only encrypted backups", backup.id);
    }
    Ok(backups)
}
