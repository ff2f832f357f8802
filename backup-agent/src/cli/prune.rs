//! `prune`: shows what retention would delete, and deletes it.

use clap::Args;
use jiff::Timestamp;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::pin::Pin;
use quorate_backup::format::timeline_name::in_scope;
use quorate_backup::policy::{Decision, RetentionPolicy};
use quorate_backup::retention::prune::{
    Locked, PrunePlan, Pruned, own_clusters, plan_prune, prune,
};
use quorate_backup::store::{PinsAcrossStores, Replica, replicas};
use quorate_context::ui::table;
use quorate_context::{Context, Output, Ui};
use serde::Serialize;

use super::flags::StoreFlags;
use super::print;
use super::scope::cluster_to_prune;

#[derive(Args, Debug)]
pub struct PruneCommand {
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    retention: RetentionPolicy,
    /// Prune only this cluster's backups (hex ID) [default: the named cluster or the service's, or else all]
    #[arg(long)]
    cluster_id: Option<String>,
    /// Show what would be kept or deleted and why, without deleting
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt, which appears only on a terminal
    #[arg(long)]
    yes: bool,
}

#[derive(Serialize)]
struct Outcome {
    /// Set only if there are several stores.
    #[serde(skip_serializing_if = "Option::is_none")]
    store: Option<String>,
    dry_run: bool,
    plan: PrunePlan,
    done: Option<Pruned>,
}

impl PruneCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        let ui = &context.ui;
        ui.survive_closed_stdout();
        let store = self.store.open().await?;
        let own = match self.cluster_id {
            Some(_) => None,
            None => Box::pin(cluster_to_prune(store.as_ref(), &context.connection)).await?,
        };
        let replicas = replicas(&store);
        let mut outcomes = Vec::new();
        for (index, replica) in replicas.iter().enumerate() {
            let name = (replicas.len() > 1).then(|| replica.store.describe());
            if let (Some(name), Output::Table) = (&name, ui.format()) {
                ui.print(name);
            }
            let pins = PinsAcrossStores::default().of_others(&replicas, index).await?;
            outcomes.push(self.prune_replica(replica, own.as_deref(), pins, name, ui).await?);
        }
        match (ui.format(), outcomes.as_slice()) {
            (Output::Json, [only]) => ui.json(only),
            (Output::Json, several) => ui.json(&serde_json::json!({ "stores": several })),
            (Output::Table, _) => {}
        }
        Ok(())
    }

    async fn prune_replica(
        &self,
        replica: &Replica,
        own_cluster: Option<&str>,
        other_pins: Vec<(BackupId, Pin)>,
        name: Option<String>,
        ui: &Ui,
    ) -> Result<Outcome> {
        let store = replica.store.as_ref();
        let mut catalogue = Catalogue::read(store).await?;
        if catalogue.is_empty() {
            print::other_stores(ui, &store.nearby_stores().await);
        }
        catalogue.add_pins(other_pins);
        let rules = replica.retention(&self.retention);
        let now = Timestamp::now();
        let plan = match own_cluster {
            Some(cluster) => {
                let timeline = catalogue.current_timeline(cluster);
                if timeline.is_none() && !catalogue.is_empty() {
                    tracing::warn!(
                        "the store has no backups of cluster {cluster}. --cluster-id selects another"
                    );
                }
                let is_ours = own_clusters(&catalogue, timeline.unwrap_or(cluster));
                plan_prune(&catalogue, &rules, now, is_ours)?
            }
            None => {
                let is_selected = |id: &str| in_scope(id, self.cluster_id.as_deref());
                plan_prune(&catalogue, &rules, now, is_selected)?
            }
        };
        if !ui.is_json() {
            print_plan(ui, &plan, &catalogue);
        }
        let done = if self.dry_run {
            None
        } else {
            self.confirm(ui, &plan)?;
            Some(prune(&plan, &catalogue, store).await?)
        };
        match (ui.format(), &done) {
            (Output::Json, _) => {}
            (Output::Table, Some(done)) => {
                for Locked { id, until } in &done.locked {
                    ui.print(format!(
                        "locked  {id} stays until {}: Object Lock",
                        print::time(*until)
                    ));
                }
                let Pruned { n_backups, n_abandoned, .. } = done;
                ui.print(format!(
                    "{n_backups} backups deleted, {n_abandoned} leftover objects removed"
                ));
            }
            (Output::Table, None) => ui.print("dry run: nothing was deleted"),
        }
        Ok(Outcome { store: name, dry_run: self.dry_run, plan, done })
    }

    /// Asks only on a terminal, and only if backups or recorded changes would be deleted.
    fn confirm(&self, ui: &Ui, plan: &PrunePlan) -> Result<()> {
        let n_backups = plan.decisions.iter().filter(|decision| !decision.keep).count();
        match deletion_warning(n_backups, plan.deltas.len()) {
            Some(warning)
                if !self.yes && ui.is_interactive() && !ui.confirm(&warning, "delete") =>
            {
                Err(BackupError::Cancelled)
            }
            _ => Ok(()),
        }
    }
}

fn deletion_warning(n_backups: usize, n_deltas: usize) -> Option<String> {
    let what = match (n_backups, n_deltas) {
        (0, 0) => return None,
        (_, 0) => format!("{n_backups} backups"),
        _ => format!("{n_backups} backups and {n_deltas} objects with changes"),
    };
    Some(format!("This permanently deletes {what}."))
}

fn print_plan(ui: &Ui, plan: &PrunePlan, catalogue: &Catalogue) {
    let is_shared = catalogue.current_timelines().len() > 1;
    let row = |decision: &Decision| {
        let reasons: Vec<_> = decision.reasons.iter().map(ToString::to_string).collect();
        let action = if decision.keep { "keep" } else { "delete" };
        let mut row = vec![action.to_owned(), decision.id.clone(), print::time(decision.taken_at)];
        if is_shared {
            row.push(decision.cluster_id.clone());
        }
        row.push(reasons.join(", "));
        row
    };
    let rows: Vec<_> = plan.decisions.iter().map(row).collect();
    let mut header = vec!["", "ID", "TAKEN"];
    if is_shared {
        header.push("CLUSTER");
    }
    header.push("REASON");
    ui.write(table(&header, &rows));
    if !plan.deltas.is_empty() {
        ui.print(format!(
            "delete  {} objects with changes older than --keep-deltas",
            plan.deltas.len()
        ));
    }
    for name in &plan.abandoned {
        ui.print(format!("delete  {name}: left by an interrupted backup"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleting_only_recorded_changes_needs_confirmation() {
        assert!(deletion_warning(0, 12).is_some());
        assert_eq!(deletion_warning(0, 0), None);
    }
}
