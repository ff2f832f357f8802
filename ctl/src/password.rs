//! Password prompts. Passwords never appear on screen, in logs or in error messages.

use crate::failure::{Failure, Outcome, exit};
use crate::terminal::{print_text, read_password};
use crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use crossterm::terminal::{disable_raw_mode, enable_raw_mode};
use std::io::{self, IsTerminal};

/// Prints `prompt` and reads a line, without echo if stdin is a terminal. As in etcdctl, Ctrl-C
/// restores the terminal and exits silently.
pub fn read_from_user(prompt: &str) -> Outcome<String> {
    print_text(prompt);
    let line = match io::stdin().is_terminal() {
        true => read_hidden().map_err(|error| Failure::new(exit::IO, error.to_string()))?,
        false => Some(read_password()?),
    };
    print_text("\n");
    line.ok_or_else(|| Failure::silent(exit::SIGNALED))
}

/// Leaves raw mode on drop. Raw mode disables echo and delivers Ctrl-C as a key.
struct RawModeGuard;

impl Drop for RawModeGuard {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        let _ = disable_raw_mode();
    }
}

/// Reads a line without echo. Returns `None` if interrupted.
pub fn read_hidden() -> io::Result<Option<String>> {
    enable_raw_mode()?;
    let _raw = RawModeGuard;
    let mut text = String::new();
    loop {
        match event::read()? {
            Event::Key(key) if key.kind != KeyEventKind::Release => match KeyAction::of(key) {
                KeyAction::End => return Ok(Some(text)),
                KeyAction::EndOfInput if text.is_empty() => return Ok(Some(text)),
                KeyAction::Interrupt => return Ok(None),
                KeyAction::Character(typed) => text.push(typed),
                KeyAction::Erase => drop(text.pop()),
                KeyAction::EraseAll => text.clear(),
                KeyAction::EndOfInput | KeyAction::Nothing => {}
            },
            Event::Paste(pasted) => text.push_str(&pasted),
            _ => {}
        }
    }
}

/// The effect of a key press at the password prompt.
#[derive(Debug, PartialEq)]
enum KeyAction {
    Character(char),
    Erase,
    EraseAll,
    End,
    EndOfInput,
    Interrupt,
    Nothing,
}

impl KeyAction {
    fn of(key: KeyEvent) -> KeyAction {
        let is_control = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Enter => KeyAction::End,
            KeyCode::Char('j' | 'm') if is_control => KeyAction::End,
            KeyCode::Char('d') if is_control => KeyAction::EndOfInput,
            // crossterm reads Ctrl-\ as Ctrl-4.
            KeyCode::Char('c' | '4' | '\\') if is_control => KeyAction::Interrupt,
            KeyCode::Backspace => KeyAction::Erase,
            KeyCode::Char('h') if is_control => KeyAction::Erase,
            KeyCode::Char('u') if is_control => KeyAction::EraseAll,
            KeyCode::Char(typed) if !is_control => KeyAction::Character(typed),
            _ => KeyAction::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Enter, interrupt and editing keys do not become part of the password.
    #[test]
    fn keys() {
        let plain = |code| KeyAction::of(KeyEvent::new(code, KeyModifiers::NONE));
        let control = |c| KeyAction::of(KeyEvent::new(KeyCode::Char(c), KeyModifiers::CONTROL));
        assert_eq!(plain(KeyCode::Char('ß')), KeyAction::Character('ß'));
        assert_eq!(plain(KeyCode::Enter), KeyAction::End);
        assert_eq!(plain(KeyCode::Backspace), KeyAction::Erase);
        assert_eq!(control('j'), KeyAction::End);
        assert_eq!(control('c'), KeyAction::Interrupt);
        assert_eq!(control('4'), KeyAction::Interrupt);
        assert_eq!(control('u'), KeyAction::EraseAll);
        assert_eq!(control('x'), KeyAction::Nothing);
    }
}
