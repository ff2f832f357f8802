//! The limits that backup settings add to [`quorate_input::duration`].

use std::time::Duration;

use jiff::SignedDuration;
use quorate_input::{DurationError, duration};

/// The limit of every timeout and interval. After a day, an unfinished backup counts as abandoned.
pub const SECONDS_MAX: u64 = 86_400;

/// Each interval costs requests to the cluster and the store.
const DELTA_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// A period of zero is how gardener's etcd-backup-restore turns deltas off.
pub fn is_off(value: &str) -> bool {
    let value = value.trim();
    ["off", "none", "0"].iter().any(|word| value.eq_ignore_ascii_case(word))
        || parse_duration(value).is_ok_and(|period| period.is_zero())
}

/// `None` turns recording off.
pub fn parse_delta_interval(text: &str) -> Result<Option<Duration>, String> {
    if is_off(text) {
        return Ok(None);
    }
    parse_at_least(DELTA_INTERVAL_MIN, text).map(Some)
}

pub fn parse_at_least(min: Duration, text: &str) -> Result<Duration, String> {
    let interval = duration(text).map_err(|error| error.to_string())?;
    if (min..=Duration::from_secs(SECONDS_MAX)).contains(&interval) {
        Ok(interval)
    } else {
        Err(format!("must be between {min:?} and 24h"))
    }
}

/// Parses a duration for arithmetic with timestamps.
pub fn parse_duration(text: &str) -> Result<SignedDuration, DurationError> {
    SignedDuration::try_from(duration(text)?).map_err(|_| DurationError::TooLong)
}

/// For settings that decide which backups are kept or restored. Whoever writes `--keep-within 7` does not mean seconds.
pub fn parse_with_unit(text: &str) -> Result<SignedDuration, DurationError> {
    if text.parse::<f64>().is_ok() {
        return Err(DurationError::Malformed);
    }
    parse_duration(text)
}

/// Parses a timeout into whole seconds, from `MIN` to [`SECONDS_MAX`].
pub fn parse_seconds<const MIN: u64>(text: &str) -> Result<u64, String> {
    let whole = duration(text).ok().filter(|timeout| timeout.subsec_nanos() == 0);
    whole
        .map(|timeout| timeout.as_secs())
        .filter(|seconds| (MIN..=SECONDS_MAX).contains(seconds))
        .ok_or_else(|| format!("expected {MIN}..={SECONDS_MAX} whole seconds, such as 90 or 15m"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_needs_a_unit() {
        assert_eq!(parse_with_unit("7d 12h"), Ok(SignedDuration::from_hours(180)));
        assert_eq!(parse_with_unit("7"), Err(DurationError::Malformed));
        assert_eq!(parse_duration("7"), Ok(SignedDuration::from_secs(7)));
    }

    #[test]
    fn timeouts_are_whole_seconds_within_limits() {
        assert_eq!(parse_seconds::<1>("90"), Ok(90));
        assert_eq!(parse_seconds::<1>("15m"), Ok(900));
        assert_eq!(parse_seconds::<0>("0"), Ok(0));
        for text in ["0", "1500ms", "25h", "soon"] {
            assert!(parse_seconds::<1>(text).is_err(), "{text}");
        }
    }
}
