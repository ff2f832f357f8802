//! The plan that the operator confirms: what was found, what is lost, and every edit and step.

use std::fmt;

use quorate_backup::format::manifest::{SnapshotFacts, Verdict};
use serde::Serialize;

use crate::afterwards::{leftovers, next_steps};
use crate::error::Result;
use crate::inventory::{Inventory, id_text};
use crate::losses::{known_losses, side_effects};
use crate::sources::Comparison;
use crate::steps::{PlannedStep, steps_of};
use crate::summary::Summary;
use crate::text::{section, time};
use crate::unprotected::Unprotected;
use crate::workspace::Workspace;

#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    pub found: Vec<String>,
    /// What would be lost, and what clients will notice.
    pub losses: Vec<String>,
    /// The changes to manifests, units and config files, as diffs.
    pub edits: Vec<String>,
    pub steps: Vec<PlannedStep>,
    pub afterwards: Vec<String>,
    /// The part of `afterwards` that cannot wait.
    #[serde(skip)]
    pub next: Vec<String>,
    #[serde(skip)]
    pub summary: Summary,
    #[serde(skip)]
    pub unprotected: Option<Unprotected>,
}

impl Plan {
    pub(super) fn of(workspace: &Workspace, sources: Option<&Comparison>) -> Result<Plan> {
        let request = &workspace.request;
        let summary = Summary::of(workspace, sources)?;
        let (mut found, mut edits) = (found(workspace), Vec::new());
        if let Some(in_place) = &request.in_place {
            found.extend(in_place.findings.iter().cloned());
            for (index, (_, member)) in in_place.members().enumerate() {
                let diff = workspace.edits(in_place, index)?.diff(member);
                edits.extend((!diff.is_empty()).then(|| format!("on {}:", member.name())));
                edits.extend(diff.into_iter().map(|line| format!("  {line}")));
            }
        }
        found.extend(summary.warnings.iter().map(|warning| format!("warning: {warning}")));
        found.extend(summary.precaution.clone());
        let next = next_steps(workspace)?;
        Ok(Plan {
            found,
            losses: [known_losses(workspace), side_effects(workspace)].concat(),
            edits,
            steps: steps_of(workspace).into_iter().map(|step| step.planned).collect(),
            afterwards: [next.clone(), leftovers(workspace)?].concat(),
            next,
            summary,
            unprotected: Unprotected::of(workspace)?,
        })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut steps =
            vec!["After =, the equivalent manual command. WORK is the work directory.".into()];
        for (number, step) in (1..).zip(&self.steps) {
            steps.push(format!("{number}. {}", step.title));
            steps.extend(step.equivalent.iter().map(|line| format!("     = {line}")));
            steps.extend([format!("   check: {}", step.check), format!("   undo:  {}", step.undo)]);
        }
        f.write_str(&section("Found", &self.found))?;
        f.write_str(&section("Lost", &self.losses))?;
        f.write_str(&section("Edits", &self.edits))?;
        f.write_str(&section("Steps", &steps))?;
        f.write_str(&section("Afterwards", &self.afterwards))
    }
}

fn found(workspace: &Workspace) -> Vec<String> {
    let inventory = &workspace.inventory;
    let mut lines = vec![format!("cluster {}", inventory.cluster_id())];
    match inventory {
        Inventory::Survivor(survivor) => {
            let name = survivor.own().map_or("", |own| &own.name);
            lines.push(format!("survivor {name} (member {})", id_text(survivor.member_id)));
            lines.push(format!(
                "database up to revision {}, {} log entries not yet applied",
                survivor.database_revision.unwrap_or_default(),
                survivor.n_pending.unwrap_or_default()
            ));
            let (committed, last) = (survivor.commit_index, survivor.last_index);
            lines.push(format!("log committed up to entry {committed}, last {last}"));
        }
        Inventory::Backup(backup) => {
            let (manifest, at) = (&backup.manifest, time(backup.manifest.started_at));
            let SnapshotFacts { revision, total_keys, .. } = manifest.snapshot;
            let content = format!("of revision {revision}, {total_keys} keys, taken at {at}");
            lines.push(match (&manifest.import, manifest.proof.verdict) {
                (Some(import), _) => {
                    let (file, dated_by) = (&manifest.source.endpoint, import.dated_by.describe());
                    format!("snapshot file {file} {content} according to {dated_by}")
                }
                (None, verdict) => {
                    let others = match verdict {
                        Verdict::Confirmed => "other members had the same hash",
                        Verdict::Unconfirmed => "no other member could be compared",
                        Verdict::Disputed => "other members had a different hash",
                    };
                    format!("backup {} {content}; {others}", manifest.id)
                }
            });
            let last = backup.recorded.map(|deltas| deltas.revision);
            lines.extend(last.map(|revision| format!("deltas up to revision {revision}")));
            lines.push("make sure that no member runs that was added after the backup".into());
        }
    }
    let alarm = "alarm NOSPACE: it is cleared if --quota-backend-bytes leaves enough room";
    lines.extend(inventory.has_nospace_alarm().then(|| alarm.to_owned()));
    for member in inventory.members() {
        let learner = if member.is_learner { " (learner)" } else { "" };
        let (peers, clients) = (member.peer_urls.join(","), member.client_urls.join(","));
        let (id, name) = (&member.id, &member.name);
        lines.push(format!("member {id} {name}{learner}: peers {peers}, clients {clients}"));
    }
    lines
}
