//! Runs the host's own tools, such as `systemctl`, without a shell.

use std::ffi::OsStr;
use std::process::{Command, Stdio};

use quorate_advice::shell::shell_word;
use quorate_advice::text::is_printable;
use quorate_input::environment;

use crate::error::{ControlError, Result};

/// The hint of a program that has failed.
pub const HINT: &str = "Fix the cause, then run this command again.";
/// Lines of a program's error output that are reported.
const LINES_SHOWN: usize = 3;

/// Returns the standard output of a program that must succeed.
pub fn run<S: AsRef<OsStr>>(program: &str, arguments: &[S]) -> Result<String> {
    let mut command = Command::new(program);
    command.args(arguments).envs(environment::adopted()).stdin(Stdio::null());
    let reason = match command.output() {
        Ok(output) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Ok(output) => format!("{}: {}", output.status, last_lines(&output.stderr)),
        Err(error) => error.to_string(),
    };
    // Show only the first arguments, because the rest may be a container's whole command line.
    let words = arguments.iter().take(3).map(|word| shell_word(word.as_ref().as_encoded_bytes()));
    Err(ControlError::host(
        format!("`{program} {}` failed: {reason}", words.collect::<Vec<_>>().join(" ")),
        HINT,
    ))
}

/// The last non-empty lines of a program's output, joined into one line that is safe to print.
pub fn last_lines(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let lines: Vec<_> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let last = lines[lines.len().saturating_sub(LINES_SHOWN)..].join(" ");
    last.chars().filter(|letter| is_printable(*letter)).collect()
}
