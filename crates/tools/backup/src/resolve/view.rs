//! Opens a restore target for reading. Unlike `materialize`, this neither rewrites nor indexes the whole snapshot.
//!
//! The base is verified by its SHA-256, and the deltas pass the same checks as in a restore.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use quorate_advice::Hint;
use quorate_keyspace::{ChangeWriter, FileView, Selection};
use quorate_proto::mvccpb::Event;

use super::materialize::{
    Attempts, Failure, Purpose, Request, classify_failure, download_delta, fetch_base,
    recording_gap, replay_object,
};
use super::replay::Replay;
use super::resolver::{Plan, Target, extend_back};
use crate::catalogue::Catalogue;
use crate::catalogue::pins::KeyLoss;
use crate::catalogue::quarantine::quarantine_if_damaged;
use crate::error::{BackupError, Result};
use crate::format::backup_id::BackupId;
use crate::format::delta::Delta;
use crate::format::manifest::Manifest;
use crate::snapshot::SnapshotHistory;
use crate::system::progress::Progress;

/// The selected keys of a target. The view is not valid for other keys.
pub struct Viewed {
    pub view: FileView,
    pub base: Manifest,
    /// When the agent saw this state.
    pub as_of: Timestamp,
    /// When the agent saw each revision after the base that changed a selected key, in Unix milliseconds.
    pub times: BTreeMap<i64, i64>,
    /// The revisions in `times` that happened while no agent was watching. Their times are too late.
    pub late_revisions: BTreeSet<i64>,
    /// The backup from before an unacknowledged key loss, or else the base if its deltas change a selected key.
    pub before_changes: Option<BackupId>,
    /// Why the state may be older than the operator expects.
    pub warnings: Vec<Hint>,
}

/// Opens the target. If `since` is set, `times` is filled in, and an older base backup is used if one is needed to
/// cover the history from that time.
///
/// # Errors
/// The resolver's refusal, or the first damage found if no plan avoids it. A state that is older than the target is an
/// error too, except for a history, which shows the operator how far the store reaches.
pub async fn open_view(
    request: &Request<'_>,
    catalogue: &Catalogue,
    selection: &Selection,
    since: Option<Timestamp>,
) -> Result<Viewed> {
    let mut attempts = Attempts::new(request, catalogue).await?;
    loop {
        let mut plan = attempts.plan()?;
        if let Some(since) = since {
            plan = extend_back(&attempts.catalogue, plan, since);
        }
        match read(&attempts, &plan, selection, since.is_some()).await {
            Ok((mut viewed, replay)) => {
                match attempts.shortfall(&plan, &replay, Purpose::Read).await {
                    Some(error) if since.is_none() => return Err(error),
                    error => viewed.warnings.extend(error.map(|error| error.to_string().into())),
                }
                return Ok(viewed);
            }
            Err(failure) => attempts.recover_from(failure).await?,
        }
    }
}

/// Downloads the base backup, and overlays the plan's changes to the selected keys.
async fn read(
    attempts: &Attempts<'_>,
    plan: &Plan,
    selection: &Selection,
    keeps_times: bool,
) -> Result<(Viewed, Replay), Failure> {
    let Attempts { request, catalogue, scratch_dir, .. } = attempts;
    let (base, file) = (&plan.base, scratch_dir.join("base.db"));
    let fetched = fetch_base(attempts, plan, &file, Purpose::Read).await;
    let fetched = quarantine_if_damaged(request.store, catalogue, base, fetched).await;
    fetched.map_err(|error| classify_failure(&base.snapshot.object, error, scratch_dir))?;
    let (revision_of_base, compacted) = (base.snapshot.revision, base.snapshot.compact_revision);
    let mut replay = Replay::new(plan, &SnapshotHistory::at(&file, revision_of_base, compacted)?)?;
    let mut changes = ChangeWriter::new(scratch_dir).map_err(BackupError::from)?;
    let (mut times, mut late_revisions) = (BTreeMap::new(), BTreeSet::new());
    let progress =
        Progress::bytes("reading deltas", plan.deltas.iter().map(|name| name.size).sum());
    let mut has_changes = false;
    let mut apply = |delta: &Delta, events: &[&Event]| {
        for kv in events
            .iter()
            .filter_map(|event| event.kv.as_ref())
            .filter(|kv| selection.contains(&kv.key))
        {
            changes.push(kv).map_err(BackupError::from)?;
            has_changes = true;
            if keeps_times {
                let index = delta.batches.partition_point(|batch| batch.last() < kv.mod_revision);
                times.insert(kv.mod_revision, delta.batches[index].at_ms);
                late_revisions.extend(delta.batches[index].is_late.then_some(kv.mod_revision));
            }
        }
        Ok(())
    };
    let latest = catalogue.latest_plausible_time();
    for name in &plan.deltas {
        let parts = download_delta(request, name).await;
        let parts = parts.map_err(|error| classify_failure(&name.object, error, scratch_dir))?;
        if replay_object(&mut replay, name, &parts, request.keys, latest, &mut apply)? {
            break;
        }
        progress.add(name.size);
    }
    let view = FileView::open_file(&file).and_then(|base| changes.finish(base, replay.revision()));
    let loss = catalogue.key_loss(&base.cluster_id).filter(|loss| {
        *request.target == Target::LatestRecorded && !loss.pinned.contains(&base.id)
    });
    let warnings = loss.iter().map(describe_loss).chain(recording_gap(catalogue, plan, &replay));
    let before_loss = loss.as_ref().and_then(|loss| loss.pinned.last().cloned());
    let viewed = Viewed {
        view: view.map_err(BackupError::from)?,
        base: base.clone(),
        as_of: replay.as_of(),
        times,
        late_revisions,
        before_changes: before_loss.or_else(|| has_changes.then(|| base.id.clone())),
        warnings: warnings.collect(),
    };
    Ok((viewed, replay))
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
