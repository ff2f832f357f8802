//! Statistics derived from a member's counters since it started, so that a one-shot check needs no history.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::snapshot::value_ms;
use super::{Histogram, Scrape, Value};

/// Fewer observations than this have no meaningful 99th percentile.
const OBSERVATIONS_MIN: f64 = 100.0;

/// A member's statistics since it started.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Totals {
    #[serde(rename = "fsync_p99_ms", with = "value_ms")]
    pub fsync_p99: Value<Duration>,
    #[serde(rename = "commit_p99_ms", with = "value_ms")]
    pub commit_p99: Value<Duration>,
    pub failed_proposals: u64,
    /// Whether it has compacted, but no more often than it was defragmented, as after a recovery from NOSPACE.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub compacts_only_to_reclaim: bool,
}

impl Totals {
    pub(super) fn of(scrape: &Scrape) -> Self {
        Self {
            fsync_p99: p99(scrape.fsync.as_ref()),
            commit_p99: p99(scrape.commit.as_ref()),
            failed_proposals: scrape.failed_proposals.unwrap_or_default() as u64,
            compacts_only_to_reclaim: scrape
                .compactions_finished
                .zip(scrape.defragmentations)
                .is_some_and(|(compactions, defragmentations)| {
                    (1.0..=defragmentations).contains(&compactions)
                }),
        }
    }
}

fn p99(histogram: Option<&Histogram>) -> Value<Duration> {
    let seconds = histogram
        .filter(|histogram| histogram.count() >= OBSERVATIONS_MIN)
        .and_then(|histogram| histogram.quantile(0.99));
    let p99 = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    p99.map_or_else(|| Value::unknown("too few writes since the member started"), Value::Known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regular_compactions_outnumber_defragmentations() {
        for (compactions, defragmentations, expected) in
            [(1.0, 1.0, true), (0.0, 1.0, false), (1.0, 0.0, false), (288.0, 1.0, false)]
        {
            let scrape = Scrape {
                compactions_finished: Some(compactions),
                defragmentations: Some(defragmentations),
                ..Scrape::default()
            };
            assert_eq!(Totals::of(&scrape).compacts_only_to_reclaim, expected);
        }
    }
}
