//! Reads commands from stdin, one per line, for `txn` and `watch --interactive`.

use crate::failure::{Failure, Outcome, exit};
use encoding_rs_io::DecodeReaderBytesBuilder;
use std::io::{self, BufRead, BufReader};

/// Yields complete lines. Like Go's reader, it drops a last line that has no newline.
pub struct Lines {
    input: Box<dyn BufRead>,
    is_decoded: bool,
}

impl Lines {
    /// Takes the bytes as they are, as etcdctl does.
    pub fn verbatim() -> Self {
        Self { input: Box::new(io::stdin().lock()), is_decoded: false }
    }

    /// Also takes UTF-16 with a byte-order mark. Not for prompts: it waits for three bytes before the first line.
    pub fn decoded() -> Self {
        let text = DecodeReaderBytesBuilder::new().build(io::stdin().lock());
        Self { input: Box::new(BufReader::new(text)), is_decoded: true }
    }
}

impl Iterator for Lines {
    type Item = Outcome<String>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut bytes = Vec::new();
        self.input.read_until(b'\n', &mut bytes).ok()?;
        if !bytes.ends_with(b"\n") {
            return None;
        }
        let cause = match String::from_utf8(bytes) {
            // The decoder cannot fail. It puts this character in the place of malformed input.
            Ok(line) if self.is_decoded && line.contains(char::REPLACEMENT_CHARACTER) => {
                "input has malformed text, or the replacement character U+FFFD"
            }
            Ok(line) => return Some(Ok(line)),
            Err(_) => "input is not UTF-8",
        };
        let text = format!("{cause}. Save the file as UTF-8, and escape binary data as \"\\xNN\"");
        Some(Err(Failure::new(exit::INVALID_INPUT, text)))
    }
}
