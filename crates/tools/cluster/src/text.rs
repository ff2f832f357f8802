//! Text for people: durations, sizes, and data from a cluster escaped so that a terminal displays it instead of interpreting it.

use std::time::Duration;

use jiff::Timestamp;

/// Renders a key, name or prefix on one line. Everything unprintable is escaped, so no raw byte reaches the terminal
/// and no two keys look the same.
pub fn printable(bytes: &[u8]) -> String {
    let mut shown = String::new();
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                // Otherwise it would look like the start of an escape sequence.
                '\\' => shown.push_str("\\\\"),
                _ if is_drawn(letter) => shown.push(letter),
                _ if letter.is_ascii() => {
                    shown.extend([letter as u8].escape_ascii().map(char::from))
                }
                _ => shown.extend(letter.escape_unicode()),
            }
        }
        shown.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    shown
}

/// Whether a character is safe to print: not a control, zero-width or text direction character.
pub fn is_drawn(letter: char) -> bool {
    !letter.is_control()
        && !matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

/// Formats a duration in a single unit.
pub fn short_duration(span: Duration) -> String {
    match span.as_secs() {
        0..10 => format!("{:.1} s", span.as_secs_f64()),
        seconds @ 10..120 => format!("{seconds}s"),
        seconds @ 120..7_200 => format!("{}m", seconds / 60),
        seconds @ 7_200..172_800 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// Says how long before `now` something happened.
pub fn ago(then: Timestamp, now: Timestamp) -> String {
    match Duration::try_from(now.duration_since(then)) {
        Ok(span) if span.as_secs() >= 10 => format!("{} ago", short_duration(span)),
        Ok(_) | Err(_) => "just now".into(),
    }
}

/// Bytes with a binary unit: `512 B`, `20 KiB`, `2.0 GiB`.
pub fn bytes(number: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut value = number as f64;
    let mut unit = 0;
    // Switch units at 999.5, which would round to 1000.
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    if unit > 0 && value < 9.95 {
        format!("{value:.1} {}", UNITS[unit])
    } else {
        format!("{value:.0} {}", UNITS[unit])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Escape sequences and text direction overrides are neutralised.
    #[test]
    fn bytes_are_escaped() {
        assert_eq!(printable("/größe".as_bytes()), "/größe");
        assert_eq!(printable(b"\x1b[31mred"), "\\x1b[31mred");
        assert_eq!(printable(b"\x00binary\xff"), "\\x00binary\\xff");
        assert!(printable("a\u{202e}b".as_bytes()).is_ascii());
        assert_ne!(printable(b"lit\\nx"), printable(b"lit\nx"));
        assert_eq!(printable("\\größe\n\u{200d}".as_bytes()), "\\\\größe\\n\\u{200d}");
    }
}
