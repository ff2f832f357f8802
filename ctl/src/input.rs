//! Reads data and passwords from stdin, as etcdctl does.

use crate::failure::{Failure, Outcome, exit};
use quorate_context::Ui;
use quorate_context::ui::HiddenInput;
use std::io::{self, BufRead, IsTerminal, Read};

pub fn read_all() -> Outcome<Vec<u8>> {
    let mut bytes = Vec::new();
    match io::stdin().lock().read_to_end(&mut bytes) {
        Ok(_) => Ok(bytes),
        Err(error) => Err(Failure::new(exit::IO, error.to_string())),
    }
}

/// Reads a password from stdin. The newline is optional, because `printf` writes none.
pub fn read_password() -> Outcome<String> {
    let invalid = |text: String| Failure::new(exit::INVALID_INPUT, text);
    let line =
        quorate_input::decode(&read_line_bytes()).map_err(|error| invalid(error.to_string()))?;
    if line.contains('\0') {
        return Err(invalid("the password contains a zero byte. Pass it as UTF-8".to_owned()));
    }
    Ok(quorate_input::strip_line_ending(&line).to_owned())
}

/// Prints `prompt` to stdout and reads a line, without echo if stdin is a terminal. Ctrl-C exits silently.
pub fn ask_password(ui: &Ui, prompt: &str) -> Outcome<String> {
    let input = if io::stdin().is_terminal() {
        ui.read_hidden(|| ui.write(prompt))
            .map_err(|error| Failure::new(exit::IO, error.to_string()))?
    } else {
        ui.write(prompt);
        HiddenInput::Line(read_password()?)
    };
    ui.print("");
    match input {
        HiddenInput::Line(line) => Ok(line),
        HiddenInput::EndOfInput => Ok(String::new()),
        HiddenInput::Interrupted => Err(Failure::silent(exit::SIGNALED)),
    }
}

/// Reads up to the next newline. A read error is treated as the end of input.
fn read_line_bytes() -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = io::stdin().lock().read_until(b'\n', &mut bytes);
    bytes
}
