//! Go's `strconv.ParseInt`, `ParseUint` and `ParseBool`, with their error texts.

use super::quote;
use quorate_input::NotInteger;
use std::num::IntErrorKind;

/// Parses a signed number in `radix`. With radix 0, the prefix selects the base, as in Go.
///
/// # Errors
/// Go's text, for example `strconv.ParseInt: parsing "x": invalid syntax`.
pub fn parse_int(text: &str, radix: u32) -> Result<i64, String> {
    if radix == 0 {
        return quorate_input::parse_int(text)
            .map_err(|error| literal_error("ParseInt", text, error));
    }
    i64::from_str_radix(text, radix).map_err(|error| number_error("ParseInt", text, error.kind()))
}

/// Parses an unsigned number in `radix`. A sign is invalid, as in Go.
pub fn parse_uint(text: &str, radix: u32) -> Result<u64, String> {
    if radix == 0 {
        return quorate_input::parse_uint(text)
            .map_err(|error| literal_error("ParseUint", text, error));
    }
    if text.starts_with('+') {
        return Err(number_error("ParseUint", text, &IntErrorKind::InvalidDigit));
    }
    u64::from_str_radix(text, radix).map_err(|error| number_error("ParseUint", text, error.kind()))
}

/// Parses a boolean in any of Go's spellings.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    let invalid = || number_error("ParseBool", text, &IntErrorKind::InvalidDigit);
    quorate_input::parse_bool(text).ok_or_else(invalid)
}

fn literal_error(function: &str, text: &str, error: NotInteger) -> String {
    let kind = match error {
        NotInteger::Syntax => IntErrorKind::InvalidDigit,
        NotInteger::Range => IntErrorKind::PosOverflow,
    };
    number_error(function, text, &kind)
}

fn number_error(function: &str, text: &str, kind: &IntErrorKind) -> String {
    let reason = match kind {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => "value out of range",
        _ => "invalid syntax",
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
