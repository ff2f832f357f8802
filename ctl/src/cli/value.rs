//! Flag value parsers with Go's syntax and error messages.

use std::time::Duration;

/// A signed Go integer literal, such as `-5`, `1_000` or `0x1f`.
pub fn int(text: &str) -> Result<i64, String> {
    crate::go::parse_int(text, 0)
}

/// An unsigned Go integer literal.
pub fn unsigned(text: &str) -> Result<u64, String> {
    crate::go::parse_uint(text, 0)
}

pub fn duration(text: &str) -> Result<Duration, String> {
    crate::go::parse_duration(text)
}
