//! Checks that a WAL and a state belong together, and completes a snapshot installation that a crash interrupted. All
//! checks run before the WAL is modified.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_etcd_files::wal::{Replay, Writer};
use quorate_proto::walpb;

use super::codec::entry_log_id;
use crate::error::Fatal;
use crate::type_config::{LogId, log_id, mark};
use quorate_storage::{AppliedMark, SyncedPosition};

/// The remedy for a WAL and a state that do not belong together.
const MISMATCH_HINT: &str = "Use the WAL and data directories of the same member from the same time, or restore a \
    snapshot into a new directory.";

/// The snapshot record meaning that the state came from the leader and the log restarts after `last`.
pub(super) fn restart_record(last: &LogId) -> walpb::Snapshot {
    walpb::Snapshot {
        index: Some(last.index),
        term: Some(last.leader_id.term),
        leader_member_id: Some(last.leader_id.node_id),
        ..walpb::Snapshot::default()
    }
}

/// What the state records about its WAL.
pub struct StateSide<'a> {
    /// The last applied entry.
    pub applied: &'a AppliedMark,
    /// How far the WAL was synced when the state was last flushed.
    pub synced: Option<SyncedPosition>,
    /// The cluster's member IDs; empty if the state has none.
    pub members: BTreeSet<u64>,
}

impl StateSide<'_> {
    /// Verifies that applying the log to this state yields all of the member's data.
    ///
    /// # Errors
    /// The state is empty or outdated, and the log does not hold what it lacks.
    pub fn reject_gap(&self, dir: &Path, replay: &Replay) -> Result<(), Fatal> {
        let (required, found) = match self.applied.index {
            0 => (last_unreplayable(replay), "is missing or empty".to_owned()),
            index => {
                (replay.first_index - 1, format!("is an older copy that ends at entry {index}"))
            }
        };
        if self.applied.index >= required {
            return Ok(());
        }
        Err(Fatal::new(format_args!(
            "the write-ahead log in {} requires a database at entry {required}, but the one in member/snap {found}. \
             Put the files of member/snap back, or remove this member from the cluster, move its data directory aside, \
             and add it again. If no other member is left, restore a snapshot into a new directory.",
            dir.display(),
        )))
    }
}

/// The last index whose state cannot be rebuilt by applying the log to an empty state, or 0 if there is none.
///
/// A log that begins at entry 1 is not enough: a restore writes such a log, but its keys are only in the database. A
/// restore's snapshot record looks like any that etcd writes, so every record counts as unreplayable. The exception is
/// Quorate's local snapshots, which only summarize earlier entries. Their records have both a leader and a membership.
pub(super) fn last_unreplayable(replay: &Replay) -> u64 {
    let is_local =
        |record: &walpb::Snapshot| record.leader_member_id.is_some() && record.conf_state.is_some();
    let purged = match replay.is_purged && replay.entries.is_empty() {
        true => replay.hard_state.commit(),
        false => 0,
    };
    let others = replay.snapshots.iter().filter(|record| !is_local(record));
    others.map(walpb::Snapshot::index).fold(purged.max(replay.first_index - 1), u64::max)
}

/// Verifies that the log and the state belong together. If an installed snapshot has superseded the log, restarts the
/// log after it.
///
/// # Errors
/// The log and the state are from different times or different members, the state is missing, or the log has lost its
/// tail. Nothing is modified in that case.
pub fn join_log_and_state(
    dir: &Path,
    writer: &mut Writer,
    replay: &mut Replay,
    state: &StateSide<'_>,
) -> Result<(), Fatal> {
    state.reject_gap(dir, replay)?;
    let applied = state.applied;
    let logged = match replay.entry_ref(applied.index) {
        Some(found_ref) => {
            let entry = writer.entry_reader().read(found_ref).map_err(Fatal::new)?;
            Some(mark(&entry_log_id(&entry)))
        }
        None => None,
    };
    let is_committed = applied.index <= replay.hard_state.commit();
    // The log lacks the applied entry, or has another, uncommitted entry there.
    let is_state_ahead = match &logged {
        Some(logged) => !is_committed && logged != applied,
        None => applied.index > replay.last_index(),
    };
    // Run these checks before the check for a lost tail, because another cluster's log can look like a log that lost
    // its tail.
    if is_state_ahead {
        reject_other_cluster(dir, replay, state)?;
    } else if let Some(logged) = logged.filter(|logged| logged != applied) {
        reject_conflicting_entry(dir, replay, applied, &logged)?;
    }
    reject_lost_tail(dir, replay, state.synced)?;
    if is_state_ahead { finish_snapshot_install(writer, replay, applied) } else { Ok(()) }
}

/// Synced entries must still be in the file. Otherwise the log has lost entries that other members rely on, and this
/// member would vote and respond as if it had never seen them. Entries that raft has since truncated satisfy the check,
/// because they remain in the file.
fn reject_lost_tail(
    dir: &Path,
    replay: &Replay,
    synced: Option<SyncedPosition>,
) -> Result<(), Fatal> {
    let Some(synced) = synced else { return Ok(()) };
    let mut written = replay.written.iter().map(|(&(term, leader_member_id), &index)| {
        SyncedPosition { term, leader_member_id, index }
    });
    if written.any(|position| synced.is_reached_by(&position)) {
        return Ok(());
    }
    Err(Fatal::new(format_args!(
        "the write-ahead log in {} has lost its tail: it was synced up to entry {} of term {}, but ends at entry \
         {}. Restore the missing WAL files, or remove this member from the cluster, move its data directory \
         aside, and add it again. If no other member is left, restore a snapshot; `quorate ctl snapshot export \
         --skip-damaged` creates one from the remaining data.",
        dir.display(),
        synced.index,
        synced.term,
        replay.last_index(),
    )))
}

/// A committed entry never changes, so a state that applied a different entry does not belong to this log. The
/// exception is a restored directory, whose initial state was not built from log entries. Its log has a snapshot record
/// at that state's index.
fn reject_conflicting_entry(
    dir: &Path,
    replay: &Replay,
    applied: &AppliedMark,
    logged: &AppliedMark,
) -> Result<(), Fatal> {
    if applied.index <= first_snapshot_index(replay) {
        return Ok(());
    }
    Err(Fatal::new(format_args!(
        "the log in {} does not match the state: entry {} was applied in term {} of leader {:x}, but the log has \
         it in term {} of leader {:x}. {MISMATCH_HINT}",
        dir.display(),
        applied.index,
        applied.term,
        applied.leader_member_id,
        logged.term,
        logged.leader_member_id,
    )))
}

/// A leader's snapshot lists its recipient as a member, unless the snapshot was taken before the recipient joined. In
/// that case, nothing in the recipient's log is committed yet. Any other state that does not list the log's member is
/// from another cluster.
fn reject_other_cluster(dir: &Path, replay: &Replay, state: &StateSide<'_>) -> Result<(), Fatal> {
    let member = replay.metadata.node_id();
    let is_new = replay.hard_state.commit() == 0;
    if is_new || state.members.is_empty() || state.members.contains(&member) {
        return Ok(());
    }
    Err(Fatal::new(format_args!(
        "the log in {} does not match the state: it belongs to member {member:x}, which the state does not list \
         as a member. {MISMATCH_HINT}",
        dir.display(),
    )))
}

/// The lowest non-zero index of a snapshot record, or 0 if there is none.
pub(super) fn first_snapshot_index(replay: &Replay) -> u64 {
    let recorded = replay.snapshots.iter().map(|snapshot| snapshot.index());
    recorded.filter(|index| *index > 0).min().unwrap_or(0)
}

/// Recovers from a crash after a leader's snapshot replaced the state but before the log recorded that. The log then
/// holds this member's old entries: it either ends before the snapshot's index, or has a different, uncommitted entry
/// there. None of these entries may ever be sent to a peer again.
fn finish_snapshot_install(
    writer: &mut Writer,
    replay: &mut Replay,
    applied: &AppliedMark,
) -> Result<(), Fatal> {
    tracing::info!(
        index = applied.index,
        "restarting the write-ahead log after the last installed snapshot"
    );
    let record = restart_record(&log_id(applied));
    writer.append_snapshot(&record);
    writer.write().map_err(Fatal::new)?;
    writer.sync().map_err(Fatal::new)?;
    replay.record_snapshot(record);
    Ok(())
}
