//! Chooses how to prepare the space ahead of the writer.
//!
//! A sync that writes a block for the first time also has to commit the file system's journal,
//! which takes a second round trip to the disk. Writing zeros beforehand avoids that, but writes the
//! log twice. That is a good trade only while syncs are slow and carry little, each and in total.

use std::time::Duration;

/// On a faster disk, clients do not notice the second round trip.
const SLOW_SYNC: Duration = Duration::from_millis(1);
/// What a typical cloud volume transfers in [`SLOW_SYNC`]. Writing more than this twice would cost
/// more time than it saves.
const SMALL_SYNC_BYTES: u64 = 128 << 10;
/// A tenth of such a volume's throughput. On a busy host, even a fast disk's syncs look slow, but they carry more than this.
const LIGHT_BYTES_PER_SECOND: f64 = 12.5e6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Preallocation {
    /// Reserve the blocks without writing them, as etcd does.
    Reserve,
    Zero,
}

/// The last 64 syncs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RecentSyncs {
    /// One bit for each sync, set if it was slow and small.
    slow_and_small: u64,
    /// Moving averages.
    mean_bytes: f64,
    mean_seconds: f64,
}

impl RecentSyncs {
    pub(super) fn record(&mut self, bytes: u64, took: Duration) {
        let is_slow_and_small = took >= SLOW_SYNC && bytes <= SMALL_SYNC_BYTES;
        self.slow_and_small = self.slow_and_small << 1 | u64::from(is_slow_and_small);
        let window = f64::from(u64::BITS);
        self.mean_bytes += (bytes as f64 - self.mean_bytes) / window;
        self.mean_seconds += (took.as_secs_f64() - self.mean_seconds) / window;
    }

    /// The choice that would have suited most of them.
    pub(super) fn preallocation(self) -> Preallocation {
        let is_slow = self.slow_and_small.count_ones() > u64::BITS / 2;
        let is_light = self.mean_bytes <= self.mean_seconds * LIGHT_BYTES_PER_SECOND;
        if is_slow && is_light { Preallocation::Zero } else { Preallocation::Reserve }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_are_written_only_while_most_syncs_are_slow_and_small() {
        let fast = Duration::from_micros(200);
        let busy = Duration::from_millis(2);
        let slow = Duration::from_millis(5);
        let mut syncs = RecentSyncs::default();
        for (n_syncs, bytes, took, expected) in [
            (100, 6_000, fast, Preallocation::Reserve),
            (10, 6_000, slow, Preallocation::Reserve),
            (30, 6_000, slow, Preallocation::Zero),
            (100, 40_000, slow, Preallocation::Zero),
            (100, 40_000, busy, Preallocation::Reserve),
            (100, 500_000, slow, Preallocation::Reserve),
        ] {
            (0..n_syncs).for_each(|_| syncs.record(bytes, took));
            assert_eq!(syncs.preallocation(), expected, "after {n_syncs} of {bytes} in {took:?}");
        }
    }
}
