//! Runs the host's own programs, such as `docker` and `journalctl`, with limits on their time and output.

use std::io::{self, Read};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use crate::installation::host::Host;
use crate::installation::problem::ProblemKind;

/// `PATH` is not searched, because the binary that is found runs as root.
const DIRS: [&str; 4] = ["/usr/local/bin", "/usr/bin", "/bin", "/snap/bin"];
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_OUTPUT_BYTES: u64 = 64 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Capture {
    Stdout,
    StdoutAndStderr,
}

pub(crate) struct Output {
    pub text: String,
    pub succeeded: bool,
}

/// `None` if the program is not installed. If it is not trusted, also reports that.
pub(crate) fn find(host: &Host, name: &str) -> Option<PathBuf> {
    let paths = DIRS.map(|dir| host.path(dir).join(name));
    let program = paths.into_iter().find(|path| host.exists(path))?;
    let ignore = |error: &_| host.report(ProblemKind::Ignored, program.display(), error);
    host.trusted(&program, None).inspect_err(ignore).ok()?;
    Some(program)
}

/// The error completes a sentence about the command.
pub(crate) fn run(mut command: Command, capture: Capture) -> Result<Output, String> {
    let failed = |error: io::Error| format!("failed: {error}");
    let (reader, writer) = io::pipe().map_err(failed)?;
    command.stdin(Stdio::null()).stderr(Stdio::null());
    if capture == Capture::StdoutAndStderr {
        command.stderr(writer.try_clone().map_err(failed)?);
    }
    let mut child = command.stdout(writer).spawn().map_err(failed)?;
    // The command holds the pipe's write end, which would keep the read from ending.
    drop(command);
    let (sender, receiver) = mpsc::sync_channel(1);
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        sender.send(reader.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).ok().map(|_| bytes))
    });
    let bytes = receiver.recv_timeout(TIMEOUT).ok().flatten();
    if bytes.is_none() {
        _ = child.kill();
    }
    let succeeded = child.wait().is_ok_and(|status| status.success());
    let bytes = bytes.ok_or_else(|| format!("did not respond within {} s", TIMEOUT.as_secs()))?;
    Ok(Output { text: String::from_utf8_lossy(&bytes).into_owned(), succeeded })
}
