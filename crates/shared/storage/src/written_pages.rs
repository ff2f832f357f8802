//! Tracks which pages of a database file have been written. An engine may extend its file far in advance. Pages that it
//! has never written do not count against the quota.
//!
//! The file system cannot say which pages those are: a copy can fill the holes, and compression can make new ones. The
//! engine therefore stores this bitmap in the database.

use parking_lot::Mutex;
use quorate_etcd_files::disk::File;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

const PAGE: u64 = 4096;
/// The part of the file that one word of the bitmap covers.
const WORD_BYTES: u64 = 64 * PAGE;

#[derive(Debug, Default)]
pub(super) struct WrittenPages {
    bitmap: Mutex<Bitmap>,
    count: AtomicU64,
}

#[derive(Debug, Default)]
struct Bitmap {
    /// One bit for each page.
    words: Vec<u64>,
    /// The numbers of the words that may differ from the stored ones.
    changed: BTreeSet<u64>,
}

impl Bitmap {
    fn word(&self, number: u64) -> u64 {
        self.words.get(number as usize).copied().unwrap_or(0)
    }

    /// Sets `bits` in a word, and returns how many of them are new.
    fn set(&mut self, number: u64, bits: u64) -> u64 {
        let new = bits & !self.word(number);
        if new != 0 {
            self.words.resize(self.words.len().max(number as usize + 1), 0);
            self.words[number as usize] |= new;
        }
        new.count_ones().into()
    }
}

/// The bits of word `number` whose pages are in a file of `length` bytes.
fn bits_within(length: u64, number: u64) -> u64 {
    match length.div_ceil(PAGE).saturating_sub(number.saturating_mul(64)) {
        n_pages @ 0..64 => (1 << n_pages) - 1,
        _ => u64::MAX,
    }
}

impl WrittenPages {
    /// Marks these bytes as written.
    pub(super) fn mark_written(&self, bytes: Range<u64>) {
        let mut bitmap = self.bitmap.lock();
        for page in bytes.start / PAGE..bytes.end.div_ceil(PAGE) {
            if bitmap.set(page / 64, 1 << (page % 64)) > 0 {
                bitmap.changed.insert(page / 64);
                self.count.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Records that the file's length was set to `length`.
    pub(super) fn truncate(&self, length: u64) {
        let Bitmap { words, changed } = &mut *self.bitmap.lock();
        for (number, word) in (0..).zip(words) {
            let lost = *word & !bits_within(length, number);
            if lost != 0 {
                *word &= !lost;
                changed.insert(number);
                self.count.fetch_sub(lost.count_ones().into(), Ordering::Relaxed);
            }
        }
    }

    /// Bytes of all written pages.
    pub(super) fn bytes(&self) -> u64 {
        self.count.load(Ordering::Relaxed) * PAGE
    }

    /// The number and the bits of each word that has changed since the last call.
    pub(super) fn take_changes(&self) -> Vec<(u64, u64)> {
        let mut bitmap = self.bitmap.lock();
        let changed = std::mem::take(&mut bitmap.changed);
        changed.into_iter().map(|number| (number, bitmap.word(number))).collect()
    }

    /// Loads the `stored` words. They lack the pages of the last commit, and those that an earlier release wrote, so any
    /// other page of `file` also counts unless it holds only zeros.
    pub(super) fn load(&self, stored: &[(u64, u64)], file: &dyn File) -> io::Result<()> {
        let length = file.len()?;
        for &(number, bits) in stored {
            let mut bitmap = self.bitmap.lock();
            let kept = bits & bits_within(length, number);
            self.count.fetch_add(bitmap.set(number, kept), Ordering::Relaxed);
            if kept != bits {
                bitmap.changed.insert(number);
            }
        }
        // Holes hold only zeros, so they need not be read.
        let words = |range: Range<u64>| range.start / WORD_BYTES..range.end.div_ceil(WORD_BYTES);
        let numbers: BTreeSet<u64> = file.data_ranges()?.into_iter().flat_map(words).collect();
        let mut buffer = vec![0; WORD_BYTES as usize];
        for number in numbers {
            let unknown = bits_within(length, number) & !self.bitmap.lock().word(number);
            if unknown == 0 {
                continue;
            }
            let start = number * WORD_BYTES;
            let pages = &mut buffer[..(length - start).min(WORD_BYTES) as usize];
            // A bad sector matters only if the engine needs it.
            if file.read_exact_at(pages, start).is_err() {
                continue;
            }
            for (at, page) in (start..).step_by(PAGE as usize).zip(pages.chunks(PAGE as usize)) {
                if *page != [0; PAGE as usize][..page.len()] {
                    self.mark_written(at..at + 1);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A page counts once as soon as it has any data, and stops counting when it is truncated away.
    #[test]
    fn pages_count_once() {
        let written = WrittenPages::default();
        written.mark_written(0..1);
        written.mark_written(100..4096);
        written.mark_written(4095..4097);
        written.mark_written(64 * PAGE..200 * PAGE);
        assert_eq!(written.bytes(), 138 * PAGE);
        written.truncate(300 * PAGE);
        assert_eq!(written.bytes(), 138 * PAGE);
        written.truncate(128 * PAGE);
        assert_eq!(written.bytes(), 66 * PAGE);
        written.truncate(65 * PAGE + 1);
        assert_eq!(written.bytes(), 4 * PAGE);
        written.truncate(0);
        assert_eq!(written.bytes(), 0);
    }

    /// A stored page counts even if it holds zeros, but not if it is beyond the end of the file.
    #[test]
    fn stored_and_nonzero_pages_count() {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&vec![0; 100 * PAGE as usize], 0).unwrap();
        file.write_all_at(&[1], 71 * PAGE - 1).unwrap();
        let written = WrittenPages::default();
        written.load(&[(0, 0b11), (1, 1 << 36), (u64::MAX, 1)], &file).unwrap();
        assert_eq!(written.bytes(), 3 * PAGE);
        assert_eq!(written.take_changes(), [(1, 1 << 6), (u64::MAX, 0)]);
        assert_eq!(written.take_changes(), []);
    }
}
