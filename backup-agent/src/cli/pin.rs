//! `pin` and `unpin`. Both check every ID before they change anything.

use clap::Args;
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::pin::Pin;
use quorate_backup::resolve::find_backup;
use quorate_context::{Context, Ui};
use serde::Serialize;

use super::flags::StoreFlags;
use super::scope::NamedCluster;

#[derive(Args, Debug)]
pub struct PinCommand {
    /// Backup IDs, or `latest` for the newest backup and its deltas
    #[arg(value_name = "ID", required = true)]
    ids: Vec<BackupSelector>,
    /// The cluster that `latest` refers to, if several share the store
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(Args, Debug)]
pub struct UnpinCommand {
    /// Backup IDs
    #[arg(value_name = "ID", required = true)]
    ids: Vec<BackupId>,
    #[command(flatten)]
    store: StoreFlags,
}

#[derive(Serialize)]
struct Change {
    id: BackupId,
    was_pinned: bool,
    is_pinned: bool,
    /// The revision up to which the backup's deltas were pinned with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<i64>,
}

impl PinCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        let store = self.store.open().await?;
        let catalogue = Catalogue::read_expecting_backups(store.as_ref()).await?;
        let given = self.cluster_id.as_deref();
        let mut backups = Vec::new();
        for id in &self.ids {
            let scope = NamedCluster::Required
                .scope(given, Some(id), &catalogue, &context.connection)
                .await;
            backups.push(find_backup(&catalogue, scope.as_deref(), id)?);
        }
        let mut changes = Vec::new();
        for (requested, backup) in self.ids.iter().zip(backups) {
            Pin::Manual.set(store.as_ref(), &backup).await?;
            if store.stat(&backup.object()).await?.is_none() {
                store.delete(&Pin::Manual.object(&backup)).await?;
                let what = format!("backup {} was pruned before it could be pinned", backup.id);
                return Err(BackupError::NotFound { what });
            }
            let recorded = catalogue.recorded_until(&backup);
            let mut revision = None;
            if *requested == BackupSelector::Latest && recorded > backup.snapshot.revision {
                Pin::Deltas(recorded).set(store.as_ref(), &backup).await?;
                revision = Some(recorded);
            }
            let was_pinned = catalogue.pins(&backup.id).next().is_some();
            changes.push(Change { id: backup.id, was_pinned, is_pinned: true, revision });
        }
        report(&changes, &context.ui);
        Ok(())
    }
}

impl UnpinCommand {
    /// Finds the pins in the store's listing, so that it can also unpin a backup that is damaged or
    /// deleted.
    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        let store = self.store.open().await?;
        let objects = store.list().await?;
        for id in &self.ids {
            if !objects.iter().any(|object| object.name.contains(&format!("/{id}."))) {
                return Err(BackupError::NotFound { what: format!("backup {id} not found") });
            }
        }
        let mut changes = Vec::new();
        for id in self.ids {
            let mut was_pinned = false;
            for object in &objects {
                if Pin::parse(&object.name).is_some_and(|(pinned, _)| pinned == id) {
                    store.delete(&object.name).await?;
                    was_pinned = true;
                }
            }
            changes.push(Change { id, was_pinned, is_pinned: false, revision: None });
        }
        report(&changes, &context.ui);
        Ok(())
    }
}

fn report(changes: &[Change], ui: &Ui) {
    if ui.is_json() {
        return ui.json(&changes);
    }
    for Change { id, was_pinned, is_pinned, revision } in changes {
        match (was_pinned, is_pinned, revision) {
            (_, true, Some(revision)) => ui.print(format!(
                "backup {id} is pinned with its deltas: \
                 retention keeps the state at --revision {revision}"
            )),
            (_, true, None) => ui.print(format!("backup {id} is pinned: retention keeps it")),
            (true, false, _) => {
                ui.print(format!("backup {id} is unpinned: retention may delete it"))
            }
            (false, false, _) => ui.print(format!("backup {id} was not pinned")),
        }
    }
}
