//! Reads the text of a key file. PowerShell's `>` writes UTF-16, and some editors add a byte-order mark.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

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

/// The text in UTF-8, without its byte-order mark. Malformed UTF-16 becomes U+FFFD, which the parser rejects, because
/// keys and values are in base64.
pub(super) fn open(path: &Path) -> io::Result<DecodeReaderBytes<File, Vec<u8>>> {
    Ok(DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(File::open(path)?))
}
