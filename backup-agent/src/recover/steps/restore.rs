//! Step `restore`: makes the first member's data directory, with new ids, for a cluster of one.

use std::ffi::OsString;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_etcd_files::datadir::DataDir;
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::wal::{Reader, Replay};

use super::Step;
use crate::catalogue::Catalogue;
use crate::error::{AgentError, Result};
use crate::format::import_facts::is_imported;
use crate::format::timeline_name::cluster_of;
use crate::recover::host::StagedRestore;
use crate::recover::plan::PlannedStep;
use crate::recover::request::RecoverRequest;
use crate::recover::workspace::Workspace;
use crate::restore::data_dir::{RestoredMember, Target, restore};
use crate::snapshot::{file_error, inspect_database};
use crate::store::SnapshotStore;
use crate::system::mount_point::{UNDONE_PREFIX, is_volume_root};

pub struct RestoreFirst;

#[async_trait]
impl Step for RestoreFirst {
    fn describe(&self, request: &RecoverRequest) -> PlannedStep {
        let first = request.first();
        let mut command = format!(
            "etcdutl snapshot restore WORK/snapshot.db --data-dir {} --name {} --initial-cluster {} \
             --initial-cluster-token {} --initial-advertise-peer-urls {}",
            request.data_dir.display(),
            first.name,
            request.initial_cluster(1),
            request.token,
            first.peer_urls.join(",")
        );
        if let Some(amount) = request.bump_revision {
            command.push_str(&format!(" --bump-revision {amount} --mark-compacted"));
        }
        PlannedStep {
            id: "restore".into(),
            title: format!(
                "create the data directory {} for {}",
                request.data_dir.display(),
                first.name
            ),
            check: "its content matches the snapshot".into(),
            equivalent: vec![command],
            undo: "the new directory is renamed aside".into(),
        }
    }

    async fn apply(&self, workspace: &Workspace) -> Result<()> {
        let request = &workspace.request;
        // An earlier run may have created it and crashed before journaling that.
        if is_ours(request).await? {
            return Ok(());
        }
        let content = workspace.content().await?;
        let staging =
            request.in_place.as_ref().map(|it| StagedRestore::begin(&it.id, it.member(0).1));
        let staging = staging.transpose()?;
        let data_dir = staging.as_ref().map_or_else(|| data_dir(request), |it| it.staged.clone());
        let restored = restore(&workspace.snapshot(), content, &target(request, &data_dir)).await?;
        staging.map(StagedRestore::publish).transpose()?;
        if let Some(store) = &workspace.store
            && !is_imported(workspace.inventory.cluster_id())
        {
            note_successor(store.as_ref(), workspace, &restored).await;
        }
        // Set only once, because a step is applied at most once per run.
        let _ = workspace.cache.restored.set(restored);
        Ok(())
    }

    async fn check(&self, workspace: &Workspace) -> Result<String> {
        if let Some(restored) = workspace.cache.restored.get() {
            return Ok(format!("revision {}, HashKV {}", restored.revision, restored.hash_kv));
        }
        let data_dir = DataDir::new(&workspace.request.data_dir, None);
        if !data_dir.database().exists() {
            // An earlier run created it, and Quorate converts the database at its first start.
            return Ok("a server is already using it".into());
        }
        let restored = inspect_database(&data_dir.database()).await?;
        Ok(format!("revision {}, HashKV {}", restored.revision, restored.hash_kv))
    }

    async fn undo(&self, workspace: &Workspace) -> Result<String> {
        if let Some(store) = &workspace.store {
            let old = workspace.inventory.cluster_id();
            let new = format!("{:x}", workspace.request.cluster_id()?);
            note_undone(store.as_ref(), old, &new).await;
        }
        if workspace.request.in_place.is_some() {
            return Ok("the next undo step moves the new data aside".into());
        }
        let path = &workspace.request.data_dir;
        if !path.exists() {
            return Ok(format!("{} no longer exists", path.display()));
        }
        if !is_ours(&workspace.request).await? {
            return Ok(format!(
                "{} was not created by this recovery and is left unchanged",
                path.display()
            ));
        }
        let now = jiff::Timestamp::now().as_second();
        let (moved, moved_to): (_, OsString) = if is_volume_root(path) {
            (DataDir::new(path, None).member(), path.join(format!("{UNDONE_PREFIX}{now}")).into())
        } else {
            let mut moved_to = path.as_os_str().to_owned();
            moved_to.push(format!(".undone-{now}"));
            (path.clone(), moved_to)
        };
        std::fs::rename(&moved, &moved_to).map_err(AgentError::io("rename", &moved))?;
        Ok(format!(
            "renamed to {}; it contains any writes made since the recovery",
            moved_to.to_string_lossy()
        ))
    }
}

/// Records the new cluster as the old one's successor, so that the new cluster's agent also prunes the old backups.
async fn note_successor(store: &dyn SnapshotStore, workspace: &Workspace, new: &RestoredMember) {
    let noted = async {
        let catalogue = Catalogue::read(store).await?;
        let cluster_id = workspace.inventory.cluster_id();
        let matched = workspace.source_timeline(&catalogue).await?;
        let old =
            matched.as_deref().or(catalogue.current_timeline(cluster_id)).unwrap_or(cluster_id);
        let mut notes = catalogue.fresh_notes(store, old).await;
        notes.add_successor(new.cluster_id.clone());
        notes.write(store, old).await
    };
    if let Err(error) = noted.await {
        tracing::warn!(%error, "cannot record the new cluster in the store");
    }
}

/// Records the rollback: the old cluster is current again, although the new one has newer backups.
async fn note_undone(store: &dyn SnapshotStore, old: &str, new: &str) {
    let noted = async {
        let catalogue = Catalogue::read(store).await?;
        for timeline in catalogue.timelines_of(cluster_of(old)) {
            let mut notes = catalogue.notes(timeline).clone();
            if notes.successors.extract_if(.., |successor| successor == new).count() > 0 {
                notes.write(store, timeline).await?;
            }
        }
        let new = catalogue.current_timeline(new).unwrap_or(new);
        let mut notes = catalogue.fresh_notes(store, new).await;
        notes.undone = Some(jiff::Timestamp::now());
        notes.write(store, new).await
    };
    if let Err(error) = noted.await {
        tracing::warn!(%error, "cannot record the rollback in the store");
    }
}

pub(super) fn target(request: &RecoverRequest, data_dir: &DataDir) -> Target {
    Target {
        data_dir: data_dir.root().to_owned(),
        wal_dir: Some(data_dir.wal()),
        name: request.first().name.clone(),
        initial_cluster: request.first_cluster(),
        token: request.token.clone(),
        peer_urls: request.first().peer_urls.clone(),
        bump_revision: request.bump_revision,
    }
}

fn data_dir(request: &RecoverRequest) -> DataDir {
    match &request.in_place {
        Some(in_place) => in_place.member(0).1.data_dir(),
        None => DataDir::new(&request.data_dir, None),
    }
}

/// True if this recovery created the data directory. The cluster ID shows this, because each recovery has a unique token.
async fn is_ours(request: &RecoverRequest) -> Result<bool> {
    let data_dir = data_dir(request);
    if !data_dir.member().exists() || !data_dir.wal().exists() {
        return Ok(false);
    }
    let cluster_id = request.cluster_id()?;
    let read = tokio::task::spawn_blocking(move || {
        let disk: Arc<dyn Disk> = Arc::new(OsDisk);
        Replay::read(&mut Reader::open(&disk, &data_dir.wal())?)
    });
    let replay = read.await.map_err(|_| AgentError::Cancelled)?.map_err(file_error)?;
    Ok(replay.metadata.cluster_id() == cluster_id)
}
