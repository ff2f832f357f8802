//! Decodes a text file as UTF-8 or UTF-16.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    /// Probably a Windows code page, but the file does not say which.
    #[error("line {line} contains invalid UTF-8 (byte 0x{byte:02x}). Save the file as UTF-8.")]
    OtherEncoding {
        /// 1-based.
        line: usize,
        /// The first invalid byte.
        byte: u8,
    },
    #[error("the file starts as UTF-16 but is truncated or invalid. Save the file as UTF-8.")]
    BrokenUtf16,
    #[error("UTF-32 is not supported. Save the file as UTF-8.")]
    Utf32,
}

/// Strips the byte-order mark and keeps line endings.
///
/// Rejects anything but UTF-8 and UTF-16, because guessing a code page could silently change names and passwords.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(NotText::Utf32),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // Without a byte-order mark, the zero byte next to an ASCII character reveals UTF-16.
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

    #[test]
    fn utf8_and_utf16_decode_with_and_without_bom() {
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

    #[test]
    fn other_encodings_are_rejected() {
        let latin1 = decode(b"a: b\nname: gr\xf6\xdfe\n");
        assert_eq!(latin1, Err(NotText::OtherEncoding { line: 2, byte: 0xf6 }));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(NotText::BrokenUtf16));
        assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(NotText::Utf32));
    }
}
