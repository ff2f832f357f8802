//! Bytes of a file to text: UTF-8, or what a byte-order mark or its zeros show to be UTF-16.

/// Why a file is no text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    /// Probably a code page of Windows, of which nothing in the file says which.
    #[error("line {line} holds a byte (0x{byte:02x}) that is not UTF-8. Save the file as UTF-8.")]
    OtherEncoding {
        /// Counted from 1.
        line: usize,
        /// The first byte that does not fit.
        byte: u8,
    },
    /// It begins as UTF-16 does and breaks off or goes wrong.
    #[error("it begins as UTF-16, but is damaged. Save the file as UTF-8.")]
    BrokenUtf16,
    /// Marked as UTF-32, which no editor writes unasked.
    #[error("it is UTF-32. Save the file as UTF-8.")]
    Utf32,
}

/// The text of a file, without a byte-order mark. Line ends stay as they are.
///
/// # Errors
/// What is neither UTF-8 nor UTF-16 is refused: a guess at a code page would change names and passwords in silence.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(NotText::Utf32),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // Without a mark, the zeros beside an ASCII letter tell.
        [first, 0, ..] if *first != 0 => utf16(bytes, u16::from_le_bytes),
        [0, second, ..] if *second != 0 => utf16(bytes, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest),
        _ => utf8(bytes),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, NotText> {
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let good = &bytes[..error.valid_up_to()];
        let line = 1 + good.iter().filter(|byte| **byte == b'\n').count();
        NotText::OtherEncoding { line, byte: bytes[error.valid_up_to()] }
    })?;
    Ok(text.to_owned())
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let pairs = bytes.chunks(2);
    let units: Option<Vec<u16>> = pairs.map(|pair| pair.try_into().ok().map(unit)).collect();
    String::from_utf16(&units.ok_or(NotText::BrokenUtf16)?).map_err(|_| NotText::BrokenUtf16)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_bytes(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    /// What editors and shells write for the same text is the same text.
    #[test]
    fn every_way_to_save_it() {
        let text = "name: größe\r\ndata-dir: /x\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf16_bytes(&marked, u16::to_le_bytes),
            utf16_bytes(&marked, u16::to_be_bytes),
            utf16_bytes(text, u16::to_le_bytes),
            utf16_bytes(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    /// What cannot be known is refused with its place.
    #[test]
    fn refusals() {
        let latin1 = decode(b"a: b\nname: gr\xf6\xdfe\n");
        assert_eq!(latin1, Err(NotText::OtherEncoding { line: 2, byte: 0xf6 }));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(NotText::BrokenUtf16));
        assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(NotText::Utf32));
    }
}
