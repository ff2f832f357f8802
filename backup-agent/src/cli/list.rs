//! `list`: what the store holds.

use clap::Args;
use serde::Serialize;

use super::backup::verdict;
use super::flags::{Output, StoreFlags};
use super::print;
use super::timelines::{self, TimelineSummary};
use crate::catalogue::Catalogue;
use crate::catalogue::pins::KeyLoss;
use crate::catalogue::succession::live_clusters;
use crate::error::Result;
use crate::format::backup_id::BackupId;
use crate::format::manifest::Manifest;
use crate::format::timeline_name::is_of;
use crate::health::{StoreSummary, store_summaries};
use crate::resolve::Window;

/// Public keys are truncated to this width, because post-quantum keys are 2,000 characters long.
const KEY_WIDTH: usize = 62;

#[derive(Args, Debug)]
pub struct ListCommand {
    #[command(flatten)]
    store: StoreFlags,
    /// List only this cluster's backups (hex ID)
    #[arg(long)]
    cluster_id: Option<String>,
}

#[derive(Serialize)]
struct Listing<'a> {
    backups: Vec<&'a Manifest>,
    /// The listed backups that are disputed or were found damaged. Commands use such a backup only if it is named by
    /// its ID.
    invalid: Vec<&'a BackupId>,
    damaged: Vec<Damaged<'a>>,
    unfinished: Vec<&'a str>,
    /// Clusters of recoveries that were undone.
    undone: Vec<&'a str>,
    /// The ranges available for point-in-time restore.
    recorded: Vec<&'a Window>,
    timelines: &'a [TimelineSummary],
    pinned: Vec<&'a BackupId>,
    key_losses: &'a [KeyLoss],
    /// Each store's summary, if there are several.
    stores: Vec<StoreSummary>,
}

#[derive(Serialize)]
struct Damaged<'a> {
    object: &'a str,
    reason: &'a str,
}

impl ListCommand {
    pub async fn run(self, output: Output) -> Result<()> {
        let store = self.store.open().await?;
        let catalogue = Catalogue::read(store.as_ref()).await?;
        let is_selected =
            |id: &str| self.cluster_id.as_deref().is_none_or(|requested| is_of(id, requested));
        let backups = catalogue.backups.iter().filter(|backup| is_selected(&backup.cluster_id));
        let backups: Vec<_> = backups.collect();
        let timelines = timelines::summaries(&catalogue, is_selected);
        let windows = timelines.iter().flat_map(|timeline| &timeline.windows);
        let pinned = backups.iter().map(|backup| &backup.id);
        let pinned: Vec<_> = pinned.filter(|id| catalogue.pins(id).next().is_some()).collect();
        let live = live_clusters(&catalogue).into_iter().filter(|timeline| is_selected(timeline));
        let key_losses: Vec<_> = live.filter_map(|timeline| catalogue.key_loss(timeline)).collect();
        let stores = store_summaries(&store, &catalogue, self.cluster_id.as_deref()).await;
        match output {
            Output::Json => print::json(&Listing {
                undone: undone(&backups, &catalogue),
                invalid: backups
                    .iter()
                    .filter(|backup| !catalogue.is_valid(backup))
                    .map(|backup| &backup.id)
                    .collect(),
                backups,
                damaged: catalogue
                    .damaged
                    .iter()
                    .map(|(object, reason)| Damaged { object, reason })
                    .collect(),
                unfinished: catalogue.unfinished.iter().map(|o| o.name.as_str()).collect(),
                recorded: windows.filter(|window| window.has_deltas).collect(),
                timelines: &timelines,
                pinned,
                key_losses: &key_losses,
                stores,
            }),
            Output::Table if backups.is_empty() && catalogue.is_empty() => {
                println!("no backups in {}", store.describe());
            }
            Output::Table => {
                print_listing(&backups, &timelines, &catalogue);
                pinned.iter().for_each(|id| println!("pinned: {id}"));
                key_losses.iter().for_each(|loss| println!("alert: {loss}. {}", loss.hint()));
                stores.iter().for_each(|holding| println!("{holding}"));
            }
        }
        Ok(())
    }
}

/// The listed clusters that `recover --undo` has rolled back. Their backups may be the newest.
fn undone<'a>(backups: &[&Manifest], catalogue: &'a Catalogue) -> Vec<&'a str> {
    let is_listed = |id: &&str| backups.iter().any(|backup| backup.cluster_id == *id);
    catalogue.timelines().filter(|it| catalogue.is_undone(it)).filter(is_listed).collect()
}

/// Which backups need which keys, in the order of the listing.
fn encrypted<'a>(backups: &[&'a Manifest]) -> Vec<(String, Vec<&'a BackupId>)> {
    let mut groups: Vec<(String, Vec<&BackupId>)> = Vec::new();
    for backup in backups {
        let stored = backup.snapshot.stored.as_ref().filter(|stored| stored.encryption.is_some());
        let Some(stored) = stored else { continue };
        let short = |key: &String| match key.char_indices().nth(KEY_WIDTH) {
            Some((end, _)) => format!("{}…", &key[..end]),
            None => key.clone(),
        };
        let names: Vec<String> = stored.recipients.iter().map(short).collect();
        let names = if names.is_empty() { "unknown recipients".into() } else { names.join(", ") };
        match groups.iter_mut().find(|(known, _)| *known == names) {
            Some((_, ids)) => ids.push(&backup.id),
            None => groups.push((names, vec![&backup.id])),
        }
    }
    groups
}

fn print_listing(backups: &[&Manifest], timelines: &[TimelineSummary], catalogue: &Catalogue) {
    let row = |backup: &&Manifest| {
        [
            backup.id.to_string(),
            print::time(backup.started_at),
            backup.cluster_id.clone(),
            backup.snapshot.revision.to_string(),
            backup.snapshot.total_keys.to_string(),
            print::bytes(backup.snapshot.size_bytes),
            backup.source.server_version.clone(),
            verdict(backup).to_owned(),
        ]
    };
    let rows: Vec<_> = backups.iter().map(row).collect();
    let header = ["ID", "TAKEN", "CLUSTER", "REVISION", "KEYS", "SIZE", "SERVER", "CONTENT"];
    print::table(header, &rows);
    print!("\n{}", timelines::table(timelines));
    for cluster_id in undone(backups, catalogue) {
        println!("undone: cluster {cluster_id} was rolled back by `recover --undo`");
    }
    for (recipients, ids) in encrypted(backups) {
        match ids[..] {
            [first, .., last] => {
                println!("encrypted to {recipients}: {} backups, {first} to {last}", ids.len());
            }
            _ => ids.iter().for_each(|id| println!("encrypted to {recipients}: {id}")),
        }
    }
    for backup in catalogue.from_future(None) {
        println!("dated in the future: {}; check the clock of the agent's host", backup.id);
    }
    for (object, reason) in &catalogue.damaged {
        println!("damaged: {object}: {reason}");
    }
    for object in &catalogue.unfinished {
        println!("unfinished (no manifest): {}, {}", object.name, print::bytes(object.size));
    }
}
