//! Reads the text of a key file. PowerShell's `>` writes UTF-16, and some editors add a byte-order mark.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

/// How much of a file is read to recognise its format.
const HEAD_BYTES: u64 = 4096;

/// Whether the file starts like JSON, which no database or archive does. A key file with other text before it counts
/// too, so that the parser reports that text.
pub(crate) fn is_json(path: &Path) -> bool {
    let head = head(path);
    let mentions_keys = !head.contains(&0) && String::from_utf8_lossy(&head).contains(r#""kvs""#);
    mentions_keys || matches!(head.trim_ascii_start(), [b'{' | b'[', ..])
}

/// Whether a guarded deletion has saved the file. It then has one key per line, and no header that names its cluster.
pub fn is_saved_deletion(path: &Path) -> bool {
    let head = head(path);
    let fields = head.trim_ascii_start().strip_prefix(b"{").unwrap_or_default().trim_ascii_start();
    fields.starts_with(br#""create_revision""#) || fields.starts_with(br#""key""#)
}

/// The start of the text. Empty if it cannot be read, and for a pipe, which must be read only once.
fn head(path: &Path) -> Vec<u8> {
    let mut head = Vec::new();
    let is_read = path.is_file()
        && open(path).and_then(|text| text.take(HEAD_BYTES).read_to_end(&mut head)).is_ok();
    if is_read { head } else { Vec::new() }
}

/// The text in UTF-8, without its byte-order mark. Malformed UTF-16 becomes U+FFFD, which the parser rejects, because
/// keys and values are in base64.
pub(super) fn open(path: &Path) -> io::Result<DecodeReaderBytes<File, Vec<u8>>> {
    Ok(DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(File::open(path)?))
}
