//! A single-line text input. Pasted text only ever goes here.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use crate::style::{Symbols, clip_start};

/// The maximum length: enough for a long etcd key, but not for an accidental paste.
const TEXT_MAX: usize = 4096;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Input {
    text: String,
}

impl Input {
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into() }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn set(&mut self, text: impl Into<String>) {
        self.text = text.into();
    }

    /// Handles a key. Returns `false` if it is not an editing key.
    pub fn press(&mut self, key: KeyEvent) -> bool {
        let is_control = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Char('u') if is_control => self.text.clear(),
            KeyCode::Char('w') if is_control => self.drop_word(),
            KeyCode::Char('h') if is_control => {
                self.text.pop();
            }
            KeyCode::Char(letter) if !is_control => self.push(letter),
            KeyCode::Backspace => {
                self.text.pop();
            }
            _ => return false,
        }
        true
    }

    /// Inserts pasted text without newlines or other control characters, so a paste cannot press Enter.
    pub fn paste(&mut self, text: &str) {
        for letter in text.trim_matches(['\r', '\n']).chars() {
            self.push(if letter == '\n' { ' ' } else { letter });
        }
    }

    /// Inserts pasted text including newlines, for a command line that may contain an etcd value. Text that would
    /// exceed the maximum length is ignored.
    pub fn paste_whole(&mut self, text: &str) {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        if self.text.len() + text.len() <= TEXT_MAX {
            self.text.push_str(&text);
        }
        // Inside quotes, a trailing newline is part of the value.
        if !self.is_quoted() {
            self.text.truncate(self.text.trim_end_matches('\n').len());
        }
    }

    /// Whether the text ends inside an open quote.
    fn is_quoted(&self) -> bool {
        let (mut quote, mut letters) = (None, self.text.chars());
        while let Some(letter) = letters.next() {
            match (quote, letter) {
                (None | Some('"'), '\\') => drop(letters.next()),
                (None, '\'' | '"') => quote = Some(letter),
                (Some(open), letter) if open == letter => quote = None,
                _ => {}
            }
        }
        quote.is_some()
    }

    /// The end of the text, where the caret is, in at most `width` columns.
    pub fn visible(&self, width: usize, symbols: &Symbols) -> String {
        clip_start(&symbols.displayed(&self.shown()), width, symbols.cut)
    }

    /// The text for display, with control characters in caret notation such as `^J`.
    fn shown(&self) -> String {
        let mut shown = String::with_capacity(self.text.len());
        for letter in self.text.chars() {
            match u8::try_from(letter) {
                Ok(code) if code.is_ascii_control() => {
                    shown.extend(['^', char::from(code ^ 0x40)]);
                }
                _ => shown.push(if letter.is_control() { '.' } else { letter }),
            }
        }
        shown
    }

    fn push(&mut self, letter: char) {
        if !letter.is_control() && self.text.len() < TEXT_MAX {
            self.text.push(letter);
        }
    }

    fn drop_word(&mut self) {
        let kept = self.text.trim_end_matches([' ', '/']);
        let kept = kept.rfind([' ', '/']).map_or(0, |at| at + 1);
        self.text.truncate(kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn press(input: &mut Input, letter: char, modifiers: KeyModifiers) {
        assert!(input.press(KeyEvent::new(KeyCode::Char(letter), modifiers)));
    }

    /// Ctrl-W deletes the last word or path segment.
    #[test]
    fn ctrl_w_deletes_a_word() {
        let mut input = Input::new("keys /registry/pods/");
        press(&mut input, 'w', KeyModifiers::CONTROL);
        assert_eq!(input.text(), "keys /registry/");
        press(&mut input, 'w', KeyModifiers::CONTROL);
        press(&mut input, 'w', KeyModifiers::CONTROL);
        press(&mut input, 'w', KeyModifiers::CONTROL);
        assert_eq!(input.text(), "");
    }

    /// A paste cannot press Enter, nor send control characters.
    #[test]
    fn pastes_are_text() {
        let mut input = Input::default();
        input.paste("one\r\ntwo\x1b[2J\n");
        assert_eq!(input.text(), "one two[2J");
        let mut line = Input::new("put k '");
        line.paste_whole("first\r\n\tsecond\rthird'\r");
        assert_eq!(line.text(), "put k 'first\n\tsecond\nthird'");
        assert_eq!(line.shown(), "put k 'first^J^Isecond^Jthird'");
        let mut value = Input::new("put \"a'b\" '");
        value.paste_whole("a: 1\n");
        value.paste_whole("'\n");
        assert_eq!(value.text(), "put \"a'b\" 'a: 1\n'");
    }
}
