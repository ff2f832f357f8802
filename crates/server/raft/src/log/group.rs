//! Group commit: writes a group of operations to the WAL, syncs once and notifies the waiters. [`super::writer`] forms
//! the groups.

use std::sync::Arc;
use std::time::Duration;

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use quorate_etcd_files::wal::{EntryRef, Writer};
use quorate_proto::raftpb;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::codec::{Encoded, log_position};
use super::reconcile::restart_record;
use super::view::View;
use super::writer::Op;
use crate::config::Observer;
use crate::error::Fatal;
use crate::type_config::TypeConfig;
use quorate_storage::{SyncedLog, SyncedPosition};

/// Once this many bytes are buffered, they are written to the operating system without waiting for the end of the
/// group.
const BUFFER_MAX: usize = 4 << 20;
/// A sync that takes longer is logged, as etcd does.
const SYNC_SLOW: Duration = Duration::from_secs(1);

pub(super) struct GroupWriter {
    pub(super) writer: Writer,
    pub(super) view: Arc<Mutex<View>>,
    pub(super) hard_state: raftpb::HardState,
    pub(super) segments_kept: usize,
    pub(super) is_sync_off: bool,
    pub(super) observer: Arc<dyn Observer>,
    /// Records how far the WAL is synced.
    pub(super) synced: Arc<SyncedLog>,
    /// Set with the first error; nothing is written after it.
    pub(super) fatal: watch::Sender<Option<Fatal>>,
}

/// The result of writing a group.
pub(super) enum Written {
    /// The group was written. Holds the duration of the sync, if there was one.
    Synced(Option<Duration>),
    /// Nothing more will be written, because a write failed or the log was closed.
    Ended(Fatal),
}

/// Consecutive written entries whose file positions have not been reported to the view yet.
struct Run {
    first_index: u64,
    first_sequence: u64,
    entry_refs: Vec<EntryRef>,
}

/// The progress of the current group, and its waiters.
#[derive(Default)]
struct Group {
    runs: Vec<Run>,
    /// The last entry written.
    last: Option<SyncedPosition>,
    append_waiters: Vec<IOFlushed<TypeConfig>>,
    vote_waiters: Vec<oneshot::Sender<Result<(), Fatal>>>,
    purge_below: u64,
    needs_sync: bool,
    /// The hard state is written once, at the end of the group.
    is_hard_state_changed: bool,
    /// The log is closed after this group.
    is_last: bool,
}

impl GroupWriter {
    /// Writes and syncs a group, and notifies its waiters.
    pub(super) fn write(&mut self, ops: Vec<Op>) -> Written {
        let mut group = Group::default();
        let result = self.write_group(ops, &mut group);
        if let Err(error) = &result {
            // Set before the waiters are notified, so that they can report the cause.
            self.fatal.send_replace(Some(error.clone()));
        }
        let shared_result = result.as_ref().map(|_| ()).map_err(Fatal::clone);
        for done in group.append_waiters {
            done.io_completed(shared_result.clone().map_err(std::io::Error::other));
        }
        for done in group.vote_waiters {
            // The caller may be gone.
            let _ = done.send(shared_result.clone());
        }
        match result {
            Err(error) => Written::Ended(error),
            Ok(_) if group.is_last => Written::Ended(Fatal::new("the write-ahead log is closed")),
            Ok(took) => {
                self.purge(group.purge_below);
                Written::Synced(took)
            }
        }
    }

    fn write_group(&mut self, ops: Vec<Op>, group: &mut Group) -> Result<Option<Duration>, Fatal> {
        let mut failure = None;
        for op in ops {
            // After a failure, the remaining operations are only collected, so that every waiter gets the error.
            if let Err(error) = self.encode(op, group, failure.is_some()) {
                failure.get_or_insert(error);
            }
        }
        if let Some(error) = failure {
            return Err(error);
        }
        if group.is_hard_state_changed {
            self.writer.append_hard_state(&self.hard_state);
        }
        self.flush(group)?;
        if !group.needs_sync {
            return Ok(None);
        }
        if self.is_sync_off {
            return Ok(Some(Duration::ZERO));
        }
        let start = Instant::now();
        let took = self.writer.sync().map_err(Fatal::new)?;
        self.observer.wal_synced(took);
        if let Some(last) = group.last {
            self.synced.reach(last);
        }
        if took > SYNC_SLOW {
            tracing::warn!(?took, expected_duration = ?SYNC_SLOW, "slow fdatasync");
        }
        Ok(Some(start.elapsed()))
    }

    fn encode(&mut self, op: Op, group: &mut Group, has_failed: bool) -> Result<(), Fatal> {
        match op {
            Op::Append { entries, first_sequence, done } => {
                group.append_waiters.push(done);
                if has_failed {
                    return Ok(());
                }
                group.needs_sync = true;
                let mut entry_refs = Vec::with_capacity(entries.len());
                let first_index = entries.first().map_or(0, |entry| entry.log_id.index);
                for entry in &entries {
                    group.last = Some(log_position(&entry.log_id));
                    let encoded = Encoded::of(entry);
                    entry_refs.push(self.writer.append(&encoded.parts(&entry.log_id)));
                }
                group.runs.push(Run { first_index, first_sequence, entry_refs });
            }
            Op::Vote { vote, done } => {
                group.vote_waiters.push(done);
                self.hard_state.term = Some(vote.leader_id.term);
                self.hard_state.vote = Some(vote.leader_id.node_id);
                self.hard_state.vote_committed = Some(vote.committed);
                group.is_hard_state_changed = true;
                group.needs_sync = true;
            }
            Op::Commit(index) => {
                self.hard_state.commit = Some(index);
                group.is_hard_state_changed = true;
            }
            Op::Snapshot(snapshot) => self.writer.append_snapshot(&snapshot),
            Op::Restart(after) => {
                group.needs_sync = true;
                group.last = Some(log_position(&after));
                self.writer.append_snapshot(&restart_record(&after));
            }
            Op::Purge { below } => group.purge_below = group.purge_below.max(below),
            Op::Stop => group.is_last = true,
        }
        if self.writer.buffered_bytes() > BUFFER_MAX && !has_failed {
            self.flush(group)?;
        }
        Ok(())
    }

    /// Writes the buffered frames to the operating system. After that, the entries can be read from the file.
    fn flush(&mut self, group: &mut Group) -> Result<(), Fatal> {
        let (bytes, start) = (self.writer.buffered_bytes(), Instant::now());
        self.writer.write().map_err(Fatal::new)?;
        if bytes > 0 {
            self.observer.wal_written(bytes, start.elapsed());
        }
        if !group.runs.is_empty() {
            let mut view = self.view.lock();
            for run in group.runs.drain(..) {
                view.set_entry_refs(run.first_index, run.first_sequence, &run.entry_refs);
            }
        }
        Ok(())
    }

    fn purge(&mut self, below: u64) {
        if below == 0 || self.segments_kept == 0 {
            return;
        }
        // A segment that cannot be removed only wastes space.
        if let Err(error) = self.writer.purge(below, self.segments_kept) {
            tracing::warn!(%error, "could not remove an old write-ahead log segment");
        }
    }
}
