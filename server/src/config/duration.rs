//! Parses non-negative durations in Go's syntax.

use std::time::Duration;

/// Returns `None` if Go would reject the duration or if it is negative.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let nanos = quorate_input::parse_duration(text).ok()?;
    u64::try_from(nanos).ok().map(Duration::from_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_forms() {
        assert_eq!(parse_duration("1h0m0s"), Some(Duration::from_secs(3600)));
        assert_eq!(parse_duration("100ms"), Some(Duration::from_millis(100)));
        assert_eq!(parse_duration("1\u{b5}s"), Some(Duration::from_micros(1)));
        assert_eq!(parse_duration("1.5s"), Some(Duration::from_millis(1500)));
        assert_eq!(parse_duration("0"), Some(Duration::ZERO));
        for bad in ["", "5", "-1s", "s", "1x", "1 s"] {
            assert_eq!(parse_duration(bad), None, "{bad}");
        }
    }
}
