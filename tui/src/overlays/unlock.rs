//! Asks for a protected cluster's name before enabling write mode.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::buffer::Buffer;
use ratatui::text::Line;

use super::frame::{Dialog, confirmation};
use crate::app::{Mode, Overlay, Request, World};
use crate::widgets::Input;

#[derive(Debug, Default)]
pub struct AllowWrite {
    input: Input,
}

impl Overlay for AllowWrite {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        match key.code {
            KeyCode::Enter if self.input.text().trim() == world.name() => {
                world.mode = Mode::Write;
                let message = Request::ShowMessage("write mode enabled".into());
                return Some(vec![Request::Close, message]);
            }
            KeyCode::Enter | KeyCode::Esc => return Some(vec![Request::Close]),
            _ => self.input.press_at_end(key),
        }
        Some(Vec::new())
    }

    fn hints(&self, _world: &World) -> Vec<(String, &'static str)> {
        vec![("Esc".into(), "stay read-only")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let theme = &world.look.theme;
        let text = "This cluster is protected. Write mode allows changes to it.";
        let lines = [Line::styled(text, theme.text)];
        let footer = confirmation(Some(&self.input), world);
        Dialog::new("Enable write mode?", &lines, 76)
            .footer(footer)
            .with_cursor(world)
            .draw(&world.look, buffer);
    }
}
