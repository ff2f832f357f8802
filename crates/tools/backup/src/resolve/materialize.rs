//! Carries out restore plans: downloads the base, applies the deltas, and plans again without any object that turns out to be unusable.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use jiff::Timestamp;
use quorate_advice::progress::Progress;
use quorate_advice::{Hint, Place};
use quorate_etcd_files::datadir::{FreePages, Verified};
use quorate_files::durable::create_private_dir;
use quorate_proto::mvccpb::Event;
use tokio::task::JoinHandle;

use super::approximations::{UnknownLeases, auth_warning};
use super::key_loss;
use super::refusal::Refusal;
use super::replay::{Replay, ReplayError};
use super::resolver::{Plan, Stop, Target, resolve};
use super::rows::Rows;
use super::shortfall::{known_revision, may_be_outdated};
use crate::backup::import::ExternalSnapshot;
use crate::catalogue::quarantine::{quarantine_delta, quarantine_if_damaged};
use crate::catalogue::{Catalogue, read_deltas};
use crate::error::{BackupError, Result};
use crate::format::delta::{Delta, DeltaName};
use crate::format::encryption::Keys;
use crate::format::manifest::Manifest;
use crate::policy::quota::{free_pages_of, quota_to_set};
use crate::snapshot::{
    History, SnapshotContent, SnapshotHistory, Use, blocking, fetch_hashed, fetch_verified,
    file_error, inspect_and_seal, inspect_database,
};
use crate::store::SnapshotStore;
use crate::system::space::Job;

pub struct Request<'a> {
    pub store: &'a dyn SnapshotStore,
    pub keys: &'a Keys,
    /// The value of `--cluster-id`.
    pub scope: Option<&'a str>,
    pub target: &'a Target,
    /// A private directory for the result.
    pub directory: &'a Path,
    /// Whether damage is recorded in the store. A plan and a rehearsal leave the store unchanged.
    pub may_mark: bool,
}

/// What the file is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// It is only read, and may lack the digest at its end.
    Read,
    /// It becomes a member's database, and may lack the digest too.
    DataDir,
    SnapshotFile,
    /// Like `Read`, but the stored object and every page are checked too.
    Drill,
}

/// A verified file with the requested state.
pub struct Materialized {
    pub base: Manifest,
    pub file: PathBuf,
    pub content: SnapshotContent,
    pub size_bytes: u64,
    /// When the agent saw this state.
    pub as_of: Timestamp,
    /// The store cannot show that this was still the newest state at the requested time.
    pub may_be_outdated: bool,
    /// Why the state may differ from what the operator expects.
    pub warnings: Vec<Hint>,
    /// The errors of the objects that the restore had to do without.
    pub skipped: Vec<BackupError>,
}

impl Materialized {
    pub fn render_warnings(&self, place: &Place) -> Vec<String> {
        self.warnings.iter().map(|warning| warning.render(place)).collect()
    }

    /// The `--quota-backend-bytes` that a member needs for this state, unless any usual quota will do.
    pub fn quota_to_set(&self) -> Option<u64> {
        quota_to_set(self.size_bytes, self.base.quota_bytes)
    }

    pub fn verified(&self) -> Verified<'_> {
        // Deltas are appended only with room to spare, and otherwise the file is written anew.
        let has_deltas = self.content.revision > self.base.snapshot.revision;
        let free_pages = if has_deltas { FreePages::Keep } else { free_pages_of(&self.base) };
        Verified { path: &self.file, status_hash: self.content.status_hash, free_pages }
    }
}

impl From<ExternalSnapshot> for Materialized {
    fn from(ExternalSnapshot { file, content, manifest }: ExternalSnapshot) -> Self {
        Self {
            file,
            content,
            size_bytes: manifest.snapshot.size_bytes,
            as_of: manifest.started_at,
            may_be_outdated: false,
            warnings: Vec::from_iter(manifest.import_warning().map(Into::into)),
            skipped: Vec::new(),
            base: manifest,
        }
    }
}

/// Why a plan failed: because of one object, which another plan may avoid, or for a reason that ends the restore.
pub enum Failure {
    Unusable { object: String, error: BackupError },
    Fatal(BackupError),
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        Self::Fatal(error)
    }
}

/// Plans a request repeatedly, each time without the objects that turned out to be unusable.
pub(super) struct Attempts<'a> {
    pub request: &'a Request<'a>,
    /// What the store had when the request was made.
    pub listed: &'a Catalogue,
    /// What is left to plan with.
    pub catalogue: Catalogue,
    /// Empty at the start of each attempt.
    pub scratch_dir: PathBuf,
    pub excluded: Vec<String>,
    /// The errors of the excluded objects, except for deltas that may have been merged.
    pub skipped: Vec<BackupError>,
}

impl<'a> Attempts<'a> {
    pub async fn new(request: &'a Request<'a>, listed: &'a Catalogue) -> Result<Self> {
        let is_behind = *request.target == Target::LatestRecorded
            && resolve(listed, request.scope, request.target).is_ok_and(|plan| {
                plan.last_revision() < known_revision(listed, &plan.base.cluster_id)
            });
        // A listing can miss the deltas that a running agent writes or merges meanwhile.
        let catalogue = if is_behind {
            Box::pin(Catalogue::read(request.store)).await?
        } else {
            listed.clone()
        };
        let scratch_dir = request.directory.join("restore");
        Ok(Self {
            request,
            listed,
            catalogue,
            scratch_dir,
            excluded: Vec::new(),
            skipped: Vec::new(),
        })
    }

    pub fn plan(&mut self) -> Result<Plan> {
        match resolve(&self.catalogue, self.request.scope, self.request.target) {
            Ok(plan) => create_private_dir(&self.scratch_dir).map(|()| plan).map_err(Into::into),
            Err(refusal) if self.skipped.is_empty() => Err(refusal.into()),
            Err(_) => Err(self.skipped.swap_remove(0)),
        }
    }

    /// Takes the result of reading a delta that the plan needs, and quarantines the delta if it is damaged.
    pub async fn parts_or_failure(
        &self,
        name: &DeltaName,
        read: Result<Vec<Bytes>>,
    ) -> Result<Vec<Bytes>, Failure> {
        if self.request.may_mark && matches!(read, Err(BackupError::Integrity { .. })) {
            quarantine_delta(self.request.store, name).await;
        }
        read.map_err(|error| classify_failure(&name.object, error, &self.scratch_dir))
    }

    /// Prepares the next attempt, or returns the error if no other plan can avoid it.
    pub async fn recover_from(&mut self, failure: Failure) -> Result<()> {
        let (object, error) = match failure {
            Failure::Fatal(error) => return Err(error),
            Failure::Unusable { object, error } => (object, error),
        };
        tracing::info!(%object, %error, "object is not usable, planning without it");
        std::fs::remove_dir_all(&self.scratch_dir)
            .map_err(BackupError::io("remove", &self.scratch_dir))?;
        // A running agent merges small deltas, so a missing object may have been replaced by a merged one.
        let is_gone = matches!(self.request.store.stat(&object).await, Ok(None));
        if is_gone {
            self.catalogue = Catalogue::read(self.request.store).await?;
        }
        if !is_gone || DeltaName::parse(&object, 0).is_none() {
            self.skipped.push(error);
        }
        self.excluded.push(object);
        self.excluded.iter().for_each(|object| self.catalogue.exclude(object));
        Ok(())
    }
}

/// # Errors
/// The resolver's refusal, the first damage found if no plan avoids it, or the objection of [`materialize_best`].
pub async fn materialize(
    request: &Request<'_>,
    catalogue: &Catalogue,
    purpose: Purpose,
) -> Result<Materialized> {
    let (state, objection) = materialize_best(request, catalogue, purpose).await?;
    objection.map_or(Ok(state), Err)
}

/// Builds the best state that the store can give. It comes with an objection if only the operator can accept it: it is
/// older than the target, or it is `latest`, is meant to be served, and has lost most of its keys.
pub async fn materialize_best(
    request: &Request<'_>,
    catalogue: &Catalogue,
    purpose: Purpose,
) -> Result<(Materialized, Option<BackupError>)> {
    let mut attempts = Attempts::new(request, catalogue).await?;
    let (plan, (mut state, replay)) = loop {
        let plan = attempts.plan()?;
        match Box::pin(execute(&attempts, &plan, purpose)).await {
            Ok(built) => break (plan, built),
            Err(failure) => attempts.recover_from(failure).await?,
        }
    };
    let mut objection = attempts.shortfall(&plan, &replay, purpose).await;
    let will_serve = matches!(purpose, Purpose::DataDir | Purpose::SnapshotFile);
    if will_serve && *request.target == Target::LatestRecorded {
        let loss = Box::pin(key_loss::objection(request, &attempts.catalogue, &state)).await;
        objection = loss.or(objection);
    }
    if will_serve && state.base.v2_keys.are_omitted {
        let text =
            "the cluster had v2 keys, which this backup lacks: write them again after the restore";
        state.warnings.push(text.into());
    }
    state.skipped = attempts.skipped;
    Ok((state, objection))
}

/// Downloads and verifies the base backup, and applies the plan's deltas to it.
async fn execute(
    attempts: &Attempts<'_>,
    plan: &Plan,
    purpose: Purpose,
) -> Result<(Materialized, Replay), Failure> {
    let Attempts { request, catalogue, scratch_dir, .. } = attempts;
    Job::Download.require_space(plan.sizes(), scratch_dir)?;
    let (base, file) = (&plan.base, scratch_dir.join("base.db"));
    let mut deltas = read_deltas(request.store, &plan.deltas);
    let mut content = deltas.during(Box::pin(fetch_base(attempts, plan, &file, purpose))).await?;
    let needs_sync = keeps_base(plan, purpose) && !plan.deltas.is_empty();
    let syncing = needs_sync.then(|| start_sync(&file)).transpose()?;
    let (mut replay, auth_revision) = {
        let history = SnapshotHistory::open(&file, &content)?;
        (Replay::new(plan, &history)?, history.auth_revision()?)
    };
    let mut leases = UnknownLeases::after(&file).map_err(file_error)?;
    let (mut rows, latest) = (Rows::create(scratch_dir)?, catalogue.latest_plausible_time());
    let progress =
        Progress::bytes("reading deltas", plan.deltas.iter().map(|name| name.size).sum());
    while let Some((name, read)) = deltas.next().await {
        let parts = attempts.parts_or_failure(name, read).await?;
        let apply = |delta: &Delta, events: &[&Event]| {
            leases.extend(events, &delta.leases);
            rows.extend(events, &delta.leases)
        };
        if replay_object(&mut replay, name, &parts, request.keys, latest, apply)? {
            break;
        }
        progress.add(name.size);
    }
    drop((deltas, progress));
    let mut base = base.clone();
    if replay.revision() > content.revision {
        if rows.clears_alarms() {
            base.alarms.clear();
        }
        content = write_rows(rows, base.clone(), &file, purpose).await?;
    }
    if let Some(syncing) = syncing {
        let synced = syncing.await.map_err(|_| BackupError::Cancelled)?;
        synced.map_err(BackupError::io("sync", &file))?;
    }
    let mut warnings = Vec::from_iter(recording_gap(catalogue, plan, &replay));
    let may_be_outdated = !warnings.is_empty();
    warnings.extend(leases.warning().map(Hint::from));
    warnings
        .extend(auth_warning(catalogue, plan, auth_revision, replay.revision()).map(Hint::from));
    let size_bytes = file.metadata().map_err(BackupError::io("read", &file))?.len();
    let as_of = replay.as_of();
    let skipped = Vec::new();
    let state =
        Materialized { base, file, content, size_bytes, as_of, may_be_outdated, warnings, skipped };
    Ok((state, replay))
}

pub(super) async fn fetch_base(
    attempts: &Attempts<'_>,
    plan: &Plan,
    file: &Path,
    purpose: Purpose,
) -> Result<SnapshotContent, Failure> {
    let Attempts { request, catalogue, scratch_dir, .. } = attempts;
    let mut read = download_base(attempts, plan, file, purpose).await;
    if request.may_mark {
        read = quarantine_if_damaged(request.store, catalogue, &plan.base, read).await;
    }
    read.map_err(|error| classify_failure(&plan.base.snapshot.object, error, scratch_dir))
}

async fn download_base(
    Attempts { request, catalogue, .. }: &Attempts<'_>,
    plan: &Plan,
    file: &Path,
    purpose: Purpose,
) -> Result<SnapshotContent> {
    let (store, snapshot) = (request.store, &plan.base.snapshot);
    // Success takes a backup out of quarantine, so it must pass the checks that may have put it there.
    if purpose == Purpose::Drill || catalogue.quarantine_reason(&plan.base.id).is_some() {
        return fetch_verified(store, snapshot, file, request.keys).await;
    }
    let is_final = keeps_base(plan, purpose) && plan.deltas.is_empty();
    let usage = if is_final { Use::Keep } else { Use::Read };
    fetch_hashed(store, snapshot, file, request.keys, usage).await
}

/// Whether the downloaded file becomes the result, and so must reach the disk.
fn keeps_base(plan: &Plan, purpose: Purpose) -> bool {
    matches!(purpose, Purpose::DataDir | Purpose::SnapshotFile) && !plan.sizes().is_rewritten
}

/// Syncs the base backup while the deltas are applied, which leaves only their pages for the last sync.
fn start_sync(file: &Path) -> Result<JoinHandle<io::Result<()>>> {
    let file = File::open(file).map_err(BackupError::io("open", file))?;
    Ok(tokio::task::spawn_blocking(move || file.sync_data()))
}

/// Passes the events that a restore needs from one delta object to `apply`, and returns whether the target is reached.
/// `latest` is the latest plausible time.
///
/// Older releases merged deltas of different keys. A part that `keys` cannot decrypt is therefore an error only if the
/// restore needs it.
pub fn replay_object(
    replay: &mut Replay,
    name: &DeltaName,
    parts: &[Bytes],
    keys: &Keys,
    latest: Timestamp,
    mut apply: impl FnMut(&Delta, &[&Event]) -> Result<()>,
) -> Result<bool, Failure> {
    let mut undecrypted = None;
    let failure = |error, undecrypted: Option<BackupError>| match (error, undecrypted) {
        (ReplayError::Gap(_), Some(cause)) => Failure::Fatal(cause),
        (ReplayError::ClockJump(time), _) => Failure::Fatal(Refusal::ClockJump(time).into()),
        (ReplayError::OtherHistory(_) | ReplayError::Gap(_), _) => Failure::Unusable {
            object: name.object.clone(),
            error: BackupError::damaged(format!("cannot apply delta {}: {error}", name.object)),
        },
    };
    for part in parts {
        match Delta::decode(name, part, keys) {
            Ok(delta) => {
                let events =
                    replay.feed(&delta).map_err(|error| failure(error, undecrypted.take()))?;
                if !events.is_empty() {
                    apply(&delta, &events)?;
                }
            }
            Err(error @ BackupError::Refused { .. }) => undecrypted = Some(error),
            Err(error) => return Err(Failure::Unusable { object: name.object.clone(), error }),
        }
    }
    replay.is_done(name, latest).map_err(|error| failure(error, undecrypted))
}

/// Decides whether an error allows a new plan without `object`. That is the case only if the object itself is
/// permanently unreadable. A store outage is fatal, so that it cannot silently cause older data to be restored.
fn classify_failure(object: &str, error: BackupError, scratch_dir: &Path) -> Failure {
    let is_local = matches!(&error, BackupError::Io { path, .. } if path.starts_with(scratch_dir));
    match error.is_unreadable_object() && !is_local {
        true => Failure::Unusable { object: object.to_owned(), error },
        false => Failure::Fatal(error),
    }
}

/// Adds the rows to the file of the base backup. Only a pass over the result gives its hashes, which also checks it.
async fn write_rows(
    rows: Rows,
    base: Manifest,
    file: &Path,
    purpose: Purpose,
) -> Result<SnapshotContent> {
    let path = file.to_owned();
    blocking(move || rows.write(&base, &path)).await?;
    match purpose {
        Purpose::SnapshotFile => inspect_and_seal(file).await,
        Purpose::Read | Purpose::DataDir | Purpose::Drill => inspect_database(file).await,
    }
}

/// Warns if no agent was recording until the target time.
pub(super) fn recording_gap(catalogue: &Catalogue, plan: &Plan, replay: &Replay) -> Option<Hint> {
    let Stop::Time(time) = plan.stop else { return None };
    if !may_be_outdated(catalogue, plan, replay, time) {
        return None;
    }
    let from = replay.as_of();
    Some(Hint::from(format!(
        "the state is from {from}; changes between then and {time} are missing, if there were any, because they were not recorded in time"
    )))
}
