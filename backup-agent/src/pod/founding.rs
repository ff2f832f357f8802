//! Founds (bootstraps) a cluster by restoring its first member, from a backup or from an empty snapshot.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_advice::{Call, Hint, Place, Step};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::succession::live_clusters;
use quorate_backup::error::BackupError;
use quorate_backup::format::encryption::Keys;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::resolve::{self, Purpose, Request, materialize};
use quorate_backup::restore::data_dir::{BUMP, Restoration, Target};
use quorate_backup::snapshot::{file_error, inspect};
use quorate_backup::store::SnapshotStore;
use quorate_backup::system::durable::create_private_file;
use quorate_etcd_files::bbolt;
use quorate_etcd_files::datadir::{FreePages, Verified};
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::rows::bucket;
use quorate_etcd_files::snapfile::append_digest;
use quorate_recovery::chart::Pod;
use quorate_recovery::error::{RecoveryError, Result};

/// How long an unreachable store may delay the founding of an empty cluster.
const STORE_TIMEOUT: Duration = Duration::from_secs(15);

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
    let target = Target {
        data_dir: pod.data_dir().root().to_owned(),
        wal_dir: None,
        name: pod.name(),
        initial_cluster: [(pod.name(), vec![pod.peer_url()])].into(),
        // IDs derive from the token and the peer URLs, and a StatefulSet repeats the URLs.
        token: format!("{:032x}", rand::random::<u128>()),
        peer_urls: vec![pod.peer_url()],
        bump_revision: matches!(data, InitialData::Backup { .. }).then_some(BUMP),
    };
    let restoration = Restoration::begin(&target).await?;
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
            let request = Request { store, keys, scope, target, directory };
            let catalogue = Catalogue::read(store).await?;
            resolve::resolve(&catalogue, scope, target)
                .map_err(|refusal| for_chart(refusal.into(), &catalogue, pod))?;
            state = Box::pin(materialize(&request, &catalogue, Purpose::DataDir)).await?;
            if let Some(quota) = state.quota_to_set() {
                tracing::warn!("the server needs a quota of {quota} bytes or more for this data");
            }
            restored_from = Some((store, catalogue, state.base.cluster_id.clone()));
            state.render_warnings(place).iter().for_each(|warning| tracing::warn!("{warning}"));
            let source = format!(" from backup {}, as of {:.0}", state.base.id, state.as_of);
            (state.verified(), source)
        }
    };
    let member = restoration.finish(verified, &target.token).await?;
    if let Some((store, catalogue, timeline)) = restored_from
        && let Err(error) =
            catalogue.record_successor(store, &timeline, member.cluster_id.to_string()).await
    {
        tracing::info!(%error, "cannot record the restore in the store, so retention will keep the old cluster's backups");
    }
    Ok(format!("founded cluster {}{source}", member.cluster_id))
}

/// The cluster that had this pod's address according to the backups, if any. Then the release has lost its
/// namespace, and a sync is about to put an empty cluster in its place.
pub async fn find_predecessor(
    pod: &Pod,
    store: impl Future<Output = Result<Option<Arc<dyn SnapshotStore>>, BackupError>>,
) -> Option<String> {
    let read = async {
        let Some(store) = store.await? else { return Ok(None) };
        Catalogue::read(store.as_ref()).await.map(Some)
    };
    let read = tokio::time::timeout(STORE_TIMEOUT, read).await;
    let read = read.map_err(|_| "it does not respond".to_owned());
    let catalogue = read
        .and_then(|read| read.map_err(|error| error.to_string()))
        .inspect_err(|cause| tracing::warn!("cannot check backup.store for older data: {cause}"))
        .ok()??;
    let mut newest = live_clusters(&catalogue).into_iter().filter_map(|id| catalogue.newest_of(id));
    let own = newest.find(|backup| peer_urls(backup).any(|url| *url == pod.peer_url()))?;
    Some(cluster_of(&own.cluster_id).to_owned())
}

pub fn would_replace(predecessor: &str) -> RecoveryError {
    RecoveryError::refused(
        format!("the volumes are empty, but this release has backups of cluster {predecessor}"),
        "To restore them, set restore.store to the value of backup.store. To start empty, choose \
         another backup.store. Then delete the release's pods.",
    )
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
        call: Call::agent(["list"]),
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
