//! Reads the text of a key file. PowerShell's `>` writes UTF-16, and some editors add a byte-order mark.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

/// How much of a file [`is_json`] looks at.
const HEAD_BYTES: u64 = 4096;

/// Whether the file starts like JSON, which no database or archive does. A key file with other text before it counts
/// too, so that the parser reports that text.
pub(crate) fn is_json(path: &Path) -> bool {
    let mut head = Vec::new();
    let is_read = path.is_file()
        && open(path).and_then(|text| text.take(HEAD_BYTES).read_to_end(&mut head)).is_ok();
    let mentions_keys = !head.contains(&0) && String::from_utf8_lossy(&head).contains(r#""kvs""#);
    is_read && (mentions_keys || matches!(head.trim_ascii_start(), [b'{' | b'[', ..]))
}

/// The text without its byte-order mark, one byte for each character.
pub(super) fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    let mut file = BufReader::new(File::open(path)?);
    let (mark_bytes, unit): (usize, Option<Unit>) = match file.fill_buf()? {
        [0xef, 0xbb, 0xbf, ..] => (3, None),
        [0xff, 0xfe, ..] => (2, Some(u16::from_le_bytes)),
        [0xfe, 0xff, ..] => (2, Some(u16::from_be_bytes)),
        [1..=0xff, 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, 1..=0xff, ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };
    file.consume(mark_bytes);
    Ok(match unit {
        Some(unit) => Box::new(Utf16 { file, unit }),
        None => Box::new(file),
    })
}

type Unit = fn([u8; 2]) -> u16;

/// A valid key file is ASCII throughout, so any other character becomes one that the parser rejects.
struct Utf16 {
    file: BufReader<File>,
    unit: Unit,
}

impl Read for Utf16 {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        for (filled, byte) in buffer.iter_mut().enumerate() {
            if self.file.fill_buf()?.is_empty() {
                return Ok(filled);
            }
            let mut pair = [0; 2];
            self.file.read_exact(&mut pair)?;
            *byte = u8::try_from((self.unit)(pair)).ok().filter(u8::is_ascii).unwrap_or(b'?');
        }
        Ok(buffer.len())
    }
}
