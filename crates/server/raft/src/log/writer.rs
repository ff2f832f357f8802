//! The log's queue and the one thread that writes it. The thread drains the queue, appends all frames, syncs once and
//! notifies everyone who waited: group commit. Votes take the same path, so they are ordered with the entries.
//!
//! Pushing never blocks, because the caller is openraft's core. Instead, new entries are admitted to raft only while
//! [`WriterHandle::unsynced_bytes`] is below a limit (see `LogStore::has_room`).

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use quorate_proto::walpb;
use quorate_threads::{Activity, Condvar, JoinHandle};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::codec::size;
use super::group::{GroupWriter, Written};
use crate::disk_health::SyncTimes;
use crate::error::Fatal;
use crate::type_config::{Entry, LogId, TypeConfig, Vote};

/// How long a new commit index is held so that it can be written with the next entries. It is never synced alone, so
/// the delay loses nothing, and under load it saves a thread wakeup.
const COMMIT_DELAY: Duration = Duration::from_millis(10);

/// A queued WAL operation.
pub(super) enum Op {
    /// Entries to append. `first_sequence` is the sequence number that the view assigned to the first entry.
    Append { entries: Vec<Entry>, first_sequence: u64, done: IOFlushed<TypeConfig> },
    /// A vote. It is synced before `done` is notified.
    Vote { vote: Vote, done: oneshot::Sender<Result<(), Fatal>> },
    /// A new commit index. It does not trigger a sync.
    Commit(u64),
    /// A snapshot record: the backend is durable up to the record's index.
    Snapshot(Box<walpb::Snapshot>),
    /// A leader's snapshot that ends at this entry has replaced the state, and the log restarts after it.
    Restart(LogId),
    /// Entries below the index are no longer needed.
    Purge { below: u64 },
    /// Stops the thread after everything before it is written and synced.
    Stop,
}

impl Op {
    fn entry_bytes(&self) -> usize {
        match self {
            Op::Append { entries, .. } => entries.iter().map(size).sum(),
            _ => 0,
        }
    }

    /// Reports to the waiter that the operation was not written.
    fn fail(self, error: &Fatal) {
        match self {
            Op::Append { done, .. } => done.io_completed(Err(std::io::Error::other(error.clone()))),
            // The caller may be gone.
            Op::Vote { done, .. } => drop(done.send(Err(error.clone()))),
            Op::Commit(_) | Op::Snapshot(_) | Op::Restart(_) | Op::Purge { .. } | Op::Stop => {}
        }
    }
}

#[derive(Default)]
struct Queue {
    state: Mutex<QueueState>,
    arrived: Condvar,
    activity: Activity,
}

#[derive(Default)]
struct QueueState {
    ops: Vec<Op>,
    /// Bytes of entries that are queued or being written.
    unsynced_bytes: usize,
    sync_times: SyncTimes,
    /// The thread wakes within [`COMMIT_DELAY`], so a commit index need not wake it.
    has_timed_wakeup: bool,
    /// Why the thread has stopped. Nothing more is written once this is set.
    end: Option<Fatal>,
}

/// The sending end of the queue.
#[derive(Clone)]
pub(super) struct WriterHandle {
    queue: Arc<Queue>,
    pub(super) fatal: watch::Receiver<Option<Fatal>>,
}

impl WriterHandle {
    pub(super) fn push(&self, op: Op) {
        let bytes = op.entry_bytes();
        let mut state = self.queue.state.lock();
        if let Some(error) = state.end.clone() {
            drop(state);
            return op.fail(&error);
        }
        state.unsynced_bytes += bytes;
        let may_wait = state.has_timed_wakeup && matches!(op, Op::Commit(_));
        match (&op, state.ops.last_mut()) {
            (Op::Commit(new), Some(Op::Commit(old))) => *old = *new,
            _ => state.ops.push(op),
        }
        // The thread sleeps only while the queue is empty or holds one commit index. If the queue held more than that
        // before this push, the thread is already awake.
        let must_wake = state.ops.len() <= 2 && !may_wait;
        drop(state);
        if must_wake {
            self.queue.arrived.notify_one();
        }
    }

    pub(super) fn unsynced_bytes(&self) -> usize {
        self.queue.state.lock().unsynced_bytes
    }

    pub(super) fn sync_times(&self) -> SyncTimes {
        self.queue.state.lock().sync_times.clone()
    }

    pub(super) fn activity(&self) -> Activity {
        self.queue.activity.clone()
    }

    #[cfg(test)]
    pub(super) fn is_closed(&self) -> bool {
        self.queue.state.lock().end.is_some()
    }
}

/// Starts the thread. It ends after [`Op::Stop`] or a failed write.
///
/// # Errors
/// The operating system cannot create another thread.
pub(super) fn start(writer: GroupWriter) -> Result<(WriterHandle, JoinHandle<()>), Fatal> {
    let queue = Arc::new(Queue::default());
    let handle = WriterHandle { queue: queue.clone(), fatal: writer.fatal.subscribe() };
    let thread =
        quorate_threads::spawn("wal-writer", move || queue.run(writer)).map_err(|error| {
            Fatal::new(format_args!("failed to start the WAL writer thread: {error}"))
        })?;
    Ok((handle, thread))
}

impl Queue {
    fn run(&self, mut writer: GroupWriter) {
        let end = loop {
            let ops = self.next_group();
            let bytes: usize = ops.iter().map(Op::entry_bytes).sum();
            let _busy = self.activity.begin();
            match catch_unwind(AssertUnwindSafe(|| writer.write(ops))) {
                Ok(Written::Synced(took)) => {
                    let mut state = self.state.lock();
                    state.unsynced_bytes -= bytes;
                    took.into_iter().for_each(|took| state.sync_times.record(took));
                }
                Ok(Written::Ended(end)) => break end,
                // What is on disk is unknown now, so the member must stop.
                Err(_) => {
                    let panicked = Fatal::new("the WAL writer thread panicked");
                    writer.fatal.send_replace(Some(panicked.clone()));
                    break panicked;
                }
            }
        };
        // Close the files first: a thread that sees `end` may reopen them.
        drop(writer);
        let unwritten = {
            let mut state = self.state.lock();
            state.end = Some(end.clone());
            std::mem::take(&mut state.ops)
        };
        unwritten.into_iter().for_each(|op| op.fail(&end));
    }

    /// Waits for work. A commit index follows most appends, so the thread holds it briefly to write it with the next
    /// append.
    fn next_group(&self) -> Vec<Op> {
        let mut state = self.state.lock();
        let deadline = Instant::now() + COMMIT_DELAY;
        state.has_timed_wakeup = true;
        while state.ops.iter().all(|op| matches!(op, Op::Commit(_)))
            && !self.arrived.wait_until(&mut state, deadline)
        {}
        state.has_timed_wakeup = false;
        while state.ops.is_empty() {
            self.arrived.wait(&mut state);
        }
        std::mem::take(&mut state.ops)
    }
}

/// The commit index for the hard state.
pub(super) fn commit_index(committed: Option<&LogId>) -> u64 {
    committed.map_or(0, |log_id| log_id.index)
}
