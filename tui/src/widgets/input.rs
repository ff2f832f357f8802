//! A single-line text input. Pasted text only ever goes here.

use crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::Position;
use ratatui::text::{Line, Span};
use tui_input::InputRequest;
use tui_input::backend::crossterm::to_input_request;
use unicode_width::UnicodeWidthStr;

use crate::app::World;
use crate::style::{Area, clip, clip_start};

/// How many columns stay visible after the cursor when the text scrolls.
const LOOKAHEAD: usize = 8;

/// The maximum length: enough for a long etcd key, but not for an accidental paste.
const TEXT_MAX: usize = 4096;

#[derive(Debug, Clone, Default)]
pub struct Input {
    line: tui_input::Input,
}

impl Input {
    pub fn new(text: impl Into<String>) -> Self {
        Self { line: tui_input::Input::new(text.into()) }
    }

    pub fn text(&self) -> &str {
        self.line.value()
    }

    pub fn set(&mut self, text: impl Into<String>) {
        *self = Self::new(text);
    }

    /// Handles a key. Returns whether the text has changed.
    pub fn press(&mut self, mut key: KeyEvent) -> bool {
        let previous = self.line.clone();
        key.modifiers -= KeyModifiers::SHIFT;
        match to_input_request(&Event::Key(key)) {
            Some(InputRequest::InsertChar(letter)) if letter.is_control() => {}
            Some(InputRequest::DeletePrevWord) if key.code == KeyCode::Char('w') => {
                self.drop_segment();
            }
            Some(request) => {
                self.line.handle(request);
            }
            None => {}
        }
        if self.text().len() > TEXT_MAX.max(previous.value().len()) {
            self.line = previous;
            return false;
        }
        self.text() != previous.value()
    }

    /// Like [`Input::press`], for a password or a confirmation, whose caret is always drawn at the end.
    pub fn press_at_end(&mut self, key: KeyEvent) {
        self.press(key);
        self.line.handle(InputRequest::GoToEnd);
    }

    /// Inserts pasted text without newlines or other control characters, so a paste cannot press Enter.
    pub fn paste(&mut self, text: &str) {
        let text = text.trim_matches(['\r', '\n']).replace('\n', " ").replace(char::is_control, "");
        let fitting = text.floor_char_boundary(TEXT_MAX.saturating_sub(self.text().len()));
        self.set_before_cursor(&[self.halves().0, &text[..fitting]].concat());
    }

    /// Inserts pasted text including newlines, for a command line that may contain an etcd value. Text that would
    /// exceed the maximum length is ignored.
    pub fn paste_whole(&mut self, text: &str) {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        if self.text().len() + text.len() > TEXT_MAX {
            return;
        }
        let before = [self.halves().0, &text].concat();
        // Inside quotes, a trailing newline is part of the value.
        let kept = if ends_in_quotes(&before) { &before } else { before.trim_end_matches('\n') };
        self.set_before_cursor(kept);
    }

    /// Draws the prompt and the part of the text around the cursor on the current line, and places the terminal's cursor.
    /// Returns the columns used.
    pub fn draw(&self, prompt: &'static str, world: &World, area: &mut Area<'_>) -> usize {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let (before, after) = self.halves();
        let [before, after] = [before, after].map(|it| symbols.displayed(&shown(it)).into_owned());
        let room = area.width().saturating_sub(prompt.len());
        let reserved = after.width().clamp(1, LOOKAHEAD);
        let before = clip_start(&before, room.saturating_sub(reserved), symbols.cut);
        let column = prompt.len() + before.width();
        let after = if after.is_empty() {
            Span::styled(symbols.caret, theme.key)
        } else {
            Span::styled(clip(&after, room - before.width(), symbols.cut), theme.strong)
        };
        let prompt = Span::styled(prompt, theme.key);
        let line = Line::from(vec![prompt, Span::styled(before, theme.strong), after]);
        area.spans(0, &line);
        let (x, y) = area.position();
        world.cursor.set(u16::try_from(column).ok().map(|column| Position::new(x + column, y)));
        line.width()
    }

    /// The text before and after the cursor.
    fn halves(&self) -> (&str, &str) {
        let text = self.text();
        text.split_at(text.char_indices().nth(self.line.cursor()).map_or(text.len(), |(at, _)| at))
    }

    fn set_before_cursor(&mut self, before: &str) {
        let text = [before, self.halves().1].concat();
        self.line =
            std::mem::take(&mut self.line).with_value(text).with_cursor(before.chars().count());
    }

    /// The library's words also end at `-`, which would take several presses for one segment of a key.
    fn drop_segment(&mut self) {
        let kept = self.halves().0.trim_end_matches([' ', '/']);
        let kept = kept[..kept.rfind([' ', '/']).map_or(0, |at| at + 1)].to_owned();
        self.set_before_cursor(&kept);
    }
}

fn ends_in_quotes(text: &str) -> bool {
    let (mut quote, mut letters) = (None, text.chars());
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

/// The text for display, with control characters in caret notation such as `^J`.
fn shown(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        match u8::try_from(letter) {
            Ok(code) if code.is_ascii_control() => shown.extend(['^', char::from(code ^ 0x40)]),
            _ => shown.push(if letter.is_control() { '.' } else { letter }),
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn press(input: &mut Input, letter: char, modifiers: KeyModifiers) {
        input.press(KeyEvent::new(KeyCode::Char(letter), modifiers));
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
        assert_eq!(shown(line.text()), "put k 'first^J^Isecond^Jthird'");
        let mut value = Input::new("put \"a'b\" '");
        value.paste_whole("a: 1\n");
        value.paste_whole("'\n");
        assert_eq!(value.text(), "put \"a'b\" 'a: 1\n'");
    }
}
