//! Opens a restore target for reading. Unlike `materialize`, this neither rewrites nor indexes the whole snapshot.
//!
//! The base is verified by its SHA-256, and the deltas pass the same checks as in a restore.

use std::collections::BTreeMap;
use std::path::Path;

use jiff::Timestamp;
use quorate_advice::Hint;
use quorate_advice::progress::Progress;
use quorate_keyspace::history::{self, History, Reader, Seen};
use quorate_keyspace::{ChangeWriter, FileView, Selection, View};
use quorate_proto::mvccpb::Event;

use super::materialize::{
    Attempts, Failure, Purpose, Request, fetch_base, recording_gap, replay_object,
};
use super::preview;
use super::replay::Replay;
use super::resolver::{Plan, Target, extend_back};
use crate::catalogue::pins::KeyLoss;
use crate::catalogue::{Catalogue, read_deltas};
use crate::error::{BackupError, Result};
use crate::format::backup_id::BackupId;
use crate::format::delta::{Delta, DeltaName};
use crate::format::manifest::Manifest;
use crate::snapshot::SnapshotHistory;
use crate::system::space::Allowance;

/// More than what the temporary database stores for a change, apart from its key and value.
const ROW_OVERHEAD_BYTES: usize = 128;

/// The history to list while a target is opened. Its values are not kept, so it may cover more keys than the view.
pub struct Listing<'a> {
    pub selection: &'a Selection,
    /// An older base backup is used if one is needed to cover the history from this time.
    pub reach: Timestamp,
    /// If the history is long, this stage reads only its newest deltas. `None` reads all.
    pub stage: Option<u32>,
    /// Takes the base backup.
    pub options: &'a (dyn Fn(&Manifest) -> history::Options + Sync),
}

/// The selected keys of a target. The view is not valid for other keys.
pub struct Viewed {
    pub view: FileView,
    pub base: Manifest,
    /// When the agent saw this state.
    pub as_of: Timestamp,
    /// With a [`Listing`]: when the agent saw each revision after the base that changed a key of the view, in Unix milliseconds.
    pub times: BTreeMap<i64, i64>,
    /// Empty without a [`Listing`].
    pub history: History,
    /// For a preview: neither the base nor the changes up to this time were read. The view has only the keys that changed later.
    pub unread_until: Option<Timestamp>,
    /// With a [`Listing`]: why the newest recorded changes could not be read.
    pub shortfall: Option<BackupError>,
    /// The target is a time, and changes shortly before it may not have been recorded.
    pub may_be_outdated: bool,
    /// The backup from before an unacknowledged key loss, or else the base if its deltas change a selected key.
    pub before_changes: Option<BackupId>,
    /// Why the state may be older than the operator expects.
    pub warnings: Vec<Hint>,
}

/// Opens the target.
///
/// # Errors
/// The resolver's refusal, or the first damage found if no plan avoids it. A state that is older than the target is an
/// error too, except for a history, which shows the operator how far the store reaches.
pub async fn open_view(
    request: &Request<'_>,
    catalogue: &Catalogue,
    selection: &Selection,
    listing: Option<&Listing<'_>>,
) -> Result<Viewed> {
    let mut attempts = Attempts::new(request, catalogue).await?;
    let mut stage = listing.and_then(|listing| listing.stage);
    loop {
        let mut plan = attempts.plan()?;
        if let Some(listing) = listing {
            plan = extend_back(&attempts.catalogue, plan, listing.reach);
        }
        let n_unread = stage.take().map_or(0, |stage| preview::n_unread(&plan, stage));
        match read(&attempts, &plan, n_unread, selection, listing).await {
            Ok((mut viewed, replay)) => {
                match attempts.shortfall(&plan, &replay, Purpose::Read).await {
                    Some(error) if listing.is_none() => return Err(error),
                    error => viewed.shortfall = error,
                }
                viewed
                    .warnings
                    .extend(viewed.shortfall.as_ref().map(|error| error.to_string().into()));
                return Ok(viewed);
            }
            // Without the base, it is unknown which of two deltas is wrong. The whole read decides.
            Err(_) if n_unread > 0 => {}
            Err(failure) => attempts.recover_from(failure).await?,
        }
    }
}

/// What the deltas are applied to.
struct Start {
    view: FileView,
    replay: Replay,
    reader: Option<Reader>,
}

impl Start {
    async fn from_base(
        attempts: &Attempts<'_>,
        plan: &Plan,
        listing: Option<&Listing<'_>>,
    ) -> Result<Self, Failure> {
        let file = attempts.scratch_dir.join("base.db");
        fetch_base(attempts, plan, &file, Purpose::Read).await?;
        let snapshot = &plan.base.snapshot;
        let history = SnapshotHistory::at(&file, snapshot.revision, snapshot.compact_revision)?;
        let replay = Replay::new(plan, &history)?;
        let view = FileView::open_file(&file).map_err(BackupError::from)?;
        let reader = match listing {
            Some(listing) => Some(listing.start(&plan.base, &view).await?),
            None => None,
        };
        Ok(Self { view, replay, reader })
    }

    fn after(
        unread: &DeltaName,
        plan: &Plan,
        listing: &Listing<'_>,
        scratch: &Path,
    ) -> Result<Self> {
        let options = (listing.options)(&plan.base);
        let options = history::Options { after: options.after.max(unread.last), ..options };
        Ok(Self {
            view: FileView::empty(scratch)?,
            replay: Replay::after(plan, unread),
            reader: Some(Reader::after_unread(options, unread.until.as_millisecond())),
        })
    }
}

/// Downloads the base backup, and overlays the plan's changes to the selected keys. A preview skips the base and the
/// first `n_unread` deltas.
async fn read(
    attempts: &Attempts<'_>,
    plan: &Plan,
    n_unread: usize,
    selection: &Selection,
    listing: Option<&Listing<'_>>,
) -> Result<(Viewed, Replay), Failure> {
    let Attempts { request, catalogue, scratch_dir, .. } = attempts;
    let base = &plan.base;
    let (unread, names) = plan.deltas.split_at(n_unread);
    let mut deltas = read_deltas(request.store, names);
    let Start { view, mut replay, reader } = match unread.last().zip(listing) {
        Some((unread, listing)) => Start::after(unread, plan, listing, scratch_dir)?,
        None => deltas.during(Box::pin(Start::from_base(attempts, plan, listing))).await?,
    };
    let mut reader = reader.zip(listing.map(|listing| listing.selection));
    let mut changes = ChangeWriter::new(scratch_dir).map_err(BackupError::from)?;
    let mut allowance = Allowance::new(scratch_dir);
    let mut times = BTreeMap::new();
    let progress = Progress::bytes("reading deltas", names.iter().map(|name| name.size).sum());
    let mut has_changes = false;
    let mut apply = |delta: &Delta, events: &[&Event]| {
        for kv in events.iter().filter_map(|event| event.kv.as_ref()) {
            let seen = || {
                let index = delta.batches.partition_point(|batch| batch.last() < kv.mod_revision);
                Seen { at_ms: delta.batches[index].at_ms, is_late: delta.batches[index].is_late }
            };
            if let Some((reader, _)) = reader.as_mut().filter(|(_, keys)| keys.contains(&kv.key)) {
                reader.push(kv, seen());
            }
            if selection.contains(&kv.key) {
                let n_bytes = kv.key.len() + kv.value.len() + ROW_OVERHEAD_BYTES;
                allowance.take(n_bytes).map_err(BackupError::io("write", scratch_dir))?;
                changes.push(kv).map_err(BackupError::from)?;
                has_changes = true;
                times.extend(listing.map(|_| (kv.mod_revision, seen().at_ms)));
            }
        }
        Ok(())
    };
    let latest = catalogue.latest_plausible_time();
    while let Some((name, read)) = deltas.next().await {
        let parts = attempts.parts_or_failure(name, read).await?;
        if replay_object(&mut replay, name, &parts, request.keys, latest, &mut apply)? {
            break;
        }
        progress.add(name.size);
    }
    let view = changes.finish(view, replay.revision());
    let loss = loss_before(attempts, base);
    let gap = recording_gap(catalogue, plan, &replay);
    let mut before_changes = loss.as_ref().and_then(|loss| loss.pinned.last().cloned());
    if before_changes.is_none() && has_changes {
        before_changes = Some(base.id.clone());
    }
    let viewed = Viewed {
        view: view.map_err(BackupError::from)?,
        base: base.clone(),
        as_of: replay.as_of(),
        times,
        history: reader.map(|(reader, _)| reader.finish()).unwrap_or_default(),
        unread_until: unread.last().map(|delta| delta.until),
        shortfall: None,
        may_be_outdated: gap.is_some(),
        before_changes,
        warnings: loss.iter().map(describe_loss).chain(gap).collect(),
    };
    Ok((viewed, replay))
}

/// The key loss that `latest` already has, if it is built on `base`.
fn loss_before(attempts: &Attempts<'_>, base: &Manifest) -> Option<KeyLoss> {
    let loss = attempts.catalogue.key_loss(&base.cluster_id)?;
    let is_latest = *attempts.request.target == Target::LatestRecorded;
    if is_latest && !loss.pinned.contains(&base.id) { Some(loss) } else { None }
}

impl Listing<'_> {
    /// Reads the history that the base backup itself holds.
    async fn start(&self, base: &Manifest, view: &FileView) -> Result<Reader> {
        let _progress = Progress::work("reading changes");
        let view = View::File(view.clone());
        Ok(Reader::start(&view, self.selection, (self.options)(base), &Default::default()).await?)
    }
}

/// After a deletion, the full advice would repeat the `history` command that is probably running.
fn describe_loss(loss: &KeyLoss) -> Hint {
    match loss.last_good_revision {
        Some(_) => loss.with_hint(),
        None => {
            format!("{loss}. `history PREFIX --deletions` finds the state before the loss").into()
        }
    }
}
