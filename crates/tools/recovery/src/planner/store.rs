//! Opens and reads the backup store for a new plan.

use quorate_advice::{Place, Tip};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::format::encryption::Keys;

use super::context::Planner;
use crate::Store;
use crate::error::{RecoveryError, Result};
use crate::sources::{Candidates, History};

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
            let open = read.map_err(unusable)?;
            if !options.dry_run {
                open.check_write().await.map_err(unusable)?;
            }
            return Ok(open);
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

    /// A read-only store must not fail the recovery halfway.
    async fn check_write(&self) -> Result<()> {
        let Some(store) = &self.store else { return Ok(()) };
        store.put_bytes(PROBE, "written by quorate-backup-agent recover\n".into()).await?;
        // Credentials that cannot delete are enough for a recovery.
        let _ = store.delete(PROBE).await;
        Ok(())
    }
}

/// The error for a store that fails, although a survivor could be recovered without it.
fn unusable(error: RecoveryError) -> RecoveryError {
    RecoveryError::refused(
        format!("cannot use the backup store: {error}"),
        "It may have newer data than the survivors, so fix it if you can. To recover without it, \
         add --no-store.",
    )
}

fn no_source(found: &Candidates, place: &Place) -> RecoveryError {
    let damage = String::from_iter(found.unreadable.iter().map(|own| format!(" ({})", own.reason)));
    let damage =
        damage + &String::from_iter(found.empty.iter().map(|name| format!(" ({name} is empty)")));
    let holder = if place.is_exec() { "volume" } else { "host" };
    let what = format!("no {holder} has usable data{damage}, and no backup store is configured");
    RecoveryError::refused(what, Tip::NameSurvivors)
}
