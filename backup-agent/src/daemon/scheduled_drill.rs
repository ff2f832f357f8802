//! Scheduled restore drills. When one is due, the next backup is restored, booted and compared.

use std::path::PathBuf;

use jiff::Timestamp;

use super::reload::Connections;
use crate::catalogue::Catalogue;
use crate::catalogue::notes::PassedDrill;
use crate::error::Result;
use crate::format::manifest::Manifest;
use crate::policy::{Due, Jitter, Schedule, next_due};
use crate::restore::drill::drill;
use crate::system::spool::Spool;

#[derive(Clone, Debug)]
pub struct DrillOptions {
    pub schedule: Schedule,
    /// The server binary to boot.
    pub binary: PathBuf,
}

/// Runs a drill if one is due.
pub async fn drill_if_due(
    options: &DrillOptions,
    connections: &Connections,
    manifest: &Manifest,
) -> Result<Option<PassedDrill>> {
    let (store, backup_options) = (connections.store.as_ref(), &connections.backup_options);
    let catalogue = Catalogue::read(store).await?;
    let last = catalogue.last_drill(&manifest.cluster_id).map(|passed| passed.at);
    let due = next_due(&options.schedule, Jitter::default(), last, Timestamp::now())?;
    if matches!(due, Due::At(_)) {
        return Ok(None);
    }
    let spool = Spool::open(&backup_options.spool_dir)?;
    let (binary, credentials) = (&options.binary, connections.client.config().credentials.clone());
    let keys = &backup_options.packing.keys;
    let report = drill(store, manifest, binary, spool.path(), credentials, keys).await?;
    tracing::info!(id = %report.id, seconds = report.seconds, "restore drill passed");
    let passed = PassedDrill { id: report.id, at: Timestamp::now() };
    let mut notes = catalogue.fresh_notes(store, &manifest.cluster_id).await;
    notes.proved = Some(passed.clone());
    notes.write(store, &manifest.cluster_id).await?;
    Ok(Some(passed))
}
