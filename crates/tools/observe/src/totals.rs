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
}

impl Totals {
    pub(super) fn of(scrape: &Scrape) -> Self {
        Self {
            fsync_p99: p99(scrape.fsync.as_ref()),
            commit_p99: p99(scrape.commit.as_ref()),
            failed_proposals: scrape.failed_proposals.unwrap_or_default() as u64,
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
