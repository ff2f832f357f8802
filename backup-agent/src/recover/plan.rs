//! The plan that the operator confirms: what was found, what is lost, and every edit and step.

use std::fmt;

use jiff::Timestamp;
use quorate_cluster::text::ago;
use serde::Serialize;

use super::afterwards::{leftovers, next_steps};
use super::steps::{PlannedStep, steps_of};
use super::summary::Summary;
use super::{Inventory, Recovery, Workspace};
use crate::error::Result;
use crate::format::manifest::{SnapshotFacts, Verdict};

#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    pub found: Vec<String>,
    /// What would be lost, and what clients will notice.
    pub losses: Vec<String>,
    /// The changes to manifests, units and config files, as diffs.
    pub edits: Vec<String>,
    pub steps: Vec<PlannedStep>,
    /// What the operator does afterwards.
    pub afterwards: Vec<String>,
    /// The part of `afterwards` that cannot wait.
    #[serde(skip)]
    pub next: Vec<String>,
    #[serde(skip)]
    pub summary: Summary,
}

impl Recovery {
    pub fn plan(&self) -> Result<Plan> {
        let (workspace, request) = (&self.workspace, &self.workspace.request);
        let summary = Summary::of(workspace, self.sources.as_ref())?;
        let (mut found, mut edits) = (found(workspace), Vec::new());
        if let Some(in_place) = &request.in_place {
            found.extend(in_place.findings.iter().cloned());
            for (index, (_, member)) in in_place.members().enumerate() {
                let diff = in_place.reconfiguration(request, index)?.diff(member);
                edits.extend((!diff.is_empty()).then(|| format!("on {}:", member.name())));
                edits.extend(diff.into_iter().map(|line| format!("  {line}")));
            }
        }
        found.extend(summary.warnings.iter().map(|warning| format!("Warning: {warning}")));
        found.extend(summary.precaution.clone());
        let next = next_steps(workspace)?;
        Ok(Plan {
            found,
            losses: [known_losses(workspace), side_effects(workspace)].concat(),
            edits,
            steps: steps_of(workspace).into_iter().map(|step| step.planned).collect(),
            afterwards: [next.clone(), leftovers(workspace)].concat(),
            next,
            summary,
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
        let sections = [("Found", &self.found), ("Lost", &self.losses), ("Edits", &self.edits)];
        let mut sections =
            sections.into_iter().chain([("Steps", &steps), ("Afterwards", &self.afterwards)]);
        sections.try_for_each(|(title, lines)| f.write_str(&section(title, lines)))
    }
}

/// A heading with indented lines. Empty if there are no lines.
pub fn section(title: &str, lines: &[String]) -> String {
    let body: String =
        lines.iter().map(|line| format!("  {}\n", line.replace('\n', "\n    "))).collect();
    if body.is_empty() { body } else { format!("{title}\n{body}") }
}

fn found(workspace: &Workspace) -> Vec<String> {
    let inventory = &workspace.inventory;
    let mut lines = vec![format!("cluster {}", inventory.cluster_id())];
    match inventory {
        Inventory::Survivor(survivor) => {
            let name = survivor.own().map_or("", |own| &own.name);
            lines.push(format!("survivor {name} (member {})", survivor.member_id));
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
        lines.push(format!(
            "member {} {}{learner}: peers {peers}, clients {clients}",
            member.id, member.name
        ));
    }
    lines
}

/// The losses for which there is evidence.
pub fn known_losses(workspace: &Workspace) -> Vec<String> {
    let (request, revision) = (&workspace.request, workspace.revision());
    let mut lines = Vec::new();
    match &workspace.inventory {
        Inventory::Backup(backup) => {
            let (until, age) = (time(backup.as_of()), ago(backup.as_of(), Timestamp::now()));
            let next = revision + 1;
            lines.push(format!("from revision {next} on: all writes after {until} ({age})"));
            lines.extend(backup.manifest.import_warning());
        }
        Inventory::Survivor(survivor) => {
            let (lost, n_tail) = (survivor.lost.iter(), survivor.n_tail());
            lines.extend(lost.map(|lost| format!("what this disk has lost: {lost}")));
            if n_tail > 0 && !request.keeps_tail() {
                lines.push(format!("{n_tail} log entries, left out by --tail committed-only"));
            }
        }
    }
    if request.known_revision > revision {
        let known = request.known_revision;
        lines.push(format!("writes up to revision {known} that another source may have"));
    }
    lines.extend(request.exported.iter().flat_map(|exported| exported.missing.clone()));
    lines
}

/// The loss that nothing on this side can show.
pub fn possible_loss(workspace: &Workspace) -> Option<String> {
    let Inventory::Survivor(survivor) = &workspace.inventory else { return None };
    let has_others =
        survivor.members.iter().any(|old| !old.is_learner && old.id != survivor.member_id);
    let until = survivor.written_at.map_or_else(|| "an unknown time".to_owned(), time);
    has_others.then(|| {
        format!(
            "from revision {} on: writes that reached only the other members, if there were any. The \
             survivor's log ends at {until}",
            workspace.revision() + 1
        )
    })
}

fn side_effects(workspace: &Workspace) -> Vec<String> {
    let mut lines = Vec::from_iter(possible_loss(workspace));
    if let Inventory::Survivor(survivor) = &workspace.inventory
        && survivor.n_tail() > 0
    {
        let (n_tail, shown) = (survivor.n_tail(), survivor.tail.iter());
        lines.push(format!("{n_tail} log entries may not have been acknowledged; see --tail"));
        lines.extend(shown.map(|entry| format!("  entry {}: {}", entry.index, entry.what)));
    }
    lines.push(revision_change(workspace));
    lines.push("cluster and member IDs change, so a member with old data cannot join".to_owned());
    lines
}

/// What becomes of the clients' watches and caches.
pub fn revision_change(workspace: &Workspace) -> String {
    match (workspace.request.bump_revision, &workspace.inventory) {
        (Some(amount), _) => format!(
            "the revision is bumped by {amount}, so watches and caches resync automatically; restart \
             clients that store revisions on disk"
        ),
        (None, Inventory::Backup(_)) => {
            "the revision goes back: restart every client that watches or caches".into()
        }
        (None, Inventory::Survivor(_)) => "revisions continue, and so do watches".into(),
    }
}

/// Formats a time in UTC, to the second.
pub(super) fn time(at: Timestamp) -> String {
    at.strftime("%Y-%m-%d %H:%M:%SZ").to_string()
}
