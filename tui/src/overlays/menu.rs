//! The menu of actions for the selected row. Unavailable actions stay listed, with the reason.

use crossterm::event::KeyEvent;
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use super::frame::{Dialog, text_width};
use crate::app::{Overlay, Request, World};
use crate::keymap::Action;
use crate::style::highlighted;
use crate::widgets::Scroll;

const WIDTH: u16 = 76;

#[derive(Debug, Clone)]
pub struct MenuEntry {
    pub text: String,
    /// The confirmation that the command needs: `y`, `typed` (the cluster's name), or empty for none.
    pub asks: &'static str,
    /// The palette command to run, or why the entry is unavailable.
    pub line: Result<String, String>,
}

impl MenuEntry {
    /// An entry that runs a palette command.
    pub fn new(text: impl Into<String>, asks: &'static str, line: impl Into<String>) -> Self {
        Self { text: text.into(), asks, line: Ok(line.into()) }
    }

    /// Disables the entry if there is a reason.
    pub fn unless(mut self, reason: Option<String>) -> Self {
        if let Some(reason) = reason {
            self.line = Err(reason);
        }
        self
    }
}

#[derive(Debug)]
pub struct Menu {
    title: String,
    entries: Vec<MenuEntry>,
    scroll: Scroll,
}

impl Menu {
    /// Sorts the available entries first.
    pub fn new(title: impl Into<String>, mut entries: Vec<MenuEntry>) -> Self {
        entries.sort_by_key(|entry| entry.line.is_err());
        Self { title: title.into(), entries, scroll: Scroll::default() }
    }

    pub fn entries(&self) -> &[MenuEntry] {
        &self.entries
    }
}

impl Overlay for Menu {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        match world.keymap.action(key)? {
            Action::Open => {
                let entry = self.entries.get(self.scroll.at)?;
                Some(match &entry.line {
                    Ok(line) => vec![Request::Close, Request::Run(line.clone())],
                    Err(reason) => vec![Request::ShowMessage(format!("{}: {reason}", entry.text))],
                })
            }
            Action::Menu => Some(vec![Request::Close]),
            action => self.scroll.handle_action(action, self.entries.len()).then(Vec::new),
        }
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        let arrows = world.look.symbols.arrows.into();
        vec![("Enter".into(), "choose"), (arrows, "select"), ("Esc".into(), "close")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let width = text_width(buffer.area, WIDTH);
        let widest = self.entries.iter().map(|entry| entry.text.width()).max().unwrap_or(0);
        let line = |(at, entry): (usize, &MenuEntry)| {
            let is_selected = at == self.scroll.at;
            let sign = if is_selected { symbols.selected } else { " " };
            let mut spans = vec![Span::styled(format!("{sign} "), theme.title)];
            match &entry.line {
                Ok(_) => {
                    let gap = width.saturating_sub(4 + entry.text.width() + entry.asks.width());
                    spans.push(Span::styled(format!("  {}", entry.text), theme.text));
                    let asks = format!("{}{}", " ".repeat(gap), entry.asks);
                    spans.push(Span::styled(asks, theme.quiet));
                }
                Err(reason) => {
                    let gap = " ".repeat(widest - entry.text.width() + 2);
                    let text = format!("{} {}{gap}{reason}", symbols.unknown, entry.text);
                    spans.push(Span::styled(text, theme.quiet));
                }
            }
            let line = Line::from(spans);
            if is_selected { highlighted(line, width, &world.look) } else { line }
        };
        let lines: Vec<Line<'static>> = self.entries.iter().enumerate().map(line).collect();
        Dialog::new(&self.title, &lines, WIDTH).selecting(&self.scroll).draw(&world.look, buffer);
    }
}
