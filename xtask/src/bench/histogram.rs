//! A mergeable latency histogram whose buckets are at most 1/32 of their value wide.

/// Buckets per power of two: 2^5. Values below 64 each have their own bucket.
const PER_DOUBLING: u64 = 32;
const BUCKETS: usize = 32 * 60;

/// Counts of latencies in microseconds.
#[derive(Clone)]
pub struct Histogram {
    counts: Vec<u32>,
    n: u64,
}

impl Default for Histogram {
    fn default() -> Self {
        Self { counts: vec![0; BUCKETS], n: 0 }
    }
}

impl Histogram {
    pub fn record(&mut self, micros: u64) {
        self.counts[bucket(micros)] += 1;
        self.n += 1;
    }

    pub fn merge(&mut self, other: &Self) {
        for (mine, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *mine += theirs;
        }
        self.n += other.n;
    }

    pub fn count(&self) -> u64 {
        self.n
    }

    /// The quantile `share` (0 to 1), or 0 if the histogram is empty.
    pub fn percentile(&self, share: f64) -> u64 {
        // The cast to `f64` is exact, because a benchmark's counts stay far below 2^52.
        let target = ((self.n as f64 * share).ceil() as u64).max(1);
        let mut seen = 0;
        for (index, count) in self.counts.iter().enumerate() {
            seen += u64::from(*count);
            if seen >= target {
                return lower_bound(index as u64);
            }
        }
        0
    }
}

/// Keeps the six highest significant bits of `value`. Each lower bit that is dropped adds one doubling to the index.
fn bucket(value: u64) -> usize {
    let shift = u64::from(63 - (value | 1).leading_zeros()).saturating_sub(5);
    let index = shift * PER_DOUBLING + (value >> shift);
    usize::try_from(index).map_or(BUCKETS - 1, |index| index.min(BUCKETS - 1))
}

fn lower_bound(bucket: u64) -> u64 {
    if bucket < 2 * PER_DOUBLING {
        return bucket;
    }
    let shift = bucket / PER_DOUBLING - 1;
    (bucket - shift * PER_DOUBLING) << shift
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_narrow() {
        for value in (0..5_000).chain([65_535, 65_536, 1_000_000, 123_456_789]) {
            let low = lower_bound(bucket(value) as u64);
            assert!(low <= value && value - low <= value / 32, "{value} in bucket of {low}");
        }
    }

    #[test]
    fn percentiles_are_right() {
        let (mut a, mut b) = (Histogram::default(), Histogram::default());
        (1..=500).for_each(|v| a.record(v));
        (501..=1000).for_each(|v| b.record(v));
        a.merge(&b);
        assert_eq!(a.count(), 1000);
        assert!((480..=500).contains(&a.percentile(0.5)));
        assert!((960..=990).contains(&a.percentile(0.99)));
        assert_eq!(Histogram::default().percentile(0.5), 0);
    }
}
