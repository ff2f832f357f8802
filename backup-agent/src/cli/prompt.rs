//! Interactive prompts. Without a terminal, all input must come from flags.

use std::io::{BufRead, IsTerminal};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_backup::error::{BackupError, Result};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

const CTRL_C: u8 = 3;

/// Like the terminal, it belongs to the process.
static WAITED: Mutex<Duration> = Mutex::new(Duration::ZERO);

/// How long the operator has taken to answer all questions so far.
pub fn time_waited() -> Duration {
    *WAITED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `read`, which waits for the operator.
pub fn await_operator<T>(read: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let answer = read();
    *WAITED.lock().unwrap_or_else(PoisonError::into_inner) += began.elapsed();
    answer
}

/// True if standard input and standard error are terminals.
pub fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Reads one line. An empty answer selects the default, if any.
///
/// # Errors
/// [`BackupError::Cancelled`] at the end of the input.
pub fn ask(question: &str, default: Option<&str>) -> Result<String> {
    loop {
        let answer = read_answer(question, default).ok_or(BackupError::Cancelled)?;
        if !answer.is_empty() || default.is_some() {
            return Ok(answer);
        }
    }
}

/// Like [`ask`], but `q`, Esc, or an empty answer without a default leave the question.
pub fn ask_or_leave(question: &str, default: Option<&str>) -> Option<String> {
    let answer = read_answer(question, default)?;
    let answer = quorate_input::tidy(&answer).value;
    (!["", "q", "quit", "\x1b"].contains(&&*answer.to_lowercase())).then(|| answer.to_owned())
}

/// `None` at the end of the input.
fn read_answer(question: &str, default: Option<&str>) -> Option<String> {
    let shown = default.map(|default| format!(" [{default}]")).unwrap_or_default();
    eprint!("{question}{shown}: ");
    let mut line = String::new();
    let read = await_operator(|| std::io::stdin().lock().read_line(&mut line));
    read.ok().filter(|n_bytes| *n_bytes > 0)?;
    Some(default.filter(|_| line.trim().is_empty()).unwrap_or(line.trim()).to_owned())
}

/// Reads one line without showing it.
pub fn ask_secret(question: &str) -> Result<String> {
    let stdin = std::io::stdin();
    let visible = tcgetattr(&stdin).map_err(|_| BackupError::Cancelled)?;
    let mut hidden = visible.clone();
    // Without ISIG, Ctrl-C cannot kill the process while the echo is off. It ends the line instead.
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = CTRL_C;
    tcsetattr(&stdin, OptionalActions::Now, &hidden).map_err(|_| BackupError::Cancelled)?;
    eprint!("{question} (hidden): ");
    let mut bytes = std::io::Read::bytes(stdin.lock()).map_while(std::io::Result::ok);
    let mut line = Vec::new();
    let terminator = await_operator(|| {
        bytes.find(|byte| {
            line.push(*byte);
            [b'\n', CTRL_C].contains(byte)
        })
    });
    // If the terminal is gone, there is nothing to restore.
    let _ = tcsetattr(&stdin, OptionalActions::Now, &visible);
    eprintln!();
    match terminator {
        Some(b'\n') => {
            Ok(quorate_input::strip_line_ending(&String::from_utf8_lossy(&line)).to_owned())
        }
        _ => Err(BackupError::Cancelled),
    }
}

/// Asks for a word to be typed; anything else cancels.
pub fn confirm(question: &str, word: &str) -> Result<()> {
    let answer =
        ask(&format!("{question}\nType {word} to continue, or anything else to cancel"), None)?;
    if answer == word { Ok(()) } else { Err(BackupError::Cancelled) }
}
