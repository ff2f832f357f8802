//! Parses durations such as `90m` or `7d 12h`. A day has 24 hours.

use jiff::SignedDuration;

const EXPECTED: &str = "expected a number and a unit, such as 90s, 15m, 26h or 7d";
/// The limit of every timeout and interval. After a day, an unfinished backup counts as abandoned.
pub const SECONDS_MAX: u64 = 86_400;
/// The limit of every age, so that no date overflows.
pub(super) const DAYS_MAX: i64 = 36_500;

pub fn parse_duration(text: &str) -> Result<SignedDuration, String> {
    let span: jiff::Span = text.parse().map_err(|_: jiff::Error| EXPECTED.to_owned())?;
    match span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()) {
        Ok(duration) if duration.is_negative() => {
            Err("the duration must not be negative".to_owned())
        }
        Ok(duration) if duration > SignedDuration::from_hours(24 * DAYS_MAX) => {
            Err(format!("the duration must not exceed {DAYS_MAX}d"))
        }
        converted => converted.map_err(|error| error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_durations() {
        let hours = |text: &str| parse_duration(text).map(|duration| duration.as_hours());
        assert_eq!(hours("36h"), Ok(36));
        assert_eq!(hours("7d 12h"), Ok(180));
        assert!(hours("-1h").is_err() && hours("soon").is_err());
        assert!(hours("36500d").is_ok() && hours("36501d").is_err());
    }
}
