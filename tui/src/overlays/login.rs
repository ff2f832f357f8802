//! The password prompt. The password is masked, kept only in memory, and never added to the history.

use std::fmt;

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};

use super::frame::Dialog;
use crate::app::{Effect, Overlay, Request, World};
use crate::widgets::Input;

/// A user name and password.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    pub user: String,
    pub password: String,
}

// Hand-written so that the password is not printed.
impl fmt::Debug for Login {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "login of {}", self.user)
    }
}

pub struct PasswordField {
    user: String,
    input: Input,
}

impl fmt::Debug for PasswordField {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "password of {}, {} letters", self.user, self.input.text().chars().count())
    }
}

impl PasswordField {
    pub fn new(user: String) -> Self {
        Self { user, input: Input::default() }
    }
}

impl Overlay for PasswordField {
    fn press(&mut self, key: KeyEvent, _world: &mut World) -> Option<Vec<Request>> {
        match key.code {
            KeyCode::Enter if !self.input.text().is_empty() => {
                let login =
                    Login { user: self.user.clone(), password: self.input.text().to_owned() };
                return Some(vec![Request::Close, Request::Do(Effect::Login(login))]);
            }
            KeyCode::Enter | KeyCode::Esc => return Some(vec![Request::Close]),
            _ => self.input.press_at_end(key),
        }
        Some(Vec::new())
    }

    fn paste(&mut self, text: &str, _world: &mut World) -> Vec<Request> {
        self.input.paste(text);
        Vec::new()
    }

    fn hints(&self, _world: &World) -> Vec<(String, &'static str)> {
        vec![("Enter".into(), "log in"), ("Esc".into(), "cancel")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let dots = symbols.good.repeat(self.input.text().chars().count().min(40));
        let footer = Line::from(vec![
            Span::styled("password: ", theme.quiet),
            Span::styled(dots, theme.strong),
            Span::styled(symbols.caret, theme.key),
        ]);
        let text = "The password is kept in memory until the dashboard exits.";
        let (title, lines) =
            (format!("log in as {}", self.user), [Line::styled(text, theme.quiet)]);
        Dialog::new(&title, &lines, 64).footer(footer).with_cursor(world).draw(&world.look, buffer);
    }
}
