//! Go's `strconv.ParseInt`, `ParseUint` and `ParseBool`, with their error texts.

use super::quote;
use quorate_input::NotInteger;
use std::num::{IntErrorKind, ParseIntError};

/// Parses a signed number in `radix`. With radix 0, the prefix selects the base, as in Go.
///
/// # Errors
/// Go's text, for example `strconv.ParseInt: parsing "x": invalid syntax`.
pub fn parse_int(text: &str, radix: u32) -> Result<i64, String> {
    let parsed = match radix {
        0 => quorate_input::parse_int(text),
        _ => i64::from_str_radix(text, radix).map_err(classify),
    };
    parsed.map_err(|error| error_text("ParseInt", text, error))
}

/// Parses an unsigned number in `radix`. A sign is invalid, as in Go.
pub fn parse_uint(text: &str, radix: u32) -> Result<u64, String> {
    let parsed = match radix {
        0 => quorate_input::parse_uint(text),
        _ if text.starts_with('+') => Err(NotInteger::Syntax),
        _ => u64::from_str_radix(text, radix).map_err(classify),
    };
    parsed.map_err(|error| error_text("ParseUint", text, error))
}

/// Parses a boolean in any of Go's spellings.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    quorate_input::parse_bool(text).ok_or_else(|| error_text("ParseBool", text, NotInteger::Syntax))
}

fn classify(error: ParseIntError) -> NotInteger {
    match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => NotInteger::Range,
        _ => NotInteger::Syntax,
    }
}

fn error_text(function: &str, text: &str, error: NotInteger) -> String {
    let reason = match error {
        NotInteger::Range => "value out of range",
        NotInteger::Syntax => "invalid syntax",
    };
    format!("strconv.{function}: parsing {}: {reason}", quote(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_match_go() {
        let text = "strconv.ParseInt: parsing \"x\": invalid syntax";
        assert_eq!(parse_int("x", 10), Err(text.to_owned()));
        let text = "strconv.ParseInt: parsing \"99999999999999999999\": value out of range";
        assert_eq!(parse_int("99999999999999999999", 10), Err(text.to_owned()));
        let text = "strconv.ParseUint: parsing \"-1\": invalid syntax";
        assert_eq!(parse_uint("-1", 16), Err(text.to_owned()));
        assert_eq!((parse_int("-0x1_0", 0), parse_uint("010", 0)), (Ok(-16), Ok(8)));
        assert_eq!(parse_bool("T"), Ok(true));
    }
}
