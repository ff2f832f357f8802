//! The steps that turn the snapshot into the data of a one-member cluster with new IDs.

use std::sync::Arc;

use quorate_advice::shell::quote;
use quorate_backup::policy::quota::free_pages_of;
use quorate_backup::restore::data_dir::{Restoration, RestoredMember, Target};
use quorate_backup::snapshot::file_error;
use quorate_backup::system::mount_point::{UNDONE_PREFIX, is_volume_root};
use quorate_backup::system::spool::Spool;
use quorate_control::state::state_dir;
use quorate_etcd_files::datadir::{DataDir, FreePages, Verified};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::snapfile::append_digest;
use quorate_etcd_files::wal::{Reader, Replay};
use quorate_files::durable::seal_file;

use super::Step;
use super::store::record_new_cluster;
use crate::error::{RecoveryError, Result};
use crate::host::{MemberData, StagedRestore};
use crate::in_place::{InPlace, prepared_snapshot};
use crate::inventory::Inventory;
use crate::journal::StepId;
use crate::request::RecoverRequest;
use crate::workspace::Workspace;

/// For a manual recovery: restores into `--data-dir`, which is absent or empty.
pub fn into_new_directory(workspace: &Workspace) -> Step<'_> {
    let data_dir = DataDir::new(&workspace.request.data_dir, None);
    let target = data_dir.clone();
    let step =
        restore_step(workspace, data_dir, async move { restore_into(workspace, &target).await });
    step.undo("the new directory is renamed aside", rename_aside(&workspace.request))
}

/// Restores into a staging directory, then moves the result into the first member's data directory.
pub fn in_place<'a>(workspace: &'a Workspace, id: &'a str, first: &'a impl MemberData) -> Step<'a> {
    let step = restore_step(workspace, first.data_dir(), async {
        let staging = StagedRestore::begin(id, first)?;
        let restored = restore_into(workspace, &staging.staged).await?;
        staging.publish().map(|()| restored)
    });
    // This step needs no undo: that of `StepId::SetAside` moves the new data away to put the old
    // data back.
    step.leaves("undoing the previous step renames the new data")
}

/// The restore step of every mode. Skips `create` if an earlier run has already created `data_dir`.
fn restore_step<'a>(
    workspace: &'a Workspace,
    data_dir: DataDir,
    create: impl Future<Output = Result<RestoredMember>> + 'a,
) -> Step<'a> {
    let (request, first) = (&workspace.request, workspace.request.first());
    let bump = request.bump_revision.map(|by| format!(" --bump-revision {by} --mark-compacted"));
    let command = format!(
        "etcdutl snapshot restore WORK/snapshot.db --data-dir {} --name {} --initial-cluster {} \
         --initial-cluster-token {} --initial-advertise-peer-urls {}{}",
        quote(&request.data_dir),
        first.name,
        request.initial_cluster(1),
        request.token,
        first.peer_urls.join(","),
        bump.unwrap_or_default()
    );
    let title =
        format!("create the data directory {} for {}", request.data_dir.display(), first.name);
    let step = Step::new(StepId::Restore, title, "its content matches the snapshot", async move {
        let found = match is_created_by_this_recovery(request, &data_dir)? {
            true => "an earlier run has created and verified it".to_owned(),
            false => format!("revision {}", create.await?.revision),
        };
        record_new_cluster(workspace, &request.cluster_id()?.to_string()).await?;
        Ok(found)
    });
    step.equivalent([command])
}

async fn restore_into(workspace: &Workspace, data_dir: &DataDir) -> Result<RestoredMember> {
    let request = &workspace.request;
    let target = Target {
        data_dir: data_dir.root().to_owned(),
        wal_dir: Some(data_dir.wal()),
        name: request.first().name.clone(),
        initial_cluster: request.first_cluster(),
        token: request.token.clone(),
        peer_urls: request.first().peer_urls.clone(),
        bump_revision: request.bump_revision,
    };
    // A survivor's export has few free pages.
    let free_pages = match &workspace.inventory {
        Inventory::Backup(backup) => free_pages_of(&backup.manifest),
        Inventory::Survivor(_) => FreePages::Keep,
    };
    let status_hash = workspace.ensure_snapshot().await?.status_hash;
    let restoration = Restoration::begin(&target).await?;
    let path = &workspace.move_snapshot(&restoration.scratch_dir())?;
    Ok(restoration.finish(Verified { path, status_hash, free_pages }, &target).await?)
}

/// The cluster ID shows whether this recovery created the data, because its token is unique.
fn is_created_by_this_recovery(request: &RecoverRequest, data_dir: &DataDir) -> Result<bool> {
    if !data_dir.member().exists() || !data_dir.wal().exists() {
        return Ok(false);
    }
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let replay = Reader::open(&disk, &data_dir.wal()).and_then(|mut log| Replay::read(&mut log));
    Ok(replay.map_err(file_error)?.metadata.cluster_id() == request.cluster_id()?.0)
}

async fn rename_aside(request: &RecoverRequest) -> Result<String> {
    let (path, now) = (&request.data_dir, jiff::Timestamp::now().as_second());
    let data_dir = DataDir::new(path, None);
    if !is_created_by_this_recovery(request, &data_dir)? {
        let path = path.display();
        return Ok(format!("{path} has no data of this recovery and is left unchanged"));
    }
    let (from, to) = match is_volume_root(path) {
        true => (data_dir.member(), path.join(format!("{UNDONE_PREFIX}{now}"))),
        false => (path.clone(), path.with_added_extension(format!("undone-{now}"))),
    };
    std::fs::rename(&from, &to).map_err(RecoveryError::io("rename", &from))?;
    Ok(format!("renamed to {}; it contains any writes made since the recovery", to.display()))
}

/// k3s and RKE2 manage their etcd's membership and keep their own state in it, so their reset
/// procedure has to do the restore. It does not bump the revision, so this step does.
pub fn prepare_snapshot<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Step<'a> {
    let path = prepared_snapshot(in_place);
    let title = format!("write the snapshot {} for the cluster reset", path.display());
    let check = "it is intact, and has the bumped revision";
    let step = Step::new(StepId::PrepareSnapshot, title, check, async move {
        let spool = Spool::open(&state_dir())?;
        let data_dir = DataDir::new(&spool.path().join("data"), None);
        let (restored, database) = (restore_into(workspace, &data_dir).await?, data_dir.database());
        let appended = OsDisk.open(&database).and_then(|file| append_digest(&*file));
        appended.map_err(RecoveryError::io("write", &database))?;
        seal_file(&database, &path)?;
        Ok(format!(
            "revision {}, {} keys",
            restored.revision,
            workspace.content().await?.total_keys
        ))
    });
    let step = step.brief("wrote the snapshot for the cluster reset");
    step.leaves("the file is kept; a cluster reset that you have run is not undone")
}
