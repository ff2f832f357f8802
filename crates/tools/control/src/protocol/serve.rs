//! The remote end of a connection: reads one request from standard input, and writes its reply.

use std::io::{self, BufRead, Read, Write};
use std::path::Path;

use serde_json::Value;

use super::message::{Failed, LINE_BYTES_MAX, REPLY_PREFIX, Reply, Request, invalid_request};
use crate::error::{ControlError, Result};

/// The exit code of every cancelled command.
const CANCELLED: i32 = 130;

/// Reads the request. From then on, this process exits as soon as the caller is gone.
pub fn receive() -> Result<Request> {
    let mut line = String::new();
    let read = io::stdin().lock().take(LINE_BYTES_MAX).read_line(&mut line);
    read.map_err(ControlError::io("read", Path::new("standard input")))?;
    let request = serde_json::from_str(&line).map_err(|error| invalid_request(&error))?;
    exit_when_the_caller_is_gone();
    Ok(request)
}

/// Exits when standard input closes. The caller keeps standard input open until the reply arrives, so EOF means that
/// the caller is gone. If this process kept running, its operation could run after the caller's retry and undo later
/// operations. Operations are safe to interrupt.
fn exit_when_the_caller_is_gone() {
    std::thread::spawn(|| {
        // An error also means that the connection is lost.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(CANCELLED);
    });
}

/// `output` is the file that the operation has written, if it has succeeded.
pub fn write_reply(
    mut stdout: impl Write,
    result: Result<Value, Failed>,
    output: Option<&Path>,
) -> io::Result<()> {
    let mut file = if result.is_ok() { output.map(std::fs::File::open).transpose()? } else { None };
    let reply = match result {
        Ok(value) => {
            let metadata = file.as_ref().map(std::fs::File::metadata).transpose()?;
            Reply::Done { value, output_bytes: metadata.map_or(0, |metadata| metadata.len()) }
        }
        Err(failed) => Reply::Failed(failed),
    };
    writeln!(stdout, "\n{REPLY_PREFIX}{}", serde_json::to_string(&reply)?)?;
    if let Some(file) = &mut file {
        io::copy(file, &mut stdout)?;
    }
    stdout.flush()
}
