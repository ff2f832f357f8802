//! The disk baseline: the latency of a small synced write, which either server's WAL needs for a single-client put.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;

/// A 256-byte put plus WAL overhead.
const RECORD: [u8; 400] = [b'r'; 400];
/// Preallocated, like a WAL segment.
const FILE_BYTES: usize = 4 << 20;
const PAGE: usize = 4096;
const MEASURE_FOR: Duration = Duration::from_millis(300);

/// A minimal WAL.
pub struct BareLog {
    file: File,
    n_records: AtomicUsize,
}

impl BareLog {
    pub fn create(dir: &Path) -> io::Result<BareLog> {
        let file = File::create(dir.join("log"))?;
        // Write page by page. One large write would create large page-cache folios, which make small writes slower.
        for offset in (0..FILE_BYTES).step_by(PAGE) {
            file.write_all_at(&[0; PAGE], offset as u64)?;
        }
        file.sync_all()?;
        Ok(BareLog { file, n_records: AtomicUsize::new(0) })
    }

    /// Writes and syncs a record, wrapping around at the end of the file.
    pub fn append(&self) -> io::Result<()> {
        let slot = self.n_records.fetch_add(1, Ordering::Relaxed) % (FILE_BYTES / RECORD.len());
        self.file.write_all_at(&RECORD, (slot * RECORD.len()) as u64)?;
        self.file.sync_data()
    }
}

/// The median latency of a synced write, in microseconds.
pub fn synced_write_us(dir: &Path) -> Result<f64> {
    let log = BareLog::create(dir)?;
    let (start, mut latencies) = (Instant::now(), Vec::new());
    while start.elapsed() < MEASURE_FOR {
        let begin = Instant::now();
        log.append()?;
        latencies.push(begin.elapsed());
    }
    latencies.sort_unstable();
    Ok(latencies[latencies.len() / 2].as_secs_f64() * 1e6)
}
