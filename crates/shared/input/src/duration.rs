//! Parses durations: [`duration`] for our own settings, and [`parse_duration`] for those that must behave as in etcd.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// The longest duration, so that no date or deadline overflows.
pub const DAYS_MAX: i64 = 36_500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    #[error("expected a number and a unit, such as 500ms, 90s, 15m, 26h or 7d")]
    Malformed,
    #[error("the duration must not be negative")]
    Negative,
    #[error("the duration must not exceed {DAYS_MAX}d")]
    TooLong,
}

/// Parses Go's syntax (`1h30m`), days and weeks (`7d 12h`, `2 weeks`), or a number of seconds. A day has 24 hours.
pub fn duration(text: &str) -> Result<Duration, DurationError> {
    let nanos = match parse_duration(text) {
        Err(NotDuration::MissingUnit) if !text.contains(char::is_alphabetic) => {
            parse_duration(&format!("{text}s")).ok()
        }
        parsed => parsed.ok(),
    };
    let signed = match nanos {
        Some(nanos) => SignedDuration::from_nanos(nanos),
        None => text
            .parse::<Span>()
            .and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()))
            .map_err(|_| DurationError::Malformed)?,
    };
    if signed > SignedDuration::from_hours(24 * DAYS_MAX) {
        return Err(DurationError::TooLong);
    }
    Duration::try_from(signed).map_err(|_| DurationError::Negative)
}

/// Why a text is not a duration. Callers turn this into a message that names the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotDuration<'a> {
    /// Invalid syntax, or above Go's limit of 292 years.
    Malformed,
    MissingUnit,
    UnknownUnit(&'a str),
}

/// Returns nanoseconds, like Go's `time.ParseDuration`: `1h0m0s`, `100ms`, `-1.5s`, `1µs`. Only `0` may omit the unit.
pub fn parse_duration(text: &str) -> Result<i64, NotDuration<'_>> {
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" {
        return Ok(0);
    }
    if rest.is_empty() {
        return Err(NotDuration::Malformed);
    }
    let mut nanos = 0_i128;
    while !rest.is_empty() {
        let number_end = rest.find(|c| !is_number_char(c)).unwrap_or(rest.len());
        let (whole, fraction) = split_number(&rest[..number_end]).ok_or(NotDuration::Malformed)?;
        rest = &rest[number_end..];
        let unit_end = rest.find(is_number_char).unwrap_or(rest.len());
        let unit = unit_nanos(&rest[..unit_end])?;
        let part = whole * unit + fraction * unit / 10_i128.pow(FRACTION_DIGITS as u32);
        nanos = nanos.saturating_add(part);
        rest = &rest[unit_end..];
    }
    let nanos = if text.starts_with('-') { -nanos } else { nanos };
    i64::try_from(nanos).map_err(|_| NotDuration::Malformed)
}

/// Digits after the decimal point that are read; further ones are far below a nanosecond.
const FRACTION_DIGITS: usize = 18;

/// Returns the integer part and the scaled fraction. Floating point would lose nanoseconds of long durations.
fn split_number(number: &str) -> Option<(i128, i128)> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
        return None;
    }
    let whole: u64 = format!("0{whole}").parse().ok()?;
    let fraction = format!("{fraction:0<FRACTION_DIGITS$.FRACTION_DIGITS$}").parse().ok()?;
    Some((whole.into(), fraction))
}

fn is_number_char(c: char) -> bool {
    c.is_ascii_digit() || c == '.'
}

fn unit_nanos(unit: &str) -> Result<i128, NotDuration<'_>> {
    Ok(match unit {
        "ns" => 1,
        // U+00B5 micro sign and U+03BC Greek mu are both in use.
        "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        "" => return Err(NotDuration::MissingUnit),
        unknown => return Err(NotDuration::UnknownUnit(unknown)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_take_go_syntax_days_and_bare_seconds() {
        let day = 86_400_000;
        for (text, millis) in [
            ("0", 0),
            ("2", 2_000),
            ("0.5", 500),
            ("500ms", 500),
            ("1.5m30s", 120_000),
            ("10 minutes", 600_000),
            ("PT1H", 3_600_000),
            ("7d 12h", 7 * day + day / 2),
            ("2w", 14 * day),
            ("36500d", 36_500 * day),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "soon", "1m5", "3 parsecs", "1e3", "1 month"] {
            assert_eq!(duration(text), Err(DurationError::Malformed), "{text}");
        }
        for text in ["-1", "-1h", "-1d"] {
            assert_eq!(duration(text), Err(DurationError::Negative), "{text}");
        }
        assert_eq!(duration("36501d"), Err(DurationError::TooLong));
    }

    #[test]
    fn durations_parse_as_in_go() {
        assert_eq!(parse_duration("1h0m0.5s"), Ok(3_600_500_000_000));
        assert_eq!(parse_duration("-1.5ms"), Ok(-1_500_000));
        assert_eq!(parse_duration("+2\u{b5}s3ns"), Ok(2_003));
        assert_eq!(parse_duration("2\u{3bc}s"), Ok(2_000));
        assert_eq!(parse_duration("-0"), Ok(0));
        assert_eq!(parse_duration("2562047h47m16.854775807s"), Ok(i64::MAX));
        assert_eq!(parse_duration("1.s.9ns"), Ok(1_000_000_000));
        for malformed in ["", "-", "s", "1.2.3s", "--1s", "2562048h"] {
            assert_eq!(parse_duration(malformed), Err(NotDuration::Malformed), "{malformed}");
        }
        assert_eq!(parse_duration("1s5"), Err(NotDuration::MissingUnit));
        assert_eq!(parse_duration("1 s"), Err(NotDuration::UnknownUnit(" s")));
    }
}
