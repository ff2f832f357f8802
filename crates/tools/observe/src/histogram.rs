//! Prometheus histograms: cumulative buckets, the delta between two samples, and quantiles.
//!
//! Quantiles follow Prometheus' `histogram_quantile`: linear interpolation within a bucket, and the highest finite
//! bound for anything above it.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::recurring::REPEATS;

/// Percentiles cover a minute, so that even an idle member has a few fsyncs in the window.
const WINDOW: Duration = Duration::from_secs(60);

/// One sample of a histogram as (upper bound, cumulative count) pairs. Bounds ascend, and the last is infinite.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<(Option<f64>, f64)>", into = "Vec<(Option<f64>, f64)>")]
pub struct Histogram {
    buckets: Vec<(f64, f64)>,
}

// JSON has no infinity, so the last bound is serialised as null.
impl From<Vec<(Option<f64>, f64)>> for Histogram {
    fn from(buckets: Vec<(Option<f64>, f64)>) -> Self {
        let bucket = |(bound, count): (Option<f64>, f64)| (bound.unwrap_or(f64::INFINITY), count);
        Self { buckets: buckets.into_iter().map(bucket).collect() }
    }
}

impl From<Histogram> for Vec<(Option<f64>, f64)> {
    fn from(histogram: Histogram) -> Self {
        let finite = |(bound, count): (f64, f64)| (Some(bound).filter(|b| b.is_finite()), count);
        histogram.buckets.into_iter().map(finite).collect()
    }
}

impl Histogram {
    /// Takes buckets in any order.
    pub fn new(mut buckets: Vec<(f64, f64)>) -> Self {
        buckets.sort_by(|a, b| a.0.total_cmp(&b.0));
        Self { buckets }
    }

    /// The observations since `earlier`. `None` if the counter was reset or the buckets differ.
    pub fn since(&self, earlier: &Self) -> Option<Self> {
        if self.buckets.len() != earlier.buckets.len() {
            return None;
        }
        let mut buckets = Vec::with_capacity(self.buckets.len());
        for ((bound, now), (old_bound, before)) in self.buckets.iter().zip(&earlier.buckets) {
            if bound != old_bound || now < before {
                return None;
            }
            buckets.push((*bound, now - before));
        }
        Some(Self { buckets })
    }

    pub fn count(&self) -> f64 {
        self.buckets.last().map_or(0.0, |(_, count)| *count)
    }

    /// The quantile `q` (0 to 1); `None` without observations.
    pub fn quantile(&self, q: f64) -> Option<f64> {
        let total = self.count();
        if total <= 0.0 {
            return None;
        }
        let rank = q * total;
        let at = self.buckets.iter().position(|(_, count)| *count >= rank)?;
        let (bound, count) = self.buckets[at];
        let (lower, below) = if at == 0 { (0.0, 0.0) } else { self.buckets[at - 1] };
        if bound.is_infinite() {
            return Some(lower);
        }
        let inside = count - below;
        let share = if inside > 0.0 { (rank - below) / inside } else { 1.0 };
        Some(lower + (bound - lower) * share)
    }
}

/// A sliding window of histogram samples.
#[derive(Debug, Default)]
pub struct HistogramWindow {
    readings: VecDeque<(Duration, Histogram)>,
}

impl HistogramWindow {
    /// Adds a sample and drops those older than [`WINDOW`], except the newest of them, so that the window stays full. A
    /// counter reset (a restart) clears the window.
    pub fn push(&mut self, at: Duration, reading: Histogram) {
        if let Some((_, last)) = self.readings.back()
            && reading.since(last).is_none()
        {
            self.readings.clear();
        }
        self.readings.push_back((at, reading));
        while self.readings.len() > 2 && at.saturating_sub(self.readings[1].0) >= WINDOW {
            self.readings.pop_front();
        }
    }

    /// The time between the oldest and the newest sample.
    pub fn span(&self) -> Duration {
        let ends = self.readings.front().zip(self.readings.back());
        ends.map_or(Duration::ZERO, |((from, _), (to, _))| to.saturating_sub(*from))
    }

    /// The estimated value of the third-slowest observation in the window, or zero if there are fewer.
    pub fn recurring(&self) -> Duration {
        let ends = self.readings.front().zip(self.readings.back());
        let count = ends.map_or(0.0, |((_, first), (_, last))| last.count() - first.count());
        let rank = count - REPEATS as f64 + 1.0;
        // The quantile aims just below the rank, so that rounding cannot select the next observation.
        let quantile = (rank >= 1.0).then(|| self.quantile((rank - 0.01) / count).ok());
        quantile.flatten().unwrap_or_default()
    }

    /// The quantile over the window.
    ///
    /// # Errors
    /// A lower-case reason why the quantile is unknown.
    pub fn quantile(&self, q: f64) -> Result<Duration, String> {
        let (Some((_, first)), Some((_, last))) = (self.readings.front(), self.readings.back())
        else {
            return Err("not in the member's metrics".into());
        };
        if self.readings.len() < 2 {
            return Err("waiting for a second sample".into());
        }
        let delta = last.since(first).ok_or("the counter was reset")?;
        let seconds = delta.quantile(q).ok_or("no recent writes")?;
        Duration::try_from_secs_f64(seconds).map_err(|_| "not a duration".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(counts: [f64; 4]) -> Histogram {
        let bounds = [0.001, 0.002, 0.004, f64::INFINITY];
        Histogram::new(bounds.into_iter().zip(counts).collect())
    }

    /// A window with a sample at each of the given seconds.
    fn window(samples: &[(u64, [f64; 4])]) -> HistogramWindow {
        let mut window = HistogramWindow::default();
        for (second, counts) in samples {
            window.push(Duration::from_secs(*second), reading(*counts));
        }
        window
    }

    /// The quantile is interpolated linearly within its bucket.
    #[test]
    fn quantile_interpolates_inside_the_bucket() {
        let histogram = reading([0.0, 100.0, 100.0, 100.0]);
        let p50 = histogram.quantile(0.5).unwrap();
        assert!((p50 - 0.0015).abs() < 1e-9, "{p50}");
    }

    /// A quantile above the highest finite bound is reported as that bound.
    #[test]
    fn quantile_above_the_last_bound_is_that_bound() {
        assert_eq!(reading([0.0, 0.0, 0.0, 9.0]).quantile(0.99), Some(0.004));
    }

    #[test]
    fn a_latency_recurs_from_the_third_observation() {
        let with = |fast: f64, slow: f64| {
            let counts = [fast, fast, fast + slow, fast + slow];
            window(&[(0, [0.0; 4]), (60, counts)]).recurring() > Duration::from_millis(2)
        };
        assert!(!with(0.0, 2.0) && !with(8.0, 2.0));
        assert!(with(0.0, 3.0) && with(8.0, 3.0));
    }

    /// An idle member has no percentile, which is not the same as 0.
    #[test]
    fn no_observations_no_quantile() {
        assert!(window(&[(0, [1.0; 4]), (1, [1.0; 4])]).quantile(0.99).is_err());
    }

    /// Slow fsyncs from before the window no longer affect the quantile.
    #[test]
    fn window_drops_old_observations() {
        let (slow, then_fast) = ([0.0, 0.0, 50.0, 50.0], [10.0, 10.0, 60.0, 60.0]);
        let p99 = window(&[(0, [0.0; 4]), (30, slow), (120, then_fast)]).quantile(0.99).unwrap();
        assert!(p99 <= Duration::from_millis(1), "{p99:?}");
    }

    /// A restart clears the window instead of producing a negative delta.
    #[test]
    fn restart_clears_the_window() {
        let window = window(&[(0, [5.0; 4]), (0, [1.0; 4])]);
        assert_eq!(window.quantile(0.99), Err("waiting for a second sample".into()));
    }
}
