//! The filter input. The list behind it updates with each key press.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::buffer::Buffer;
use ratatui::text::Line;

use crate::app::{Overlay, Request, World};
use crate::style::Area;
use crate::widgets::{Filter, Input};

#[derive(Debug)]
pub struct FilterField {
    input: Input,
}

impl FilterField {
    /// Starts with the current filter text.
    pub fn new(text: &str) -> Self {
        Self { input: Input::new(text) }
    }

    fn apply(&self) -> Vec<Request> {
        vec![Request::Filter(self.input.text().to_owned())]
    }
}

impl Overlay for FilterField {
    fn press(&mut self, key: KeyEvent, _world: &mut World) -> Option<Vec<Request>> {
        match key.code {
            KeyCode::Enter => Some(vec![Request::Close]),
            KeyCode::Esc => Some(vec![Request::Close, Request::Filter(String::new())]),
            _ if self.input.press(key) => Some(self.apply()),
            _ => Some(Vec::new()),
        }
    }

    fn paste(&mut self, text: &str, _world: &mut World) -> Vec<Request> {
        self.input.paste(text);
        self.apply()
    }

    fn hints(&self, _world: &World) -> Vec<(String, &'static str)> {
        vec![("Enter".into(), "apply"), ("Esc".into(), "clear")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let (theme, whole) = (&world.look.theme, buffer.area);
        let line =
            ratatui::layout::Rect { y: whole.bottom().saturating_sub(2), height: 1, ..whole };
        ratatui::widgets::Widget::render(ratatui::widgets::Clear, line, buffer);
        let mut area = Area::new(buffer, line, &world.look.symbols);
        let used = self.input.draw(" / ", world, &mut area);
        if let Some(fault) = Filter::new(self.input.text()).fault() {
            area.spans(used, &Line::styled(format!("   {fault}"), theme.warning));
        }
    }
}
