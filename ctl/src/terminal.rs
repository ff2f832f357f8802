//! Access to stdin, stdout and stderr.

use crate::failure::{Failure, Outcome, exit};
use std::io::{self, BufRead, IsTerminal, Read, Write};

/// Exit code of a process ended by SIGPIPE, as a shell shows it.
const EXIT_PIPE: i32 = 141;

/// Writes to stdout and flushes. Exits on a broken pipe, just as SIGPIPE would kill etcdctl. Also
/// exits on other errors, so that a script redirecting to a full disk notices.
pub fn print_bytes(bytes: &[u8]) {
    let mut stdout = io::stdout().lock();
    let Err(error) = stdout.write_all(bytes).and_then(|()| stdout.flush()) else { return };
    if error.kind() == io::ErrorKind::BrokenPipe {
        std::process::exit(EXIT_PIPE);
    }
    print_error(format!("Error: write to standard output: {error}"));
    std::process::exit(exit::IO.into());
}

pub fn print_line(line: impl AsRef<str>) {
    print_text(format!("{}\n", line.as_ref()));
}

/// Writes text to stdout without ending the line.
pub fn print_text(text: impl AsRef<str>) {
    print_bytes(text.as_ref().as_bytes());
}

/// Clears the screen if stdout is a terminal.
pub fn clear_screen() {
    if io::stdout().is_terminal() {
        print_text("\x1b[H\x1b[2J");
    }
}

/// Writes a line to stderr. Nothing can be done if that fails.
pub fn print_error(line: impl AsRef<str>) {
    let _ = writeln!(io::stderr(), "{}", line.as_ref());
}

pub fn read_all() -> Outcome<Vec<u8>> {
    let mut bytes = Vec::new();
    match io::stdin().lock().read_to_end(&mut bytes) {
        Ok(_) => Ok(bytes),
        Err(error) => Err(Failure::new(exit::IO, error.to_string())),
    }
}

/// Reads a line from stdin, including its newline. Like Go's reader, returns `None` at the end of
/// input even if a partial line remains.
pub fn read_line() -> Option<String> {
    read_complete_line().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Like [`read_line`], for data to be stored: invalid UTF-8 is an error rather than replaced.
pub fn read_text_line() -> Option<Outcome<String>> {
    Some(decode_utf8(read_complete_line()?))
}

/// Reads a password from stdin. The newline is optional, because `printf` writes none.
pub fn read_password() -> Outcome<String> {
    Ok(quorate_input::strip_line_ending(&decode_utf8(read_line_bytes())?).to_owned())
}

fn decode_utf8(bytes: Vec<u8>) -> Outcome<String> {
    let refused = |text: &str| Err(Failure::new(exit::INVALID_INPUT, text));
    match String::from_utf8(bytes) {
        Ok(text) if text.contains('\0') => refused(UTF16_ERROR),
        Ok(text) => Ok(text.trim_start_matches('\u{feff}').to_owned()),
        Err(error) if error.as_bytes().contains(&0) => refused(UTF16_ERROR),
        Err(_) => refused(
            "input is not UTF-8. Save the file as UTF-8, and escape binary data as \"\\xNN\"",
        ),
    }
}

const UTF16_ERROR: &str = "input is UTF-16, which some Windows tools write. Save the file as UTF-8";

fn read_complete_line() -> Option<Vec<u8>> {
    Some(read_line_bytes()).filter(|bytes| bytes.ends_with(b"\n"))
}

/// Reads up to the next newline. A read error is treated as the end of input.
fn read_line_bytes() -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = io::stdin().lock().read_until(b'\n', &mut bytes);
    bytes
}

/// Writes a JSON log line to stderr, as etcdctl does for diagnostics.
pub fn log(level: &str, message: &str, fields: &[(&str, &str)]) {
    let mut line = serde_json::Map::new();
    line.insert("level".to_owned(), level.into());
    line.insert("msg".to_owned(), message.into());
    for (name, value) in fields {
        line.insert((*name).to_owned(), (*value).into());
    }
    print_error(serde_json::Value::Object(line).to_string());
}
