//! Titles and value formatting for the cluster model's metrics.

use std::time::Duration;

use quorate_observe::Measure;

use super::{Unit, bytes, count, milliseconds, rate};

/// The metric's title, which is also its CSV header.
pub fn measure_title(measure: Measure) -> &'static str {
    match measure {
        Measure::DbSize => "DATABASE",
        Measure::DbInUse => "IN USE",
        Measure::Puts => "WRITES",
        Measure::Fsync => "FSYNC P99",
        Measure::Commit => "COMMIT P99",
        Measure::Read => "READ",
        Measure::RoundTrip => "RTT",
        Measure::Lag => "LAG",
        Measure::Memory => "MEMORY",
        Measure::OpenFiles => "FILES",
        Measure::Requests => "REQUESTS",
        Measure::SentBytes => "SENT TO CLIENTS PER SECOND",
    }
}

pub fn measure_unit(measure: Measure) -> Unit {
    match measure {
        Measure::DbSize | Measure::DbInUse | Measure::Memory | Measure::SentBytes => Unit::Bytes,
        Measure::Puts | Measure::Requests => Unit::PerSecond,
        Measure::Lag | Measure::OpenFiles => Unit::Count,
        Measure::Fsync | Measure::Commit | Measure::Read | Measure::RoundTrip => Unit::Seconds,
    }
}

pub fn measure_text(measure: Measure, value: f64) -> String {
    match measure_unit(measure) {
        Unit::Bytes => bytes(value as u64),
        Unit::PerSecond => format!("{}/s", rate(value)),
        Unit::Count => count(value as u64),
        Unit::Seconds => milliseconds(Duration::try_from_secs_f64(value).unwrap_or_default()),
    }
}

/// Finds a metric by name or unique prefix. `writes` is an alias for `puts`.
pub fn measure_of(word: &str) -> Option<Measure> {
    if word == "writes" {
        return Some(Measure::Puts);
    }
    let mut found = Measure::ALL.into_iter().filter(|measure| measure.label().starts_with(word));
    let first = found.next()?;
    (first.label() == word || found.next().is_none()).then_some(first)
}
