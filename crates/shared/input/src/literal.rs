//! Integers and booleans as Go's `flag` and `pflag` packages parse them (`strconv` with base 0).

/// Why a text is not an integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotInteger {
    /// It is not a Go integer literal.
    Syntax,
    /// It does not fit into 64 bits.
    Range,
}

/// Parses an unsigned integer such as `10`, `1_000`, `0x1f`, `0b1`, `0o17` or `017`. A sign is not allowed.
///
/// # Errors
/// Go would reject the text.
pub fn parse_uint(text: &str) -> Result<u64, NotInteger> {
    let (radix, digits) = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &text[2..]),
        [b'0', b'o' | b'O', ..] => (8, &text[2..]),
        [b'0', b'b' | b'B', ..] => (2, &text[2..]),
        [b'0', ..] => (8, text),
        _ => (10, text),
    };
    // An underscore separates two digits, or the prefix from the first digit.
    let has_stray_underscore = text.split('_').any(str::is_empty);
    let digits = digits.replace('_', "");
    if has_stray_underscore || digits.is_empty() || !digits.chars().all(|c| c.is_digit(radix)) {
        return Err(NotInteger::Syntax);
    }
    u64::from_str_radix(&digits, radix).map_err(|_| NotInteger::Range)
}

/// Parses an integer like [`parse_uint`], with an optional sign.
///
/// # Errors
/// Go would reject the text.
pub fn parse_int(text: &str) -> Result<i64, NotInteger> {
    let magnitude = i128::from(parse_uint(text.strip_prefix(['-', '+']).unwrap_or(text))?);
    let value = if text.starts_with('-') { -magnitude } else { magnitude };
    i64::try_from(value).map_err(|_| NotInteger::Range)
}

/// Parses a boolean; `None` if Go would reject the text.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Prefixes, underscores, signs and limits follow `strconv`.
    #[test]
    fn integers_parse_as_in_go() {
        for text in ["15", "1_5", "0xf", "0X_F", "0o17", "017", "0_17", "0b11_11", "+15"] {
            assert_eq!(parse_int(text), Ok(15), "{text}");
        }
        for text in ["", "-", "_1", "1_", "1__0", "0x", "0x_", "0_x1", "08", "0x+1", "--1", "1e3"] {
            assert_eq!(parse_int(text), Err(NotInteger::Syntax), "{text}");
        }
        assert_eq!(parse_int("-0x8000000000000000"), Ok(i64::MIN));
        assert_eq!(parse_int("0x8000000000000000"), Err(NotInteger::Range));
        assert_eq!(parse_uint("0"), Ok(0));
        assert_eq!(parse_uint("+1"), Err(NotInteger::Syntax));
        assert_eq!(parse_uint("18446744073709551616"), Err(NotInteger::Range));
    }
}
