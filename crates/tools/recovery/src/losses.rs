//! Describes, for the plan and the report, which data a recovery loses and what clients will
//! notice.

use jiff::{SignedDuration, Timestamp};
use quorate_advice::text::ago;
use quorate_backup::format::import_facts::DateSource;

use crate::in_place::{SetAside, Unexamined};
use crate::inventory::Inventory;
use crate::text::time;
use crate::workspace::Workspace;

/// An operator reaches a terminal within this time, so an older log may have ended before the outage.
const RECENT: SignedDuration = SignedDuration::from_hours(1);

/// Why the survivor may have been out of its cluster for long. `None` if nothing suggests that.
pub fn staleness(workspace: &Workspace) -> Option<String> {
    let Inventory::Survivor(survivor) = &workspace.inventory else { return None };
    let (name, now) = (survivor.own().map_or("the survivor", |own| &own.name), Timestamp::now());
    if let Some(at) = survivor.written_at.filter(|at| now.duration_since(*at) > RECENT) {
        return Some(format!("{name} was last written {} ({})", ago(at, now), time(at)));
    }
    // A server touches its log when it starts, which hides the log's age.
    let in_place = workspace.request.in_place.as_ref()?;
    let is_restarted = in_place.evidence.restarted.contains(in_place.source_member.as_ref()?);
    is_restarted
        .then(|| format!("{name} has had no leader since it started, so its data may be old"))
}

/// The losses for which there is evidence.
pub fn known_losses(workspace: &Workspace) -> Vec<String> {
    let (request, revision) = (&workspace.request, workspace.revision());
    let mut lines = Vec::from_iter(request.undone_writes.clone());
    match &workspace.inventory {
        Inventory::Backup(_) if request.undoes_rollback() => {
            lines.push("all writes since the rollback".to_owned());
        }
        Inventory::Backup(backup) => {
            let (until, age) = (time(backup.as_of()), ago(backup.as_of(), Timestamp::now()));
            let next = revision + 1;
            let mut imports = backup.manifest.import.iter();
            lines.push(if imports.any(|file| file.dated_by == DateSource::ModificationTime) {
                format!(
                    "from revision {next} on: all writes after the snapshot, whose time is unknown. The file \
                     was modified {age}, but a copy may be much older"
                )
            } else {
                format!("from revision {next} on: all writes after {until} ({age})")
            });
            lines.extend(backup.manifest.import_warning());
            if backup.manifest.v2_keys.are_omitted {
                lines.push("all keys of the v2 API, which a backup of etcd lacks".to_owned());
            }
        }
        Inventory::Survivor(survivor) => {
            let (lost, n_tail) = (survivor.lost.iter(), survivor.n_tail());
            lines.extend(lost.map(|lost| format!("what this disk has lost: {lost}")));
            if n_tail > 0 && !request.keeps_tail() {
                lines.push(format!("{n_tail} log entries, left out by --tail committed-only"));
            }
        }
    }
    let set_aside = request.in_place.as_ref().map_or(&[][..], |in_place| &in_place.set_aside);
    lines.extend(set_aside.iter().map(|SetAside { writes, member, path }| {
        format!("{writes}, kept on {member} in {}", path.display())
    }));
    let on_hosts = request.in_place.as_ref().map_or(0, |in_place| in_place.revision_max);
    if request.known_revision > revision.max(on_hosts) && request.rollback.is_none() {
        let known = request.known_revision;
        lines.push(format!("writes up to revision {known} that another source may have"));
    }
    lines.extend(request.exported.iter().flat_map(|exported| exported.missing.clone()));
    lines
}

/// Names the hosts that are up, and whose data nobody has looked at.
pub fn unexamined(workspace: &Workspace) -> Option<String> {
    let Unexamined { names, hosts } = workspace.request.in_place.as_ref()?.unexamined()?;
    Some(format!("unknown: {names} may have newer data. Add --ssh {hosts} to compare it"))
}

/// Describes the writes that may have reached only the other voters. The survivor's data cannot
/// show whether there were any.
pub fn possible_loss(workspace: &Workspace) -> Option<String> {
    let Inventory::Survivor(survivor) = &workspace.inventory else { return None };
    let has_others = survivor.members.iter().any(|old| !old.is_learner && !survivor.is_own(old));
    let until = survivor.written_at.map_or_else(|| "an unknown time".to_owned(), time);
    has_others.then(|| {
        format!(
            "from revision {} on: writes that reached only the other members, if there were any. The \
             survivor's log ends at {until}",
            workspace.revision() + 1
        )
    })
}

pub fn side_effects(workspace: &Workspace) -> Vec<String> {
    let mut lines = Vec::from_iter(unexamined(workspace));
    lines.extend(possible_loss(workspace));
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
