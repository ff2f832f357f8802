//! The steps that bring the source's data into the work directory, as a verified snapshot.

use std::path::Path;

use futures::future::OptionFuture;
use quorate_advice::progress::report_step;
use quorate_advice::{Flag, Place, Tip};
use quorate_backup::backup::import::ExternalSnapshot;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::format::timeline_name::selector;
use quorate_backup::resolve::{Purpose, Request, Target, materialize};
use quorate_backup::snapshot::{SnapshotContent, compare};
use quorate_backup::system::spool::Spool;
use quorate_control::{Host, MemberSetup};
use quorate_etcd_files::datadir::DataDir;
use quorate_files::durable::seal_file;

use super::Step;
use crate::error::{RecoveryError, Result};
use crate::host::Operation;
use crate::in_place::HostPlan;
use crate::inventory::{BackupFacts, Base, Inventory};
use crate::journal::StepId;
use crate::request::SourceRequest;
use crate::sources::{History, export_on_base};
use crate::survivor::{Exported, Tail};
use crate::workspace::Workspace;

/// Fetches a backup, or copies a snapshot file.
pub fn download(workspace: &Workspace) -> Option<Step<'_>> {
    let Inventory::Backup(backup) = &workspace.inventory else { return None };
    let step = match &workspace.request.source {
        SourceRequest::File { path, .. } => Step::new(
            StepId::ReadFile,
            format!("copy {} into the work directory", path.display()),
            "the copy is intact and is the file that this plan describes",
            read_file(workspace, path, backup),
        ),
        _ => {
            let deltas = backup.recorded.map(|deltas| deltas.revision);
            let deltas =
                deltas.map(|revision| format!(" and its deltas up to revision {revision}"));
            Step::new(
                StepId::Fetch,
                format!("download backup {}{}", backup.manifest.id, deltas.unwrap_or_default()),
                "size, hash, structure and content match the manifest",
                fetch(workspace, backup),
            )
        }
    };
    let step = step.equivalent(["etcdutl snapshot status WORK/snapshot.db"]);
    Some(step.brief("verified the backup: {}").undo("the copy is deleted", discard(workspace)))
}

async fn fetch(workspace: &Workspace, backup: &BackupFacts) -> Result<String> {
    let missing = || RecoveryError::refused("no store was specified", Tip::StoreIsNeeded);
    let (store, base) = (workspace.store.as_deref().ok_or_else(missing)?, &backup.manifest);
    // Restore by revision, so that an older backup can replace a damaged one and still give the
    // state that the operator confirmed.
    let by_revision = backup.recorded.map(|recorded| Target::Revision(recorded.revision));
    let (catalogue, spool) = (Catalogue::read(store).await?, Spool::open(&workspace.directory)?);
    let request = Request {
        store,
        keys: &workspace.keys,
        scope: Some(&selector(&base.cluster_id)),
        target: &by_revision.unwrap_or_else(|| Target::Backup(base.id.clone())),
        directory: spool.path(),
        may_mark: workspace.store_to_write().is_some(),
    };
    let state = materialize(&request, &catalogue, Purpose::SnapshotFile).await;
    let state = state.map_err(|error| suggest_another(error, &request))?;
    if backup.recorded.is_none() {
        compare(&state.content, &base.snapshot)?;
    } else if state.content.revision != backup.revision() {
        let (found, planned) = (state.content.revision, backup.revision());
        let what = format!("the backup and its deltas end at revision {found}, not at {planned}");
        return Err(RecoveryError::damaged(what));
    }
    state
        .warnings
        .iter()
        .for_each(|warning| tracing::warn!("{}", warning.render(&workspace.place)));
    keep_snapshot(workspace, &state.file, state.content)
}

/// An older backup is never substituted, because the operator confirmed the data loss for this one.
fn suggest_another(error: BackupError, request: &Request<'_>) -> BackupError {
    let BackupError::Integrity { what, .. } = error else { return error };
    let hint = if request.may_mark {
        "Nothing has been changed. Run this command again with --from-backup latest, which skips \
         backups that are marked as damaged, or with the ID of another backup."
    } else {
        "Nothing has been changed. Run this command again with --from-backup and the ID of an \
         older backup."
    };
    BackupError::Integrity { what, hint: hint.into() }
}

async fn read_file(workspace: &Workspace, path: &Path, planned: &BackupFacts) -> Result<String> {
    let spool = Spool::open(&workspace.directory)?;
    let snapshot = Box::pin(ExternalSnapshot::open(path, spool.path(), None)).await?;
    if snapshot.content.database_sha256 != planned.manifest.snapshot.database_sha256 {
        return Err(RecoveryError::refused(
            format!("{} has changed since the plan was made", path.display()),
            "Run this command again with --from-file to plan with the new content.",
        ));
    }
    keep_snapshot(workspace, &snapshot.file, snapshot.content)
}

fn keep_snapshot(workspace: &Workspace, file: &Path, content: SnapshotContent) -> Result<String> {
    seal_file(file, &workspace.snapshot())?;
    Ok(summary(workspace.content.get_or_init(|| content)))
}

fn summary(content: &SnapshotContent) -> String {
    format!("revision {}, {} keys", content.revision, content.total_keys)
}

/// Applies the survivor's WAL to a copy of its database. `owner` is `None` unless the recovery is in place.
pub fn export_survivor<'a>(
    workspace: &'a Workspace,
    owner: Option<(&'a HostPlan, &'a MemberSetup)>,
) -> Option<Step<'a>> {
    let SourceRequest::DataDir { path, wal_dir, tail, .. } = &workspace.request.source else {
        return None;
    };
    let host = owner.map_or(Host::Local, |(host, _)| workspace.host(host));
    let owner = owner.map(|(_, member)| format!(" of {}", member.name())).unwrap_or_default();

    let data_dir = DataDir::new(path, wal_dir.as_deref());
    let size = workspace.inventory.size_bytes();
    let operation = Operation::export(path, wal_dir.clone(), *tail, size);
    let base = workspace.request.source.base();
    let action = match base {
        Some(base) => format!("apply the WAL in {}{owner} to {}", path.display(), base.name),
        None => format!("export {}{owner} as a snapshot, including its WAL", path.display()),
    };
    let export = async move |file: &Path| match base {
        Some(base) => Box::pin(join_again(workspace, base, (&data_dir, *tail), file)).await,
        None => host.run_with_output(operation, Some(file)).await,
    };
    let step = Step::new(
        StepId::Rescue,
        format!("{action}; the directory is not modified"),
        "the snapshot is intact and has everything that this plan promises",
        reuse_or_export(workspace, export),
    );
    let command = export_command(&workspace.place, path, *tail);
    let step = step.equivalent(base.is_none().then_some(command)).brief("saved {}");
    let step = step.recheck(reject_growth(workspace, path));
    Some(step.undo("the snapshot is deleted", discard(workspace)))
}

/// The manual equivalent of the export.
fn export_command(place: &Place, data_dir: &Path, tail: Tail) -> String {
    let data_dir = data_dir.to_string_lossy();
    let committed_only = format!("{}=committed-only", Flag::Tail);
    let mut arguments = vec!["ctl", "snapshot", "export"];
    if tail == Tail::CommittedOnly {
        arguments.push(&committed_only);
    }
    arguments.extend([&data_dir, "WORK/snapshot.db"]);
    place.in_shell().command(&arguments)
}

async fn join_again(
    workspace: &Workspace,
    base: &Base,
    (data_dir, tail): (&DataDir, Tail),
    target: &Path,
) -> Result<Exported> {
    let (store, keys) = (workspace.store.as_deref(), &workspace.keys);
    let catalogue = OptionFuture::from(store.map(Catalogue::read)).await.transpose()?;
    let history =
        store.zip(catalogue.as_ref()).map(|(store, catalogue)| History { store, catalogue, keys });
    let (_, joined) = export_on_base(base, data_dir, tail, (history, &workspace.directory)).await?;
    seal_file(&joined.file(), target)?;
    Ok(joined.exported)
}

/// Reuses the planner's earlier export if the survivor's log has not changed since. Otherwise exports again, and fails
/// if that loses more data than the plan states.
async fn reuse_or_export(
    workspace: &Workspace,
    export: impl AsyncFnOnce(&Path) -> Result<Exported>,
) -> Result<String> {
    let (request, earlier) = (&workspace.request, workspace.request.exported.as_ref());
    let is_unchanged = request.log_end == workspace.inventory.log_end();
    if earlier.is_some() && is_unchanged && workspace.snapshot().exists() {
        if let Some(inspected) = &workspace.planned {
            workspace.content.get_or_init(|| inspected.content.clone());
        }
        return Ok(summary(workspace.content().await?));
    }
    let spool = Spool::open(&workspace.directory)?;
    let file = spool.path().join("snapshot.db");
    let exported = export(&file).await?;
    let is_worse = |earlier: &Exported| exported.revision < earlier.revision;
    let is_known_loss = |line| earlier.is_some_and(|earlier| earlier.missing.contains(line));
    if earlier.is_some_and(is_worse) || !exported.missing.iter().all(is_known_loss) {
        let damage = exported.damage.join("; ");
        return Err(BackupError::Integrity {
            what: format!("the survivor lacks data that the plan has: {damage}"),
            hint: "Roll back with --undo, and run this command again for a new plan.".into(),
        }
        .into());
    }
    workspace.discard_snapshot()?;
    seal_file(&file, &workspace.snapshot())?;
    Ok(summary(workspace.content().await?))
}

/// Fails if the survivor has new writes since its export. Old members that restarted may have
/// formed a quorum and acknowledged writes that the snapshot lacks.
async fn reject_growth(workspace: &Workspace, path: &Path) -> Result<()> {
    let (before, now) = (workspace.request.log_end, workspace.inventory.log_end());
    let has_grown = before.is_some() && now > before;
    if !has_grown || workspace.inventory.revision_max() <= workspace.content().await?.revision {
        return Ok(());
    }
    if workspace.request.is_later_lost {
        report_step("  discarding the survivor's later writes, as requested");
        return Ok(());
    }
    Err(RecoveryError::refused(
        format!(
            "{} has new writes since this recovery read it: a server ran on it with a quorum",
            path.display()
        ),
        "To recover them too, stop all members, roll back with --undo, and start over. To continue \
         without them, add --without-later-writes.",
    ))
}

pub async fn discard(workspace: &Workspace) -> Result<String> {
    workspace.discard_snapshot()?;
    Ok("the snapshot in the work directory is deleted".into())
}
