//! Scheduled restore drills. When one is due, it runs after the next backup.

use std::path::PathBuf;

use jiff::Timestamp;

use super::reload::Connections;
use crate::catalogue::Catalogue;
use crate::catalogue::notes::PassedDrill;
use crate::error::Result;
use crate::format::encryption::Keys;
use crate::format::manifest::Manifest;
use crate::format::timeline_name::selector;
use crate::health::Offer;
use crate::policy::{Due, Jitter, Schedule, next_due};
use crate::resolve::{Request, Target};
use crate::restore::drill::Drill;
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
    let (cluster, keys) = (&connections.client, &backup_options.packing.keys);
    let drill = Drill {
        binary: &options.binary,
        credentials: cluster.config().credentials.clone(),
        cluster: Some(cluster),
    };
    let (scope, target) = (selector(&manifest.cluster_id), &target(&catalogue, manifest, keys));
    let request = Request { store, keys, scope: Some(&scope), target, directory: spool.path() };
    let report = drill.run(&request, &catalogue).await?;
    report.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    tracing::info!(id = %report.id, revision = report.revision, seconds = report.seconds, not_compared = report.not_compared, "restore drill passed");
    report.record(store, &catalogue).await.map(Some)
}

/// The newest recorded state. The backup that was just taken has hardly any deltas yet, so this starts from the one before
/// it if it can, and replays as much as a restore ever has to.
fn target(catalogue: &Catalogue, newest: &Manifest, keys: &Keys) -> Target {
    let (timeline, revision) = (newest.cluster_id.as_str(), newest.snapshot.revision);
    let older = catalogue
        .valid_backups(Some(timeline))
        .filter(|backup| backup.snapshot.revision < revision);
    let recorded = catalogue.checkpoint(timeline).and_then(|checkpoint| checkpoint.confirmed);
    let offer = Offer::of(catalogue, timeline, keys, recorded.map(|confirmed| confirmed.revision));
    match catalogue.newest_among(older).zip(offer.restorable) {
        Some((base, window))
            if (window.from..window.to).contains(&base.snapshot.revision)
                && base.captured_at() >= window.since =>
        {
            Target::RevisionFrom(base.id.clone(), window.to)
        }
        _ => Target::LatestRecorded,
    }
}
