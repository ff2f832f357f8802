//! The sizes that a member reports, and checks against its quota.
//!
//! In etcd, the size in use is about what a defragmentation would leave. No engine can measure that without reading all
//! its pages, so each keeps an estimate. Every rewrite shows how far off the estimate is, and corrects it from then on.

use super::engine::EngineSizes;

/// The size that an engine's file can reach while nearly empty, from preallocated pages and working space.
const FILE_FLOOR_BYTES: u64 = 2 * 1024 * 1024;

/// Sizes of the state on disk, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// Size of the database, including free pages (etcd's `dbSize`).
    pub total_bytes: u64,
    /// About what a defragmentation would leave of it (etcd's `dbSizeInUse`).
    pub in_use_bytes: u64,
    /// Size of the keys and values.
    pub data_bytes: u64,
}

impl Sizes {
    pub(super) fn new(sizes: EngineSizes, baseline: Baseline) -> Sizes {
        let in_use_bytes = baseline.correct(sizes.packed).max(sizes.data).min(sizes.total);
        Sizes { total_bytes: sizes.total, in_use_bytes, data_bytes: sizes.data }
    }

    /// The size that counts against the quota: the whole file including free pages, as in etcd. While the file is no
    /// larger than [`FILE_FLOOR_BYTES`], only the keys and values count, so that very small quotas also work.
    pub fn quota_bytes(&self) -> u64 {
        if self.total_bytes > FILE_FLOOR_BYTES { self.total_bytes } else { self.data_bytes }
    }

    /// The in-use size to report. Before the first flush the file holds only the engine's own pages. They are reported
    /// as in use, because etcd never reports 0.
    pub fn reported_in_use_bytes(&self) -> u64 {
        if self.in_use_bytes == 0 { self.total_bytes } else { self.in_use_bytes }
    }
}

/// The estimated and the actual size of a database when it was built. The default corrects nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Baseline {
    pub(super) packed: u64,
    pub(super) total: u64,
}

impl Baseline {
    /// Corrects the estimate `packed` by the error seen at the baseline. The correction shrinks with the data, but does
    /// not grow with it: in a small database it is mostly a fixed cost.
    fn correct(self, packed: u64) -> u64 {
        match packed.checked_sub(self.packed) {
            Some(growth) => self.total + growth,
            None => (u128::from(self.total) * u128::from(packed) / u128::from(self.packed)) as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_correction_shrinks_but_does_not_grow() {
        let baseline = Baseline { packed: 100, total: 300 };
        assert_eq!([0, 50, 100, 1000].map(|packed| baseline.correct(packed)), [0, 150, 300, 1200]);
        assert_eq!(Baseline::default().correct(70), 70);
    }
}
