//! Founds (bootstraps) a cluster by restoring its first member, from a backup or from an empty snapshot.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_advice::{Call, Hint, Place, Step};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::succession::live_clusters;
use quorate_backup::error::BackupError;
use quorate_backup::format::encryption::Keys;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::resolve::{self, Materialized, Purpose, Request, materialize_best};
use quorate_backup::restore::data_dir::{Restoration, Target, default_bump};
use quorate_backup::snapshot::{file_error, inspect};
use quorate_backup::store::SnapshotStore;
use quorate_etcd_files::bbolt;
use quorate_etcd_files::datadir::{FreePages, Verified};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::rows::bucket;
use quorate_etcd_files::snapfile::append_digest;
use quorate_files::durable::create_private_file;
use quorate_recovery::chart::Pod;
use quorate_recovery::error::{RecoveryError, Result};

pub enum InitialData {
    Empty,
    Backup {
        store: Arc<dyn SnapshotStore>,
        keys: Keys,
        cluster_id: Option<String>,
        target: resolve::Target,
    },
}

/// Returns a sentence that describes the new cluster.
pub async fn found(pod: &Pod, data: InitialData, place: &Place) -> Result<String> {
    let mut new = Target {
        data_dir: pod.data_dir().root().to_owned(),
        wal_dir: None,
        name: pod.name(),
        initial_cluster: [(pod.name(), vec![pod.peer_url()])].into(),
        // IDs derive from the token and the peer URLs, and a StatefulSet repeats the URLs.
        token: format!("{:032x}", rand::random::<u128>()),
        peer_urls: vec![pod.peer_url()],
        bump_revision: None,
    };
    let restoration = Restoration::begin(&new).await?;
    let directory = &restoration.scratch_dir();
    let mut restored_from = None;
    let (empty, state);
    let (verified, source) = match &data {
        InitialData::Empty => {
            empty = write_empty_snapshot(directory)?;
            let status_hash = inspect(&empty).await?.status_hash;
            (Verified { path: &empty, status_hash, free_pages: FreePages::Keep }, String::new())
        }
        InitialData::Backup { store, keys, cluster_id, target } => {
            let (store, scope) = (store.as_ref(), cluster_id.as_deref());
            let request = Request { store, keys, scope, target, directory, may_mark: true };
            let catalogue = Catalogue::read(store).await?;
            resolve::resolve(&catalogue, scope, target)
                .map_err(|refusal| for_chart(refusal.into(), &catalogue, pod))?;
            state = Box::pin(restore(&request, &catalogue)).await?;
            new.bump_revision = Some(default_bump(Some(&catalogue), 0, state.content.revision));
            if let Some(quota) = state.quota_to_set() {
                tracing::warn!("the server needs a quota of {quota} bytes or more for this data");
            }
            restored_from = Some((store, catalogue, state.base.cluster_id.clone()));
            state.render_warnings(place).iter().for_each(|warning| tracing::warn!("{warning}"));
            let source = format!(" from backup {}, as of {:.0}", state.base.id, state.as_of);
            (state.verified(), source)
        }
    };
    let member = restoration.finish(verified, &new).await?;
    if let Some((store, catalogue, timeline)) = restored_from
        && let Err(error) =
            catalogue.record_successor(store, &timeline, member.cluster_id.to_string()).await
    {
        tracing::info!(%error, "cannot record the restore in the store, so retention will keep the old cluster's backups");
    }
    Ok(format!("founded cluster {}{source}", member.cluster_id))
}

/// Nobody is there to accept a state that was not asked for, so the chart's user has to name a backup.
async fn restore(request: &Request<'_>, catalogue: &Catalogue) -> Result<Materialized> {
    let (state, objection) = materialize_best(request, catalogue, Purpose::DataDir).await?;
    let Some(objection) = objection else { return Ok(state) };
    let newest = format!("{}, with {} keys", state.base.id, state.base.snapshot.total_keys);
    let hint = match objection {
        // A key loss. The message names the backup before it, and the newest one may be empty.
        BackupError::Refused { .. } => format!(
            "To start from before the loss, set restore.backup to that backup's ID with \
             `helm upgrade`, and delete the release's pods. The newest backup is {newest}."
        ),
        _ => format!(
            "Set restore.backup to the ID of the backup to start from, with `helm upgrade`, and \
             delete the release's pods. The newest usable one is {newest}."
        ),
    };
    Err(RecoveryError::refused(objection.to_string(), hint))
}

/// Fails unless `store` shows that no cluster has had this pod's address. If one has, the release has lost its
/// namespace, and a sync is about to put an empty cluster in its place.
pub async fn require_no_predecessor(
    peer_url: &str,
    store: Result<Option<Arc<dyn SnapshotStore>>, BackupError>,
) -> Result<()> {
    let unknown = |cause: String| {
        RecoveryError::refused(
            format!("cannot tell whether backup.store has backups of this release: {cause}"),
            "The first pod keeps trying. Repair the store, or correct backup.store, backup.env or \
             backup.existingSecret and delete the release's pods. To start empty, unset backup.store.",
        )
    };
    let unreadable = |error: BackupError| unknown(error.to_string());
    let Some(store) = store.map_err(unreadable)? else { return Ok(()) };
    let catalogue = Catalogue::read(store.as_ref()).await.map_err(unreadable)?;
    // A damaged backup shows the predecessor as well as an intact one.
    let mut backups = live_clusters(&catalogue).into_iter().flat_map(|id| catalogue.manifests(id));
    if let Some(own) = backups.find(|backup| peer_urls(backup).any(|url| url == peer_url)) {
        let predecessor = cluster_of(&own.cluster_id);
        return Err(RecoveryError::refused(
            format!("the volumes are empty, but this release has backups of cluster {predecessor}"),
            "To restore them, set restore.store to the value of backup.store. To start empty, \
             choose another backup.store. Then delete the release's pods.",
        ));
    }
    let is_of_unknown_cluster = |object: &str| {
        object.split('/').next().is_some_and(|name| catalogue.manifests(name).next().is_none())
    };
    let mut damaged = catalogue.damaged.iter();
    if let Some((object, reason)) = damaged.find(|(object, _)| is_of_unknown_cluster(object)) {
        return Err(unknown(format!("{object}: {reason}")));
    }
    catalogue.require_all_stores(store.as_ref()).await.map_err(unreadable)
}

fn peer_urls(backup: &Manifest) -> impl Iterator<Item = &String> {
    backup.members.iter().flat_map(|member| &member.peer_urls)
}

/// The resolver's advice names flags, and the chart's user has values instead.
fn for_chart(error: RecoveryError, catalogue: &Catalogue, pod: &Pod) -> RecoveryError {
    let RecoveryError::Refused { what, .. } = error else { return error };
    let describe = |timeline: &&str| {
        let url = catalogue.newest_of(timeline).and_then(|backup| peer_urls(backup).min());
        let place = url.map(|url| format!(" (at {url})")).unwrap_or_default();
        format!("{}{place}", cluster_of(timeline))
    };
    let choice = match &live_clusters(catalogue)[..] {
        several @ [_, _, ..] => {
            let ids = Vec::from_iter(several.iter().map(describe));
            format!("restore.clusterId to one of {}", ids.join(", "))
        }
        _ => "restore.backup to a backup's ID".to_owned(),
    };
    let list = Step::InInitContainer {
        namespace: pod.release.namespace.clone(),
        pod: pod.name(),
        call: Call::new(["backup", "list"]),
    };
    let hint =
        Hint::from(format!("Set {choice} with `helm upgrade`, and delete the release's pods. "))
            .code(list)
            .then(" shows the backups.");
    RecoveryError::refused(what, hint)
}

fn write_empty_snapshot(directory: &Path) -> Result<PathBuf> {
    let path = directory.join("empty.db");
    bbolt::write_file(create_private_file(&path)?, &path, |image| {
        let written = bucket::ALL.iter().try_for_each(|name| image.begin_bucket(name));
        written.map_err(quorate_etcd_files::Error::io("write", &path))
    })
    .map_err(file_error)?;
    let appended = OsDisk.open(&path).and_then(|file| append_digest(&*file));
    appended.map_err(RecoveryError::io("write", &path))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use quorate_backup::store::DirectoryStore;

    use super::*;

    async fn check(root: &Path) -> Result<()> {
        let store = Arc::new(DirectoryStore::new(root));
        require_no_predecessor("https://db-0:2380", Ok(Some(store))).await
    }

    #[tokio::test]
    async fn only_a_store_that_was_read_counts_as_empty() {
        let store = tempfile::tempdir().unwrap();
        check(store.path()).await.unwrap();
        let manifest = store.path().join("c1/20261121T085857Z-7-0123abcd.manifest.json");
        std::fs::create_dir(store.path().join("c1")).unwrap();
        std::fs::write(&manifest, "garbled").unwrap();
        for unreadable in [store.path(), &manifest] {
            let error = check(unreadable).await.unwrap_err().to_string();
            assert!(error.starts_with("cannot tell whether"), "{error}");
        }
    }
}
