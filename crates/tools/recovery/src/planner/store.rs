//! Opens and reads the backup store for a new plan.

use quorate_advice::{Place, Tip};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::format::encryption::Keys;

use super::context::Planner;
use crate::error::{RecoveryError, Result};
use crate::inventory::Inventory;
use crate::operator::Store;
use crate::question::{Planning, Question, ask};
use crate::request::{SourceRequest, Succession};
use crate::sources::{Candidates, History, unusable_store};
use crate::workspace::Workspace;

/// The name of the object that is written to test write access to the store.
const PROBE: &str = "recover-check";

#[derive(Default)]
pub struct OpenStore {
    pub store: Store,
    pub catalogue: Option<Catalogue>,
}

impl OpenStore {
    /// Both fields are `None` without a store.
    pub async fn read(planner: &Planner<'_>) -> Result<Self> {
        let Some(store) = planner.store(None, true).await? else { return Ok(Self::default()) };
        let catalogue = Catalogue::read(store.as_ref()).await?;
        planner.operator.leases().begin(store.as_ref(), &catalogue).await;
        Ok(Self { store: Some(store), catalogue: Some(catalogue) })
    }

    /// Checks the result of [`Self::read`] for a recovery. Fails if the store is the only possible source, and has none.
    pub async fn accept(
        planner: &Planner<'_>,
        read: Result<Self>,
        found: &Candidates,
    ) -> Result<Self> {
        let options = planner.options;
        let is_named = options.backup().is_some() || options.time().is_some();
        let has_data =
            !found.survivors.is_empty() || !found.files.is_empty() || options.file().is_some();
        if has_data && !is_named {
            return read.map_err(unusable_store);
        }
        match read? {
            Self { store: None, .. } if is_named => Err(RecoveryError::no_store()),
            Self { store: None, .. } => Err(no_source(found, &options.place)),
            Self { store: Some(store), catalogue: Some(all) } if all.backups.is_empty() => {
                let others = store.nearby_stores().await;
                if others.is_empty() {
                    let what = format!("{} has no backups", store.describe());
                    return Err(BackupError::NotFound { what }.into());
                }
                Err(BackupError::EmptyStore { others }.into())
            }
            open => Ok(open),
        }
    }

    pub fn history<'a>(&'a self, keys: &'a Keys) -> Option<History<'a>> {
        Some(History { store: self.store.as_deref()?, catalogue: self.catalogue.as_ref()?, keys })
    }
}

/// Decides whether the recovery may write to the store, and checks that it can. `controlled` is as for
/// [`Succession::find`].
pub async fn settle_succession(
    planner: &Planner<'_>,
    workspace: &mut Workspace,
    catalogue: Option<&Catalogue>,
    controlled: &[&str],
) -> Planning<()> {
    workspace.request.succession = Succession::find(workspace, catalogue, controlled).await?;
    // A backup cannot do without its store, and its credentials may only read.
    let is_optional = !matches!(workspace.request.source, SourceRequest::Backup { .. });
    let Some(store) = workspace.store_to_write() else { return Ok(()) };
    if !is_optional || planner.options.dry_run {
        return Ok(());
    }
    // A read-only store must not fail the recovery halfway.
    if let Err(error) = store.put_bytes(PROBE, "written by quorate recover\n".into()).await {
        let cluster_id = Some(workspace.old_cluster_id().to_owned());
        let has_survivor = matches!(workspace.inventory, Inventory::Survivor(_));
        return Err(ask(Question::Source { cluster_id, has_survivor }, unusable_store(error)));
    }
    // Credentials that cannot delete are enough for a recovery.
    let _ = store.delete(PROBE).await;
    Ok(())
}

fn no_source(found: &Candidates, place: &Place) -> RecoveryError {
    let damage = String::from_iter(found.unreadable.iter().map(|own| format!(" ({})", own.reason)));
    let damage =
        damage + &String::from_iter(found.empty.iter().map(|name| format!(" ({name} is empty)")));
    let holder = if place.is_exec() { "volume" } else { "host" };
    let what = format!("no {holder} has usable data{damage}, and no backup store is configured");
    RecoveryError::refused(what, Tip::NameSurvivors)
}
