//! The thread that preallocates space ahead of the writer, in the way that [`super::preallocation`]
//! chooses. It also frees the space of removed segments.
//!
//! The thread uses separate file handles. The kernel reports a write error only once per handle, so
//! on a shared handle this thread's sync could consume an error meant for the writer.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use super::preallocation::Preallocation;
use crate::disk::{Disk, File};

/// Zeros written per lock acquisition, few enough not to stall the writer.
const STEP: u64 = 128 << 10;
/// Zeros written per sync, which bounds the extra data that a sync by the writer may flush.
const SYNC_EVERY: u64 = 1 << 20;
/// How far ahead of the writer to fill.
pub(super) const FILL_AHEAD: u64 = 4 << 20;
/// Queue capacity. A job that does not fit is requested again on the next write.
const JOBS_MAX: usize = 4;

/// Zeros are written a page at a time. A larger write would create large folios in the page cache,
/// and Linux would then count a whole folio as written for every small append to it.
static ZEROS: [u8; 4096] = [0; 4096];

/// The end of the writer's data in a segment. The lock must be held while writing to the file.
pub(super) type WriteEnd = Arc<Mutex<u64>>;

/// A range of a segment to preallocate.
pub(super) struct Job {
    pub(super) path: PathBuf,
    pub(super) range: Range<u64>,
    pub(super) how: Preallocation,
    pub(super) write_end: WriteEnd,
}

enum Task {
    Fill(Job),
    Close(Vec<Arc<dyn File>>),
}

/// The thread's handle. Dropping it stops the thread.
#[derive(Debug)]
pub(super) struct Filler {
    jobs: Option<SyncSender<Task>>,
    is_stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Filler {
    /// Starts the thread. Returns `None` if that fails, and the writer runs without it.
    pub(super) fn start(disk: Arc<dyn Disk>) -> Option<Filler> {
        let (jobs, inbox) = sync_channel(JOBS_MAX);
        let is_stopping = Arc::new(AtomicBool::new(false));
        let stop = is_stopping.clone();
        let run = move || {
            for task in inbox {
                match task {
                    // Best effort: if the disk has a real problem, the writer hits it too and reports it.
                    Task::Fill(job) => {
                        let _ = disk.open(&job.path).and_then(|file| job.run(file.as_ref(), &stop));
                    }
                    Task::Close(files) => drop(files),
                }
            }
        };
        let thread = std::thread::Builder::new().name("wal-filler".to_owned()).spawn(run).ok()?;
        Some(Filler { jobs: Some(jobs), is_stopping, thread: Some(thread) })
    }

    /// Returns whether the job was queued.
    pub(super) fn request(&self, job: Job) -> bool {
        self.send(Task::Fill(job))
    }

    /// Closes the files on this thread, or at once if it is busy.
    pub(super) fn close(&self, files: Vec<Arc<dyn File>>) {
        self.send(Task::Close(files));
    }

    fn send(&self, task: Task) -> bool {
        self.jobs.as_ref().is_some_and(|jobs| jobs.try_send(task).is_ok())
    }
}

impl Drop for Filler {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported any panic, and there is nothing to clean up.
            let _ = thread.join();
        }
    }
}

impl Job {
    fn run(&self, file: &dyn File, is_stopping: &AtomicBool) -> io::Result<()> {
        match self.how {
            Preallocation::Reserve => self.with_unwritten(self.range.clone(), |r| file.allocate(r)),
            Preallocation::Zero => self.zero(file, is_stopping),
        }
    }

    fn zero(&self, file: &dyn File, is_stopping: &AtomicBool) -> io::Result<()> {
        let write_zeros = |page: Range<u64>| {
            file.write_all_at(&ZEROS[..(page.end - page.start) as usize], page.start)
        };
        for synced in chunks(self.range.clone(), SYNC_EVERY) {
            if is_stopping.load(Ordering::Relaxed) {
                break;
            }
            for step in chunks(synced, STEP) {
                self.with_unwritten(step, |step| {
                    chunks(step, ZEROS.len() as u64).try_for_each(write_zeros)
                })?;
            }
            file.sync_data()?;
        }
        Ok(())
    }

    /// Runs `fill` on the part of `range` that the writer has not reached, and keeps the writer out
    /// of it meanwhile. The writer may have overtaken this thread, or closed the segment.
    fn with_unwritten(
        &self,
        range: Range<u64>,
        fill: impl FnOnce(Range<u64>) -> io::Result<()>,
    ) -> io::Result<()> {
        let write_end = self.write_end.lock().unwrap_or_else(PoisonError::into_inner);
        let unwritten = range.start.max(*write_end)..range.end;
        if unwritten.is_empty() { Ok(()) } else { fill(unwritten) }
    }
}

fn chunks(range: Range<u64>, len: u64) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    range.step_by(len as usize).map(move |start| start..end.min(start + len))
}
