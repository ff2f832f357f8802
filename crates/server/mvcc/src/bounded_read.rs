//! Reads with a work limit. A read that exceeds the limit is abandoned, so that the caller can repeat it on a thread
//! where a large read delays no other request.
//!
//! A request does not reveal its cost: `limit = 1` can still count, filter and sort the whole range. The work is
//! therefore metered as it runs.

use super::{MvccError, ReadView, Store};
use quorate_proto::errors::EtcdError;
use std::cell::Cell;

/// Index entries that a bounded read may visit: about 100 µs.
const KEYS_MAX: usize = 2048;
/// Rows that a bounded read may fetch.
const ROWS_MAX: usize = 256;
/// Bytes of keys and rows after which a bounded read fetches no more.
const BYTES_MAX: usize = 1 << 20;
/// Rows fetched between two checks of [`BYTES_MAX`]. Their size is only known afterwards.
pub(super) const ROWS_PER_CHECK: usize = 16;

/// The work that one bounded read has done so far.
#[derive(Debug, Default)]
pub(super) struct Meter {
    keys: Cell<usize>,
    rows: Cell<usize>,
    bytes: Cell<usize>,
    ranges: Cell<u64>,
    is_exceeded: Cell<bool>,
}

impl Meter {
    /// Accounts for index entries; false if the read must stop.
    pub(super) fn admit_keys(&self, n: usize) -> bool {
        self.keys.set(self.keys.get() + n);
        self.check(self.keys.get() <= KEYS_MAX)
    }

    /// Whether `n` more rows would be admitted. If not, the read must stop.
    pub(super) fn expect_rows(&self, n: usize) -> bool {
        self.check(self.rows.get() + n <= ROWS_MAX)
    }

    /// Accounts for rows before they are fetched. The error only aborts the read; no client sees it.
    pub(super) fn admit_rows(&self, n: usize) -> Result<(), MvccError> {
        self.rows.set(self.rows.get() + n);
        match self.check(self.rows.get() <= ROWS_MAX) {
            true => Ok(()),
            false => Err(EtcdError::TooManyRequests.into()),
        }
    }

    pub(super) fn add_bytes(&self, n: usize) {
        self.bytes.set(self.bytes.get() + n);
    }

    pub(super) fn add_range(&self) {
        self.ranges.set(self.ranges.get() + 1);
    }

    /// Returns whether the read may continue. Once a bound is exceeded, it stays exceeded.
    fn check(&self, is_within: bool) -> bool {
        if !is_within || self.bytes.get() > BYTES_MAX {
            self.is_exceeded.set(true);
        }
        !self.is_exceeded.get()
    }
}

/// The outcome of [`Store::read_bounded`].
#[derive(Debug)]
pub enum BoundedRead<T> {
    /// The same result as [`Store::read`] gives.
    Done(Result<T, MvccError>),
    /// The read needs more work than the bounds allow.
    TooLarge,
}

impl Store {
    /// Like [`Store::read`], but within fixed bounds on keys, rows and bytes. It may wait for the disk.
    pub fn read_bounded<T>(
        &self,
        read: impl Fn(&ReadView<'_>) -> Result<T, MvccError>,
    ) -> BoundedRead<T> {
        let meter = Meter::default();
        let outcome = self.read_metered(Some(&meter), read);
        self.classify_outcome(&meter, outcome)
    }

    /// Like [`Store::read_bounded`], but returns `None` instead of waiting for the disk.
    pub fn read_nonblocking<T>(
        &self,
        read: impl Fn(&ReadView<'_>) -> Result<T, MvccError>,
    ) -> Option<BoundedRead<T>> {
        let meter = Meter::default();
        let outcome = quorate_storage::nonblocking(|| self.read_metered(Some(&meter), read))?;
        Some(self.classify_outcome(&meter, outcome))
    }

    fn classify_outcome<T>(&self, meter: &Meter, outcome: Result<T, MvccError>) -> BoundedRead<T> {
        if meter.is_exceeded.get() {
            return BoundedRead::TooLarge;
        }
        // Counted only now: an abandoned attempt is repeated, and must not appear twice in the metrics.
        self.counters.ranges.add(meter.ranges.get());
        BoundedRead::Done(outcome)
    }
}
