//! Runs the steps of one backup. If a snapshot fails, the next member is tried. A partial backup never gets a manifest.
//!
//! The survey is the members' status before the backup. A placement assigns the backup to a timeline: one unbroken
//! history of the cluster. The spool is a private temporary directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::FutureExt;
use futures::future::OptionFuture;
use jiff::Timestamp;
use quorate_client::{Client, MaintenanceClient, MemberError};

use super::connect::connect_source;
use super::cross_check::{CrossCheck, ask, report_proof, voters};
use super::page_cache::{cold_members, warm};
use super::proxy::await_members;
use super::quorum::{Quorum, confirmed_revision};
use super::seal::{Provenance, seal};
use super::select::rank;
use super::stream::{Streamed, stream};
use super::survey::{MemberState, StatusSurvey};
use super::upload::{Packed, ReadBack, pack_snapshot, packed_path, upload, write_manifest};
use crate::backup::import::ExternalSnapshot;
use crate::backup::{included, local_member, v2_keys};
use crate::catalogue::Catalogue;
use crate::catalogue::succession::live_clusters;
use crate::cluster_policy::admit;
use crate::error::{BackupError, Result};
use crate::format::manifest::Manifest;
use crate::format::packing::{Compression, Packing};
use crate::format::pin::Pin;
use crate::format::timeline_name::{cluster_of, selector};
use crate::restore::rehearsal::reject_in_shared_store;
use crate::snapshot::{SnapshotContent, SnapshotHistory, blocking, inspect_with_state, outline};
use crate::store::{Replica, SnapshotStore};
use crate::system::file_hash::hash_file;
use crate::system::space::{Job, Sizes};
use crate::system::spool::Spool;
use crate::timeline::{Capture, Evidence, Placement, WatchLink, mark_superseded, place};

#[derive(Clone, Debug)]
pub struct BackupOptions {
    pub spool_dir: PathBuf,
    /// How much to read back after the upload.
    pub read_back: ReadBack,
    pub packing: Packing,
    /// Files and directories to store with the snapshot.
    pub include: Vec<PathBuf>,
    /// Exempts the backup from retention.
    pub pins: bool,
    /// Accepts that this backup and later ones lack the cluster's v2 keys.
    pub ignores_v2_keys: bool,
    /// Suppresses the warning about a new timeline, which every recovery starts.
    pub expects_new_timeline: bool,
}

/// Takes one backup and returns its manifest, which is in the store by then.
///
/// If the majority disagrees with the snapshot, the next member is tried. A backup that stays disputed is stored for investigation
/// and returned, but is not valid; see [`Manifest::is_valid_backup`].
pub async fn take(
    client: &Client,
    store: &dyn SnapshotStore,
    options: &BackupOptions,
) -> Result<Manifest> {
    take_with_watch(client, store, options, &WatchLink::default()).await
}

/// Like [`take`], but fails and stores nothing unless a quorum confirms that the member is up to date.
pub async fn take_with_quorum(
    client: &Client,
    store: &dyn SnapshotStore,
    options: &BackupOptions,
) -> Result<Manifest> {
    run(client, store, options, &WatchLink::default(), Quorum::Required).await
}

/// Like [`take`], but can use the recorder's unbroken watch as proof that the backup continues the timeline.
pub async fn take_with_watch(
    client: &Client,
    store: &dyn SnapshotStore,
    options: &BackupOptions,
    watch_link: &WatchLink,
) -> Result<Manifest> {
    run(client, store, options, watch_link, Quorum::Optional).await
}

async fn run(
    client: &Client,
    store: &dyn SnapshotStore,
    options: &BackupOptions,
    watch_link: &WatchLink,
    quorum: Quorum,
) -> Result<Manifest> {
    let started_at = Timestamp::now();
    let spool = Spool::open(&options.spool_dir)?;
    let included = included::pack(&options.include, &options.packing.keys, spool.path()).await?;
    let members = async {
        let survey = StatusSurvey::make(client).await?;
        let (installation, cold) =
            tokio::join!(local_member::describe(&survey), cold_members(client, &survey));
        Ok::<_, BackupError>((survey, installation, cold))
    };
    // Read the catalogue before taking the snapshot. Otherwise another agent could store a newer backup in between, and
    // the cluster would appear to have gone back to an earlier revision.
    let catalogue = Catalogue::read(store).map(Ok);
    let ((survey, installation, mut cold), catalogue) =
        tokio::try_join!(Box::pin(members), catalogue)?;
    let catalogue = catalogue?;
    Box::pin(check_store(store, &catalogue, &survey, options)).await?;
    let v2_keys =
        v2_keys::describe(client.config(), &survey, &catalogue, options.ignores_v2_keys).await;
    let context = Context {
        client,
        survey: &survey,
        store,
        catalogue: &catalogue,
        options,
        watch_link,
        quorum,
    };
    let selection = rank(&survey.states, &cold);
    for (endpoint, reason) in &selection.excluded {
        tracing::info!(%endpoint, reason, "member not used");
    }
    let mut last_error = BackupError::Cluster {
        what: format!("no member is eligible as a snapshot source: {:?}", selection.excluded),
    };
    let (mut last_disputed, mut suspects) = (None, reported_corrupt(&catalogue, &survey));
    for (number, state) in selection.ranked.iter().enumerate() {
        let file = spool.path().join(format!("snapshot-{number}.db"));
        match context.take_from(state, &suspects, &mut cold, &file, started_at).await {
            Ok((manifest, placement, object)) if manifest.is_valid_backup() => {
                let manifest = Manifest { included, installation, v2_keys, ..manifest };
                let uploading =
                    upload_to_stores(manifest, placement, store, &object, options, spool.path());
                return tokio::join!(uploading, remove_unless_needed(file, &object)).0;
            }
            Ok(taken) => {
                suspects.push(state.member_id);
                last_disputed = Some(taken);
            }
            // Trying another member cannot fix a local disk error.
            Err(error @ (BackupError::Io { .. } | BackupError::Refused { .. })) => {
                return Err(error);
            }
            Err(error) => {
                if number + 1 < selection.ranked.len() {
                    tracing::warn!(endpoint = %state.endpoint, %error, "snapshot failed, trying the next member");
                }
                last_error = error;
                // The next attempt needs the space. Dropping the spool removes what is left.
                let _ = [packed_path(&file), file].map(std::fs::remove_file);
            }
        }
    }
    let Some((manifest, placement, object)) = last_disputed else { return Err(last_error) };
    upload_to_stores(manifest, placement, store, &object, options, spool.path()).await
}

/// Removing a large file takes a while, which the upload can hide. If it fails, dropping the spool tries again.
async fn remove_unless_needed(file: PathBuf, object: &Packed) {
    if file != object.file {
        let _ = tokio::fs::remove_file(file).await;
    }
}

async fn check_store(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    survey: &StatusSurvey,
    options: &BackupOptions,
) -> Result<()> {
    let Some(state) = survey.states.first() else { return Ok(()) };
    let cluster_id = state.cluster_id.to_string();
    reject_in_shared_store(catalogue, &cluster_id, &survey.members)?;
    admit(store, catalogue, &cluster_id, &options.packing.keys).await
}

/// The members that contradicted the majority in the cluster's last backup.
fn reported_corrupt(catalogue: &Catalogue, survey: &StatusSurvey) -> Vec<u64> {
    let cluster_id = survey.states.first().map(|state| state.cluster_id.to_string());
    let last = cluster_id.and_then(|id| catalogue.newest_of(catalogue.current_timeline(&id)?));
    let answers = last.into_iter().flat_map(Manifest::contradicting);
    answers.filter_map(|answer| u64::from_str_radix(&answer.member_id, 16).ok()).collect()
}

/// Fails a backup that takes longer than `--deadline`.
pub async fn within_deadline<T>(
    deadline: Duration,
    backup: impl Future<Output = Result<T>>,
) -> Result<T> {
    let what = format!("the backup was not finished within {deadline:?}");
    tokio::time::timeout(deadline, backup).await.unwrap_or(Err(BackupError::Cluster { what }))
}

/// The error for a disputed backup.
pub fn disputed(manifest: &Manifest) -> BackupError {
    BackupError::Integrity {
        what: format!("backup {} is disputed: it is not known which member is right", manifest.id),
        hint: "One member's data is corrupt: compare `endpoint hashkv --cluster`.".into(),
    }
}

struct Context<'a> {
    client: &'a Client,
    survey: &'a StatusSurvey,
    store: &'a dyn SnapshotStore,
    catalogue: &'a Catalogue,
    options: &'a BackupOptions,
    watch_link: &'a WatchLink,
    quorum: Quorum,
}

impl Context<'_> {
    fn require_space(&self, state: &MemberState, spool: &Path) -> Result<()> {
        let Packing { compression, keys } = &self.options.packing;
        let database = state.size_bytes;
        let previous = self.catalogue.current_timeline(&state.cluster_id.to_string());
        let previous = previous.and_then(|timeline| self.catalogue.newest_of(timeline));
        let previous = previous.map(|backup| &backup.snapshot).filter(|snapshot| {
            snapshot.stored.as_ref().is_some_and(|stored| stored.compression == *compression)
        });
        let packed = match compression {
            Compression::None if keys.encrypts() => database,
            Compression::None => 0,
            // A guess must not refuse a backup that fits. If it is too low, the backup stops at the reserve.
            Compression::Zstd => previous.map_or(database / 20, |previous| {
                let ratio = previous.object_bytes() as f64 / previous.size_bytes.max(1) as f64;
                (database as f64 * ratio) as u64
            }),
        };
        let replicas = self.store.replicas().iter().map(|replica| replica.store.as_ref());
        let directories = replicas.chain([self.store]).filter_map(|store| store.directory());
        // One store on a full disk must not keep the backup from the others.
        let is_needed = self.store.n_needed() >= self.store.replicas().len();
        let stores = &Vec::from_iter(directories.filter(|_| is_needed));
        Job::Backup { stores }.require_space(Sizes { database, packed, ..Sizes::default() }, spool)
    }

    /// Streams from one member, verifies and packs the file, has a majority confirm it, and finds its timeline.
    async fn take_from(
        &self,
        state: &MemberState,
        suspects: &[u64],
        cold: &mut Vec<u64>,
        file: &Path,
        started_at: Timestamp,
    ) -> Result<(Manifest, Placement, Packed)> {
        let Self { client, survey, store, catalogue, options, watch_link, quorum } = *self;
        self.require_space(state, file.parent().unwrap_or(file))?;
        let voters = voters(survey, Some(state.member_id), suspects);
        warm(client, survey, &voters, cold).await;
        let attempt_started = tokio::time::Instant::now();
        let (kv, source) = connect_source(client, survey, state).await.map_err(|error| {
            let what = format!("snapshot of {}: {error}", state.endpoint);
            match error {
                MemberError::Unconfirmed(error) => BackupError::request(what, &error),
                _ => BackupError::Cluster { what },
            }
        })?;
        let confirmed = confirmed_revision(&kv, survey, state, quorum).await?;
        let revision_min = confirmed.unwrap_or_default().max(state.revision);
        let streamed = stream_from(&source, state, revision_min, file, &options.packing).await?;
        let first = voters.first().zip(outline(file).ok()).map(|(voter, outline)| {
            ask(client, survey, voter, (outline.revision, outline.compact_revision))
        });
        let (inspected, first) = tokio::join!(inspect_with_state(file), OptionFuture::from(first));
        let (content, live_keys) = inspected?;
        reject_stale(state, content.revision, revision_min)?;
        let provenance = Provenance::of_stream(survey, state, file, &content)?;
        let mut manifest = seal(provenance, &content, (streamed.size, streamed.sha256), started_at);
        manifest.quota_bytes = state.quota_bytes;
        let check = CrossCheck { client, survey, file, content: &content };
        let (stored, proof) = tokio::join!(streamed.packer.finish(), check.run(&voters, first));
        let (stored, checksum) = stored?;
        let object = if stored.is_some() { packed_path(file) } else { file.to_owned() };
        (manifest.snapshot.stored, manifest.proof) = (stored, proof);
        report_proof(&manifest);

        // Gather the evidence on whether this snapshot continues the previous timeline.
        let previous = Capture::previous_timeline(
            catalogue,
            &manifest,
            &SnapshotHistory::open(file, &content)?,
        )?;
        let mut evidence = match previous {
            Some(timeline) => {
                Evidence::read(store, catalogue, timeline, &options.packing.keys).await
            }
            None => Evidence::default(),
        };
        let (captured_at, has_quorum) = (streamed.captured_at, confirmed.is_some());
        if let Some(timeline) = previous.filter(|_| has_quorum)
            && let Some(tail) = watch_link.watched_since(timeline, attempt_started).await
        {
            evidence.add_unbroken_watch(tail);
        }
        let (catalogue, file) = (catalogue.clone(), file.to_owned());
        let previous = previous.map(str::to_owned);
        // Placement may read the whole snapshot.
        blocking(move || {
            let history = &SnapshotHistory::open(&file, &content)?.with_state(live_keys);
            let capture = Capture { manifest: &manifest, history, captured_at, has_quorum };
            let placement = place(&catalogue, previous.as_deref().zip(Some(&evidence)), &capture)?;
            Ok((manifest, placement, Packed { file: object, checksum }))
        })
        .await
    }
}

/// Stores an inspected snapshot file that was rescued from a data directory, in the timeline that `provenance` names.
pub async fn store_snapshot(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    (file, content): (&Path, &SnapshotContent),
    provenance: Provenance,
    options: &BackupOptions,
) -> Result<Manifest> {
    admit(store, catalogue, cluster_of(&provenance.cluster_id), &options.packing.keys).await?;
    // Date the backup by its file, not by the current time. If it looked newer than the recovered cluster's backups,
    // both the old and the recovered cluster would count as live.
    let written = file.metadata().and_then(|metadata| metadata.modified());
    let written = written.map_err(BackupError::io("stat", file))?;
    let captured_at = Timestamp::try_from(written).unwrap_or_else(|_| Timestamp::now());
    let manifest = seal(provenance, content, hash_file(file).await?, captured_at);
    let placement = place_file(catalogue, &manifest, file, content)?;
    let spool = Spool::open(&options.spool_dir)?;
    pack_and_upload(manifest, placement, store, file, options, spool.path()).await
}

/// Stores a snapshot file that another tool wrote.
pub async fn store_import(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    snapshot: ExternalSnapshot,
    options: &BackupOptions,
    spool: &Path,
) -> Result<Manifest> {
    // The file does not say whose data it has.
    for timeline in live_clusters(catalogue) {
        admit(store, catalogue, cluster_of(timeline), &options.packing.keys).await?;
    }
    let ExternalSnapshot { file, content, manifest } = snapshot;
    let placement = place_file(catalogue, &manifest, &file, &content)?;
    pack_and_upload(manifest, placement, store, &file, options, spool).await
}

/// Places a snapshot that no member has streamed, and so no quorum has confirmed, in its manifest's timeline.
fn place_file(
    catalogue: &Catalogue,
    manifest: &Manifest,
    file: &Path,
    content: &SnapshotContent,
) -> Result<Placement> {
    let history = &SnapshotHistory::open(file, content)?;
    let capture =
        Capture { manifest, history, captured_at: manifest.started_at, has_quorum: false };
    capture.within(catalogue, &manifest.cluster_id)
}

async fn pack_and_upload(
    mut manifest: Manifest,
    placement: Placement,
    store: &dyn SnapshotStore,
    file: &Path,
    options: &BackupOptions,
    spool: &Path,
) -> Result<Manifest> {
    let packed = spool.join("packed");
    manifest.snapshot.stored = pack_snapshot(file, &packed, &options.packing).await?;
    let object = if options.packing.is_plain() { file } else { &packed };
    let object = &Packed::of(object, &manifest.snapshot);
    upload_to_stores(manifest, placement, store, object, options, spool).await
}

/// Uploads a packed backup to every store. Fails if fewer than `--stores-needed` stores accept it.
async fn upload_to_stores(
    mut manifest: Manifest,
    placement: Placement,
    store: &dyn SnapshotStore,
    object: &Packed,
    options: &BackupOptions,
    spool: &Path,
) -> Result<Manifest> {
    let to_pin = placement.apply_to(&mut manifest);
    manifest.snapshot.object.push_str(&options.packing.suffix());
    let replicas = store.replicas().iter().map(|Replica { store, .. }| store.as_ref());
    let replicas: Vec<_> = replicas.chain(store.replicas().is_empty().then_some(store)).collect();
    let (mut n_stored, mut last_error) = (0, None);
    for replica in &replicas {
        match upload_to_store(*replica, &mut manifest, &to_pin, object, options, spool).await {
            Ok(()) => n_stored += 1,
            Err(error) => {
                if replicas.len() > 1 {
                    tracing::error!(store = %replica.describe(), %error, "cannot upload the backup to this store");
                }
                last_error = Some(error);
            }
        }
    }
    if let Some(error) = last_error.filter(|_| n_stored < store.n_needed()) {
        return Err(error);
    }
    if let Some(origin) = manifest.history_break().filter(|_| !options.expects_new_timeline) {
        tracing::warn!(timeline = selector(&manifest.cluster_id), %origin, "started a new timeline");
    }
    if let Some(last_good) = to_pin.first() {
        tracing::error!(
            keys = manifest.snapshot.total_keys,
            keys_before = last_good.snapshot.total_keys,
            pinned = %last_good.id,
            "the cluster lost most of its keys; the last backups before the loss are pinned"
        );
    }
    tracing::info!(
        id = %manifest.id,
        cluster = %manifest.cluster_id,
        revision = manifest.snapshot.revision,
        bytes = manifest.snapshot.size_bytes,
        stored_bytes = manifest.snapshot.object_bytes(),
        proof = ?manifest.proof.verdict,
        "backup stored"
    );
    Ok(manifest)
}

/// Pins the backups in `to_pin`, and uploads the new backup to one store. The manifest comes last: once it exists,
/// retention may delete older backups.
async fn upload_to_store(
    store: &dyn SnapshotStore,
    manifest: &mut Manifest,
    to_pin: &[Manifest],
    object: &Packed,
    options: &BackupOptions,
    spool: &Path,
) -> Result<()> {
    for backup in to_pin {
        Pin::KeyLoss.set(store, backup).await?;
    }
    upload(store, &manifest.snapshot, object, options.read_back).await?;
    included::upload(store, manifest, spool).await?;
    if options.pins {
        Pin::Manual.set(store, manifest).await?;
    }
    manifest.finished_at = Timestamp::now();
    write_manifest(store, manifest).await?;
    mark_superseded(store, manifest).await;
    Ok(())
}

async fn stream_from(
    source: &MaintenanceClient,
    state: &MemberState,
    revision_min: i64,
    file: &Path,
    packing: &Packing,
) -> Result<Streamed> {
    tracing::info!(endpoint = %state.endpoint, is_leader = state.is_leader, "streaming snapshot");
    if state.is_proxy() {
        await_members(source, revision_min).await;
    }
    stream(source, &state.endpoint, file, state.size_bytes, packing).await
}

fn reject_stale(state: &MemberState, revision: i64, revision_min: i64) -> Result<()> {
    if revision >= revision_min {
        return Ok(());
    }
    Err(BackupError::damaged(format!(
        "snapshot of {} ends at revision {revision}, the member had {revision_min} before",
        state.endpoint
    )))
}
