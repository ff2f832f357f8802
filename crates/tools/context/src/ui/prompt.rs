//! Questions on standard error, answered on standard input. Without a terminal, all input must come from flags.

use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_advice::Person;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use super::streams::Ui;

const CTRL_C: u8 = 3;
const CTRL_BACKSLASH: u8 = 28;

/// It has no `Debug`, because it holds a secret.
pub enum HiddenInput {
    Line(String),
    EndOfInput,
    Interrupted,
}

impl Ui {
    /// True if standard input and standard error are terminals.
    pub fn is_interactive(&self) -> bool {
        io::stdin().is_terminal() && self.is_stderr_terminal()
    }

    /// How long the operator has taken to answer all questions so far.
    pub fn time_waited(&self) -> Duration {
        Duration::from_millis(self.shared.waited_ms.load(Ordering::Relaxed))
    }

    /// Runs `read`, which waits for the operator.
    pub fn await_operator<T>(&self, read: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let answer = read();
        self.shared.waited_ms.fetch_add(began.elapsed().as_millis() as u64, Ordering::Relaxed);
        answer
    }

    /// Prints `prompt` as it is, and reads one line, which it trims. `None` at the end of the input.
    pub fn read_line(&self, prompt: &str) -> Option<String> {
        self.write_stderr(prompt);
        let mut line = String::new();
        let n_bytes = self.await_operator(|| io::stdin().lock().read_line(&mut line)).ok()?;
        (n_bytes > 0).then(|| line.trim().to_owned())
    }

    /// Asks until there is an answer. An empty one selects the default, if any. `None` at the end of the input.
    pub fn ask(&self, question: &str, default: Option<&str>) -> Option<String> {
        loop {
            let answer = self.ask_once(question, default)?;
            if !answer.is_empty() || default.is_some() {
                return Some(answer);
            }
        }
    }

    /// Like [`Self::ask`], but `q`, Esc, or an empty answer without a default leave the question.
    pub fn ask_or_leave(&self, question: &str, default: Option<&str>) -> Option<String> {
        let answer = self.ask_once(question, default)?;
        let answer = quorate_input::tidy(&answer).value;
        (!["", "q", "quit", "\x1b"].contains(&&*answer.to_lowercase())).then(|| answer.to_owned())
    }

    fn ask_once(&self, question: &str, default: Option<&str>) -> Option<String> {
        let shown = default.map(|default| format!(" [{default}]")).unwrap_or_default();
        let answer = self.read_line(&format!("{question}{shown}: "))?;
        if answer.is_empty()
            && let Some(default) = default
        {
            return Some(default.to_owned());
        }
        Some(answer)
    }

    /// True if the operator types `word`.
    #[must_use]
    pub fn confirm(&self, question: &str, word: &str) -> bool {
        let question = format!("{question}\nType {word} to continue, or anything else to cancel");
        self.ask(&question, None).is_some_and(|answer| answer == word)
    }

    /// Reads one line without showing it. `None` if the operator leaves.
    pub fn ask_secret(&self, question: &str) -> Option<String> {
        // Not `write_stderr`, which would wait forever for the bars within `lend_terminal`.
        let write = |text: &str| _ = io::stderr().write_all(text.as_bytes());
        let input = self.read_hidden(|| write(&format!("{question} (hidden): "))).ok()?;
        write("\n");
        match input {
            HiddenInput::Line(line) => Some(line),
            HiddenInput::EndOfInput | HiddenInput::Interrupted => None,
        }
    }

    /// Turns the echo off, calls `prompt`, and reads one line. Fails unless standard input is a terminal.
    pub fn read_hidden(&self, prompt: impl FnOnce()) -> io::Result<HiddenInput> {
        let stdin = io::stdin();
        let visible = tcgetattr(&stdin)?;
        let mut hidden = visible.clone();
        // Without ISIG, these keys cannot kill the process while the echo is off. They end the line instead.
        hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
        hidden.special_codes[SpecialCodeIndex::VEOL] = CTRL_C;
        hidden.special_codes[SpecialCodeIndex::VEOL2] = CTRL_BACKSLASH;
        tcsetattr(&stdin, OptionalActions::Now, &hidden)?;
        prompt();
        let input = self.await_operator(|| hidden_line(stdin.lock()));
        // If the terminal is gone, there is nothing to restore.
        let _ = tcsetattr(&stdin, OptionalActions::Now, &visible);
        input
    }
}

impl Person for Ui {
    fn lend_terminal(&self, work: &mut dyn FnMut()) {
        self.await_operator(|| self.shared.bars.suspend(work));
    }

    fn read_secret(&self, question: &str) -> Option<String> {
        self.ask_secret(question)
    }
}

fn hidden_line(input: impl BufRead) -> io::Result<HiddenInput> {
    let mut line = Vec::new();
    for byte in Read::bytes(input) {
        match byte? {
            CTRL_C | CTRL_BACKSLASH => return Ok(HiddenInput::Interrupted),
            b'\n' => {
                let line = String::from_utf8_lossy(&line);
                return Ok(HiddenInput::Line(line.trim_end_matches('\r').to_owned()));
            }
            byte => line.push(byte),
        }
    }
    Ok(HiddenInput::EndOfInput)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_that_end_a_hidden_line_are_no_part_of_it() {
        let read = |typed: &str| hidden_line(typed.as_bytes()).unwrap();
        assert!(matches!(read(" ß \r\nnext"), HiddenInput::Line(line) if line == " ß "));
        assert!(matches!(read("a\x03"), HiddenInput::Interrupted));
        assert!(matches!(read("a\x1c"), HiddenInput::Interrupted));
        assert!(matches!(read(""), HiddenInput::EndOfInput));
    }
}
