//! Text from a cluster on its way to the terminal: data, never commands to it.

/// A key, name or prefix on one line: letters as they are, everything else escaped, so that no byte reaches the terminal raw and no two
/// keys look the same.
pub fn printable(bytes: &[u8]) -> String {
    let mut shown = String::new();
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                // Else it would be taken for the beginning of an escape.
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

/// Whether a character only draws itself: no control character, and none that turns the direction of what follows.
pub fn is_drawn(letter: char) -> bool {
    !letter.is_control()
        && !matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No escape sequence and no change of direction survives.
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
