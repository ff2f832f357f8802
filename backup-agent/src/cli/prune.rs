//! `prune`: shows what retention would delete, and deletes it.

use std::collections::BTreeMap;

use clap::Args;
use jiff::Timestamp;
use quorate_advice::Flag;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::succession::{live_clusters, retired_by};
use quorate_backup::cluster_policy::{Policy, PolicySettings};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::pin::Pin;
use quorate_backup::format::timeline_name::{cluster_of, in_scope};
use quorate_backup::policy::{Decision, RetentionPolicy};
use quorate_backup::retention::prune::{
    Locked, PrunePlan, Pruned, own_clusters, plan_prune, prune,
};
use quorate_backup::store::{PinsAcrossStores, Replica, SnapshotStore, replicas};
use quorate_context::ui::table;
use quorate_context::{Context, Output, Ui};
use serde::Serialize;

use super::flags::StoreFlags;
use super::print;
use super::scope::cluster_to_prune;
use super::settings::Settings;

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
    #[arg(skip)]
    given: GivenRules,
}

/// The rules that the command was given, by how much they count beside the cluster's policy.
#[derive(Debug, Default)]
struct GivenRules {
    /// A request, which overrides the same rules of the policy.
    typed: PolicySettings,
    /// Those that are not the service's. A variable or a config file may be stale, so it can only keep more.
    own: PolicySettings,
    /// They count in full only if the policy has no rules.
    all: PolicySettings,
    /// The agent has merged these into the policy, so they count only if there is none.
    is_from_service: bool,
}

impl GivenRules {
    fn of(settings: &Settings) -> Result<Self> {
        Ok(Self {
            typed: settings.policy(|name| settings.is_typed(name))?,
            own: settings.policy(|name| !settings.is_from_service(name))?,
            all: settings.policy(|_| true)?,
            is_from_service: settings.is_from_service(&Flag::Store.name()),
        })
    }

    fn over(&self, policy: &Policy, replica: &Replica) -> Result<RetentionPolicy> {
        let mut policy = policy.clone();
        if replica.keep.is_none() {
            policy.settings.narrow_to_store(&replica.store.describe())?;
        }
        let keeps_all = policy.rules()?.retention_in(replica).is_empty();
        if policy.settings.is_empty() || (keeps_all && !self.is_from_service) {
            policy.settings.extend(&self.all);
            policy.keep_before = None;
        }
        if self.typed.has_keep_rules() {
            policy.keep_before = None;
        }
        policy.settings.strengthen(&self.own);
        policy.settings.extend(&self.typed);
        Ok(policy.rules()?.retention_in(replica))
    }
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
    pub fn note_sources(&mut self, settings: &Settings) -> Result<()> {
        self.given = GivenRules::of(settings)?;
        Ok(())
    }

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
            outcomes
                .push(self.prune_replica(&*store, replica, own.as_deref(), pins, name, ui).await?);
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
        all: &dyn SnapshotStore,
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
        let plan = self.plan(all, replica, &catalogue, own_cluster).await?;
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

    /// Plans each selected cluster with its rules. A cluster that another has retired gets that one's.
    async fn plan(
        &self,
        all: &dyn SnapshotStore,
        replica: &Replica,
        catalogue: &Catalogue,
        own_cluster: Option<&str>,
    ) -> Result<PrunePlan> {
        let own = own_cluster.map(|cluster| catalogue.current_timeline(cluster).unwrap_or(cluster));
        if let Some(own) = own
            && catalogue.current_timeline(cluster_of(own)).is_none()
            && !catalogue.is_empty()
        {
            tracing::warn!(
                "the store has no backups of cluster {own}. --cluster-id selects another"
            );
        }
        let is_ours = own.map(|own| own_clusters(catalogue, own));
        let is_selected = |timeline: &str| match &is_ours {
            Some(is_ours) => is_ours(timeline),
            None => in_scope(timeline, self.cluster_id.as_deref()),
        };
        // This store may have missed the last change of the policy.
        let joint = if all.replicas().len() > 1 { Some(Catalogue::read(all).await?) } else { None };
        let live = live_clusters(catalogue);
        let mut rules = BTreeMap::new();
        for timeline in catalogue.timelines().filter(|timeline| is_selected(timeline)) {
            let cluster = cluster_of(timeline);
            if rules.contains_key(cluster) {
                continue;
            }
            let heir = live.iter().find(|live| retired_by(catalogue, live).contains(&cluster));
            let owner = heir.map_or(cluster, |heir| cluster_of(heir));
            let policy = Policy::read(all, joint.as_ref().unwrap_or(catalogue), owner).await?;
            rules.insert(cluster, self.given.over(&policy, replica)?);
        }
        // Objects outside of any timeline, such as those of an interrupted first backup, go with the first group.
        let given = self.retention.with_keep_rules_of(replica.keep.as_ref());
        let mut groups: Vec<&RetentionPolicy> = Vec::new();
        for own in rules.values().filter(|own| !own.is_empty()) {
            if !groups.contains(&own) {
                groups.push(own);
            }
        }
        let first = groups.first().copied().or(rules.values().next()).unwrap_or(&given);
        let now = Timestamp::now();
        let plan_group = |group: &RetentionPolicy| {
            let is_in_group = |timeline: &str| {
                is_selected(timeline) && rules.get(cluster_of(timeline)).unwrap_or(first) == group
            };
            plan_prune(catalogue, group, now, is_in_group)
        };
        groups
            .iter()
            .skip(1)
            .try_fold(plan_group(first)?, |plan, group| Ok(plan.and(plan_group(group)?)))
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
