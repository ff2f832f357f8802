//! Whether a log and a state belong together, and what a crash between the two has left to be done. Everything is judged
//! before the log is changed.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_etcd_files::wal::{Replay, Writer};
use quorate_proto::walpb;

use super::codec::entry_log_id;
use crate::error::Fatal;
use crate::type_config::{LogId, log_id, mark};
use quorate_storage::{AppliedMark, LogPlace};

/// What to do with a log and a state of two places.
const ADVICE: &str =
    "Put back the directories that belong together, or restore a snapshot into a new one.";

/// The snapshot record that says: the state came from the leader, and the log begins anew behind it.
pub(super) fn new_beginning(last: &LogId) -> walpb::Snapshot {
    walpb::Snapshot {
        index: Some(last.index),
        term: Some(last.leader_id.term),
        leader_member_id: Some(last.leader_id.node_id),
        ..walpb::Snapshot::default()
    }
}

/// What a state knows of the log that belongs to it.
pub struct StateSide<'a> {
    /// The last applied entry.
    pub applied: &'a AppliedMark,
    /// How far the log was on disk when the state was last.
    pub synced: Option<LogPlace>,
    /// Whose cluster it is; empty where the state does not say.
    pub members: BTreeSet<u64>,
}

/// Sees that a log and the state that is said to belong to it do, and lets the log begin anew where the state has overtaken
/// it.
///
/// # Errors
/// One of them is another time's or another member's, or the log has lost its end. Then nothing has been changed.
pub fn join_log_and_state(
    dir: &Path,
    writer: &mut Writer,
    replay: &mut Replay,
    state: &StateSide<'_>,
) -> Result<(), Fatal> {
    let applied = state.applied;
    let logged = match replay.entry_ref(applied.index) {
        Some(place) => {
            let entry = writer.entry_reader().read(place).map_err(Fatal::new)?;
            Some(mark(&entry_log_id(&entry)))
        }
        None => None,
    };
    let is_committed = applied.index <= replay.hard_state.commit();
    let is_overtaken = match &logged {
        Some(logged) => !is_committed && logged != applied,
        None => applied.index > replay.last_index(),
    };
    // Before the lost end, since another cluster's log may look like one.
    if is_overtaken {
        refuse_stranger(dir, replay, state)?;
    } else if let Some(logged) = logged.filter(|logged| logged != applied) {
        refuse_other_entry(dir, replay, applied, &logged)?;
    }
    refuse_lost_end(dir, replay, state.synced)?;
    if is_overtaken { note_installed(writer, replay, applied) } else { Ok(()) }
}

/// What was on disk stays there: a log that does not hold what it was known to hold has lost entries that others count
/// on. Without them this member would vote and answer as if it had never seen them. Entries that were cut off since count
/// as well, since they are still in the file.
fn refuse_lost_end(dir: &Path, replay: &Replay, synced: Option<LogPlace>) -> Result<(), Fatal> {
    let Some(synced) = synced else { return Ok(()) };
    let mut written = replay.written.iter().map(|(&(term, leader_member_id), &index)| LogPlace {
        term,
        leader_member_id,
        index,
    });
    if written.any(|place| synced.is_reached_by(&place)) {
        return Ok(());
    }
    Err(Fatal::new(format_args!(
        "the write-ahead log in {} has lost its end: it was on disk up to entry {} of term {}, and ends with entry {}. \
         Put back what is missing of it, or remove this member from the cluster and add it again with an empty directory. \
         Where no other member is left, restore a snapshot; `quoratectl snapshot export` makes one of what this directory \
         still holds.",
        dir.display(),
        synced.index,
        synced.term,
        replay.last_index(),
    )))
}

/// A committed entry never changes: a state that applied another one than the log holds is not this log's. A restored
/// directory begins with a state that no entry describes, and a snapshot record at its place.
fn refuse_other_entry(
    dir: &Path,
    replay: &Replay,
    applied: &AppliedMark,
    logged: &AppliedMark,
) -> Result<(), Fatal> {
    if applied.index <= first_state(replay) {
        return Ok(());
    }
    Err(Fatal::new(format_args!(
        "the log in {} does not fit the state: entry {} was applied in term {} of leader {:x}, the log has it in term {} of \
         leader {:x}. {ADVICE}",
        dir.display(),
        applied.index,
        applied.term,
        applied.leader_member_id,
        logged.term,
        logged.leader_member_id,
    )))
}

/// A leader's snapshot has its receiver among the members. One from before it joined finds a log in which nothing is
/// committed yet; any other state that does not know the log's member is another cluster's.
fn refuse_stranger(dir: &Path, replay: &Replay, state: &StateSide<'_>) -> Result<(), Fatal> {
    let member = replay.metadata.node_id();
    let is_new = replay.hard_state.commit() == 0;
    if is_new || state.members.is_empty() || state.members.contains(&member) {
        return Ok(());
    }
    Err(Fatal::new(format_args!(
        "the log in {} does not fit the state: it is that of member {member:x}, whom the state does not know. {ADVICE}",
        dir.display(),
    )))
}

/// The first entry at which a snapshot record stands; 0 where there is none.
pub(super) fn first_state(replay: &Replay) -> u64 {
    let recorded = replay.snapshots.iter().map(|snapshot| snapshot.index());
    recorded.filter(|index| *index > 0).min().unwrap_or(0)
}

/// Makes up for a crash that came after a leader's snapshot had become the state, and before the log knew of it. The log
/// then still has what this member held instead: it ends before the state, or has another entry at its place, one that was
/// never committed. Neither that nor anything else in it may be offered to anybody again.
fn note_installed(
    writer: &mut Writer,
    replay: &mut Replay,
    applied: &AppliedMark,
) -> Result<(), Fatal> {
    tracing::info!(
        index = applied.index,
        "the log begins anew behind the snapshot that was installed last"
    );
    let record = new_beginning(&log_id(applied));
    writer.append_snapshot(&record);
    writer.write().map_err(Fatal::new)?;
    writer.sync().map_err(Fatal::new)?;
    replay.note_snapshot(record);
    Ok(())
}
