//! Decodes a text file: UTF-8, or UTF-16 with a byte-order mark.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not {encoding} text. Save the file as UTF-8.")]
pub struct NotText {
    /// 1-based.
    line: usize,
    encoding: &'static str,
}

/// Strips the byte-order mark and keeps line endings.
///
/// Never guesses an encoding or replaces a byte, because that could silently change names and passwords.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed {
        let valid = text.chars().take_while(|letter| *letter != char::REPLACEMENT_CHARACTER);
        let line = 1 + valid.filter(|letter| *letter == '\n').count();
        return Err(NotText { line, encoding: encoding.name() });
    }
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_bytes(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn utf8_and_marked_utf16_are_decoded() {
        let text = "name: größe\r\ndata-dir: /\u{fffd}\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf16_bytes(&marked, u16::to_le_bytes),
            utf16_bytes(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn malformed_text_is_rejected_with_its_line() {
        let latin1 = decode(b"a: b\nname: gr\xf6\xdfe\n");
        assert_eq!(latin1, Err(NotText { line: 2, encoding: "UTF-8" }));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(NotText { line: 1, encoding: "UTF-16LE" }));
        let lone_surrogate = decode(b"\xfe\xff\0\n\xd8\0\0a");
        assert_eq!(lone_surrogate, Err(NotText { line: 2, encoding: "UTF-16BE" }));
    }
}
