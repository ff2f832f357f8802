//! `list`: prints a store's backups and timelines, and its damaged or unfinished objects.

use std::sync::Arc;

use clap::Args;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::pins::KeyLoss;
use quorate_backup::catalogue::succession::live_clusters;
use quorate_backup::error::Result;
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::encryption::describe_recipients;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::origin::Origin;
use quorate_backup::format::timeline_name::in_scope;
use quorate_backup::health::store_summaries;
use quorate_backup::store::SnapshotStore;
use quorate_context::{Context, Output, Ui};
use quorate_observe::agent_json::{DamagedObject, Listing, Timeline};
use serde::Serialize;

use super::backup::verdict;
use super::flags::StoreFlags;
use super::{print, timelines};

pub type FullListing = Listing<Manifest, KeyLoss, Origin>;

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    listing: FullListing,
    /// The IDs of the backups that must be retrieved from an archive before a restore.
    archived: Vec<String>,
    /// The URLs of nearby stores with backups, if this one has none.
    other_stores: Vec<String>,
}

#[derive(Args, Debug)]
pub struct ListCommand {
    #[command(flatten)]
    store: StoreFlags,
    /// List only this cluster's backups (hex ID)
    #[arg(long)]
    cluster_id: Option<String>,
}

impl ListCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        let place = &context.place;
        let store = self.store.open().await?;
        let catalogue = Catalogue::read(store.as_ref()).await?;
        let listing = listing(&store, &catalogue, self.cluster_id.as_deref()).await;
        let backups = Vec::from_iter(&listing.backups);
        let other_stores =
            if catalogue.is_empty() { store.nearby_stores().await } else { Vec::new() };
        match ui.format() {
            Output::Json => {
                let archived = ids_where(&backups, |backup| {
                    catalogue.archive_class(&backup.snapshot.object).is_some()
                });
                ui.json(&Report { listing, archived, other_stores });
            }
            Output::Table if backups.is_empty() && catalogue.is_empty() => {
                ui.print(format!("no backups in {}", store.describe()));
                print::other_stores(ui, &other_stores);
            }
            Output::Table => {
                let Listing { timelines, pinned, key_losses, stores, .. } = &listing;
                print_listing(ui, &backups, timelines, &catalogue);
                pinned.iter().for_each(|id| ui.print(format!("pinned: {id}")));
                key_losses.iter().for_each(|loss| {
                    ui.print(format!("alert: {}", loss.with_hint().render(place)))
                });
                stores.iter().for_each(|summary| ui.print(summary));
            }
        }
        Ok(())
    }
}

/// `scope` selects one cluster.
pub async fn listing(
    store: &Arc<dyn SnapshotStore>,
    catalogue: &Catalogue,
    scope: Option<&str>,
) -> FullListing {
    let is_selected = |id: &str| in_scope(id, scope);
    let backups = catalogue.backups.iter().filter(|backup| is_selected(&backup.cluster_id));
    let backups: Vec<_> = backups.collect();
    let timelines = timelines::summaries(catalogue, is_selected);
    let windows = timelines.iter().flat_map(|timeline| &timeline.windows);
    let recorded = windows.filter(|window| window.has_deltas).cloned().collect();
    let live = live_clusters(catalogue).into_iter().filter(|timeline| is_selected(timeline));
    let damaged = catalogue.damaged.iter().cloned();
    Listing {
        undone: undone(&backups, catalogue),
        invalid: ids_where(&backups, |backup| !catalogue.is_valid(backup)),
        pinned: ids_where(&backups, |backup| catalogue.pins(&backup.id).next().is_some()),
        backups: backups.into_iter().cloned().collect(),
        damaged: damaged.map(|(object, reason)| DamagedObject { object, reason }).collect(),
        unfinished: catalogue.unfinished.iter().map(|object| object.name.clone()).collect(),
        recorded,
        timelines,
        key_losses: live.filter_map(|timeline| catalogue.key_loss(timeline)).collect(),
        stores: store_summaries(store, catalogue, scope).await,
    }
}

fn ids_where(backups: &[&Manifest], is_wanted: impl Fn(&Manifest) -> bool) -> Vec<String> {
    let wanted = backups.iter().filter(|backup| is_wanted(backup));
    wanted.map(|backup| backup.id.to_string()).collect()
}

/// The listed clusters that `recover --undo` has rolled back. Their backups may be the newest.
fn undone(backups: &[&Manifest], catalogue: &Catalogue) -> Vec<String> {
    let is_listed = |id: &&str| backups.iter().any(|backup| backup.cluster_id == *id);
    let undone = catalogue.timelines().filter(|timeline| catalogue.is_undone(timeline));
    undone.filter(is_listed).map(str::to_owned).collect()
}

/// Groups the encrypted backups by the public keys that they are encrypted to, in the order of the listing.
fn by_recipients<'a>(backups: &[&'a Manifest]) -> Vec<(String, Vec<&'a BackupId>)> {
    let mut groups: Vec<(String, Vec<&BackupId>)> = Vec::new();
    for backup in backups {
        let Some(recipients) = backup.snapshot.recipients() else { continue };
        let names = describe_recipients(recipients, ", ");
        match groups.iter_mut().find(|(known, _)| *known == names) {
            Some((_, ids)) => ids.push(&backup.id),
            None => groups.push((names, vec![&backup.id])),
        }
    }
    groups
}

fn print_listing(
    ui: &Ui,
    backups: &[&Manifest],
    timelines: &[Timeline<Origin>],
    catalogue: &Catalogue,
) {
    let content = |backup: &Manifest| {
        if catalogue.quarantine_reason(&backup.id).is_some() {
            "damaged"
        } else if catalogue.archive_class(&backup.snapshot.object).is_some() {
            "archived"
        } else {
            verdict(backup)
        }
    };
    let row = |backup: &&Manifest| {
        [
            backup.id.to_string(),
            print::time(backup.started_at),
            backup.cluster_id.clone(),
            backup.snapshot.revision.to_string(),
            backup.snapshot.total_keys.to_string(),
            print::bytes(backup.snapshot.size_bytes),
            backup.source.server_version.clone(),
            content(backup).to_owned(),
        ]
    };
    let rows: Vec<_> = backups.iter().map(row).collect();
    let header = ["ID", "TAKEN", "CLUSTER", "REVISION", "KEYS", "SIZE", "SERVER", "CONTENT"];
    ui.table(header, &rows);
    ui.write(format!("\n{}", timelines::table(timelines)));
    for cluster_id in undone(backups, catalogue) {
        ui.print(format!("undone: cluster {cluster_id} was rolled back by `recover --undo`"));
    }
    for (recipients, ids) in by_recipients(backups) {
        match ids[..] {
            [first, .., last] => {
                ui.print(format!(
                    "encrypted to {recipients}: {} backups, {first} to {last}",
                    ids.len()
                ));
            }
            _ => ids.iter().for_each(|id| ui.print(format!("encrypted to {recipients}: {id}"))),
        }
    }
    let archived = catalogue
        .deltas()
        .filter_map(|delta| Some((delta, catalogue.archive_class(&delta.object)?)));
    if let Some((last, class)) = archived.max_by_key(|(delta, _)| delta.until) {
        ui.print(format!("archived ({class}): deltas up to {}", last.object));
    }
    for backup in catalogue.from_future(None) {
        ui.print(format!(
            "dated in the future: {}; check the clock of the agent's host",
            backup.id
        ));
    }
    for (object, reason) in &catalogue.damaged {
        ui.print(format!("damaged: {object}: {reason}"));
    }
    for object in &catalogue.unfinished {
        ui.print(format!(
            "unfinished (no manifest): {}, {}",
            object.name,
            print::bytes(object.size)
        ));
    }
}
