//! Read-ahead for scans that read consecutive pages. This is not a cache: the data belongs to one scan and is discarded
//! when the scan ends or the file is written.
//!
//! The OS also reads ahead, but each page would still cost a system call. The state is thread-local, because an engine
//! does not say which scan a read is for, but does read on that scan's thread.

use quorate_etcd_files::disk::File;
use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Read-ahead starts after this many consecutive bytes.
const STREAK_MIN: usize = 16 << 10;
/// Maximum read-ahead, small enough to stay in the CPU cache until it is used.
const AHEAD_MAX: usize = 128 << 10;

thread_local! {
    /// The window of the scan running on this thread.
    static WINDOW: RefCell<Option<Window>> = const { RefCell::new(None) };
}

/// While this guard lives, reads on this thread belong to a scan.
pub(crate) struct Scanning {
    /// The read-ahead window of the enclosing scan, if this scan was started from that scan's row visitor.
    outer: Option<Window>,
}

impl Scanning {
    pub(crate) fn begin() -> Scanning {
        Scanning { outer: WINDOW.replace(Some(Window::default())) }
    }
}

impl Drop for Scanning {
    fn drop(&mut self) {
        WINDOW.set(self.outer.take());
    }
}

/// A file that reads ahead for scans. All writes must go through it.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    file: Arc<dyn File>,
    /// Identifies the current contents. Unique across all files.
    epoch: AtomicU64,
}

impl ReadAhead {
    pub(crate) fn new(file: Arc<dyn File>) -> ReadAhead {
        ReadAhead { file, epoch: AtomicU64::new(next_epoch()) }
    }

    /// Starts a new epoch after a write, which also invalidates data read during the write. A failed write counts
    /// too, because it may be partial.
    fn changed(&self, outcome: io::Result<()>) -> io::Result<()> {
        self.epoch.store(next_epoch(), Ordering::SeqCst);
        outcome
    }
}

fn next_epoch() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl File for ReadAhead {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        WINDOW.with_borrow_mut(|window| {
            match window.as_mut().and_then(|window| window.read(self, offset, buffer.len())) {
                Some(bytes) => buffer.copy_from_slice(bytes),
                None => self.file.read_exact_at(buffer, offset)?,
            }
            Ok(())
        })
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> bool {
        self.file.read_cached_at(buffer, offset)
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.changed(self.file.write_all_at(data, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.changed(self.file.set_len(length))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}

/// What a scan has read ahead.
#[derive(Default)]
struct Window {
    epoch: u64,
    start: u64,
    bytes: Vec<u8>,
    /// Where the last read ended.
    next: u64,
    /// Consecutive bytes read so far. Read-ahead never exceeds this, so a scan reads at most twice what it needs.
    streak: usize,
}

impl Window {
    /// Returns the bytes if they are already in the window, or if reading ahead is worthwhile now.
    fn read(&mut self, from: &ReadAhead, offset: u64, len: usize) -> Option<&[u8]> {
        let epoch = from.epoch.load(Ordering::SeqCst);
        if epoch != self.epoch {
            self.forget();
            self.epoch = epoch;
        }
        self.streak = if offset == self.next { self.streak.saturating_add(len) } else { len };
        self.next = offset.checked_add(len as u64)?;
        if offset < self.start || self.next > self.start + self.bytes.len() as u64 {
            let ahead = self.streak.min(AHEAD_MAX);
            if ahead < STREAK_MIN || ahead / 2 < len {
                return None;
            }
            self.start = offset;
            self.bytes.resize(ahead, 0);
            // The file may end, or have a bad sector, beyond the requested range.
            if from.file.read_exact_at(&mut self.bytes, offset).is_err() {
                self.forget();
                return None;
            }
        }
        Some(&self.bytes[(offset - self.start) as usize..][..len])
    }

    fn forget(&mut self) {
        self.bytes.clear();
        self.streak = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    const PAGE: usize = 4096;

    /// A real file that records the length of each read.
    #[derive(Debug)]
    struct RecordingFile(std::fs::File, Mutex<Vec<usize>>);

    impl File for RecordingFile {
        fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
            self.1.lock().push(buffer.len());
            self.0.read_exact_at(buffer, offset)
        }

        fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
            self.0.write_all_at(data, offset)
        }

        fn sync_data(&self) -> io::Result<()> {
            self.0.sync_data()
        }

        fn set_len(&self, length: u64) -> io::Result<()> {
            self.0.set_len(length)
        }

        fn len(&self) -> io::Result<u64> {
            self.0.len()
        }
    }

    /// Creates a file with one page filled with each of `bytes`.
    fn pages(bytes: impl Iterator<Item = u8>) -> (ReadAhead, Arc<RecordingFile>) {
        let file = Arc::new(RecordingFile(tempfile::tempfile().unwrap(), Mutex::default()));
        file.write_all_at(&bytes.flat_map(|byte| [byte; PAGE]).collect::<Vec<_>>(), 0).unwrap();
        (ReadAhead::new(file.clone()), file)
    }

    fn page(file: &ReadAhead, number: u8) -> Option<u8> {
        let mut page = [0; PAGE];
        file.read_exact_at(&mut page, u64::from(number) * PAGE as u64).ok()?;
        assert_eq!(page, [page[0]; PAGE]);
        Some(page[0])
    }

    #[test]
    fn a_scan_needs_few_reads_up_to_the_last_page() {
        let (file, below) = pages(0..250);
        let _scanning = Scanning::begin();
        (0..250).for_each(|number| assert_eq!(page(&file, number), Some(number)));
        assert_eq!(page(&file, 250), None);
        assert!(below.1.lock().len() < 50, "{:?}", below.1);
    }

    #[test]
    fn nothing_is_read_ahead_for_scattered_pages_or_after_a_scan() {
        let (file, below) = pages(0..100);
        let scanning = Scanning::begin();
        (0..100).step_by(2).for_each(|number| assert_eq!(page(&file, number), Some(number)));
        drop(scanning);
        (0..100).for_each(|number| assert_eq!(page(&file, number), Some(number)));
        assert_eq!(*below.1.lock(), [PAGE; 150]);
    }

    #[test]
    fn read_ahead_data_is_never_stale() {
        let ((file, _), (other, _)) = (pages(0..100), pages(100..200));
        let _scanning = Scanning::begin();
        let up_to_20 = || (0..20).for_each(|number| assert_eq!(page(&file, number), Some(number)));
        up_to_20();
        assert_eq!(page(&other, 20), Some(120));
        up_to_20();
        std::thread::scope(|threads| {
            threads.spawn(|| file.write_all_at(&[7; PAGE], 20 * PAGE as u64).unwrap());
        });
        assert_eq!(page(&file, 20), Some(7));
        up_to_20();
        file.set_len(20 * PAGE as u64).unwrap();
        assert_eq!(page(&file, 20), None);
    }
}
