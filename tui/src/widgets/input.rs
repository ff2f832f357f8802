//! A line of text being typed. Pasted text goes here and nowhere else.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

/// Longest text taken; a key of etcd may be long, a paste by mistake is longer.
const TEXT_MAX: usize = 4096;

/// The text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Input {
    text: String,
}

impl Input {
    /// A field that already holds text.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into() }
    }

    /// The text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Replaces the text.
    pub fn set(&mut self, text: impl Into<String>) {
        self.text = text.into();
    }

    /// Takes a key; `false` if it edits nothing.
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

    /// Takes pasted text. Line ends and other control characters are left out, so that no paste presses Enter.
    pub fn paste(&mut self, text: &str) {
        for letter in text.trim_matches(['\r', '\n']).chars() {
            self.push(if letter == '\n' { ' ' } else { letter });
        }
    }

    /// Takes pasted text as it is, line ends and all, where a value may be among it.
    pub fn paste_whole(&mut self, text: &str) {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        if self.text.len() + text.len() <= TEXT_MAX {
            self.text.push_str(&text);
        }
        // Within a quote a line end is part of the value.
        if !self.is_quoted() {
            self.text.truncate(self.text.trim_end_matches('\n').len());
        }
    }

    /// Whether a quote has begun and not ended.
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

    /// The text for a screen: control characters in the form of `^J`.
    pub fn shown(&self) -> String {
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

    /// Words are taken back from the end, also the parts of a path.
    #[test]
    fn words_are_taken_back() {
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
