//! Asks for a protected cluster's name before enabling write mode.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};

use super::frame::Dialog;
use crate::app::{Mode, Overlay, Request, World};
use crate::widgets::{Input, Scroll};

#[derive(Debug, Default)]
pub struct AllowWrite {
    input: Input,
    scroll: Scroll,
}

impl Overlay for AllowWrite {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        match key.code {
            KeyCode::Enter if self.input.text().trim() == world.name() => {
                world.mode = Mode::Write;
                return Some(vec![
                    Request::Close,
                    Request::ShowMessage("write mode enabled".into()),
                ]);
            }
            KeyCode::Enter | KeyCode::Esc => return Some(vec![Request::Close]),
            _ => self.input.press(key),
        };
        Some(Vec::new())
    }

    fn hints(&self, _world: &World) -> Vec<(String, &'static str)> {
        vec![("Esc".into(), "stay read-only")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let theme = &world.look.theme;
        let name = world.name();
        let lines = [Line::styled(
            "This cluster is protected. Write mode allows changes to it.",
            theme.text,
        )];
        let footer = Line::from(vec![
            Span::styled("[ Cancel ]   ", theme.button),
            Span::styled(format!("type {name} to confirm: "), theme.text),
            Span::styled(self.input.text().to_owned(), theme.strong),
            Span::styled(world.look.symbols.caret, theme.key),
        ]);
        let dialog = Dialog {
            title: "Enable write mode?",
            lines: &lines,
            footer: Some(footer),
            scroll: &self.scroll,
            selected: None,
            width: 76,
        };
        dialog.draw(&world.look, buffer);
    }
}
