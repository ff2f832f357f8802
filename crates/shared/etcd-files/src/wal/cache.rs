//! Keeps the result of scanning a log, for a command that opens the same member several times.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use super::frame::HEADER;
use super::reader::Tail;
use super::salvage::SalvagedLog;
use super::segment::list_segments;
use crate::disk::{Disk, OsDisk};
use crate::error::Result;

/// The path, size and modification time of each segment.
type Fingerprint = Vec<(PathBuf, u64, SystemTime)>;

/// The positions of the entries in the last undamaged log that was read. An entry that is used is
/// still read from the disk, and verified again.
#[derive(Debug, Default)]
pub struct LogCache(Mutex<Option<(Fingerprint, SalvagedLog)>>);

impl LogCache {
    pub const fn new() -> LogCache {
        LogCache(Mutex::new(None))
    }

    /// Whether the log in `dir` has been read without damage, and its files have not changed since.
    pub fn contains(&self, dir: &Path) -> bool {
        let cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cached.as_ref().is_some_and(|(earlier, _)| fingerprint(dir).as_ref() == Some(earlier))
    }

    pub(crate) fn read(&self, dir: &Path) -> Result<SalvagedLog> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let current = fingerprint(dir);
        if let Some((earlier, log)) = &*cached
            && current.as_ref() == Some(earlier)
            && log.tail.as_ref().is_some_and(is_still_the_end)
        {
            return Ok(log.clone());
        }
        let log = SalvagedLog::read(dir)?;
        *cached = current.filter(|_| log.damage.is_empty()).map(|current| (current, log.clone()));
        Ok(log)
    }
}

fn fingerprint(dir: &Path) -> Option<Fingerprint> {
    let segments = list_segments(&OsDisk, dir).ok()?.into_iter().map(|segment| {
        let metadata = segment.path.metadata().ok()?;
        Some((segment.path, metadata.len(), metadata.modified().ok()?))
    });
    segments.collect()
}

/// Segments are preallocated and file times are coarse, so the fingerprint can miss an append.
fn is_still_the_end(tail: &Tail) -> bool {
    let (file, mut next) = (OsDisk.open_read(&tail.segment.path), [0; HEADER]);
    file.and_then(|file| file.read_exact_at(&mut next, tail.offset)).is_ok() && next == [0; HEADER]
}
