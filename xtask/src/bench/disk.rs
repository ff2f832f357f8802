//! The floor of the disk: what it takes to write a few bytes and have them synced, as the log of either server does for a
//! lone client's put.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;

/// A put of 256 bytes with what the log says around it.
const RECORD: [u8; 400] = [b'r'; 400];
/// Room that is there beforehand: a log grows in steps, not with each entry.
const ROOM: usize = 4 << 20;
const PAGE: usize = 4096;
const TIME: Duration = Duration::from_millis(300);

/// The least that a log can do.
pub struct BareLog {
    file: File,
    n_records: AtomicUsize,
}

impl BareLog {
    pub fn create(folder: &Path) -> io::Result<BareLog> {
        let file = File::create(folder.join("log"))?;
        // Page by page: after one large write the system caches large pieces, and each small write into them costs more.
        for offset in (0..ROOM).step_by(PAGE) {
            file.write_all_at(&[0; PAGE], offset as u64)?;
        }
        file.sync_all()?;
        Ok(BareLog { file, n_records: AtomicUsize::new(0) })
    }

    /// Writes a record and syncs it; at the end of its room it begins anew.
    pub fn append(&self) -> io::Result<()> {
        let place = self.n_records.fetch_add(1, Ordering::Relaxed) % (ROOM / RECORD.len());
        self.file.write_all_at(&RECORD, (place * RECORD.len()) as u64)?;
        self.file.sync_data()
    }
}

/// Microseconds of the median write.
pub fn synced_write_us(folder: &Path) -> Result<f64> {
    let log = BareLog::create(folder)?;
    let (start, mut took) = (Instant::now(), Vec::new());
    while start.elapsed() < TIME {
        let begin = Instant::now();
        log.append()?;
        took.push(begin.elapsed());
    }
    took.sort_unstable();
    Ok(took[took.len() / 2].as_secs_f64() * 1e6)
}
