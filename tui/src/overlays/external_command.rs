//! The confirmation dialog for running the backup agent in this terminal, for a backup or its recovery wizard.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};

use super::Palette;
use super::frame::{CANCEL, Dialog, confirmation, paragraph, text_width};
use crate::app::{Effect, Mode, Overlay, Request, World};
use crate::commands::quoted;
use crate::keymap::Action;
use crate::widgets::Input;

const WIDTH: u16 = 96;

#[derive(Debug)]
pub struct RunExternal {
    title: &'static str,
    text: &'static str,
    program: Vec<String>,
    /// Whether the operator confirms by typing the cluster's name instead of `y`. Such a command also needs write mode.
    needs_name: bool,
    input: Input,
}

impl RunExternal {
    pub fn backup(program: Vec<String>) -> Self {
        let names_cluster = program.iter().any(|word| word.starts_with("--endpoints"));
        let text = match names_cluster {
            true => {
                "The backup agent takes a backup now and verifies it. The cluster is not changed."
            }
            false => {
                "Runs the profile's backup command, which backs up the cluster it is configured for."
            }
        };
        Self::new("Plan: take a backup", text, program, false)
    }

    /// Recovers a cluster from permanent quorum loss.
    pub fn recover(program: Vec<String>) -> Self {
        let text = "Starts the backup agent's recovery wizard in this terminal. The wizard shows what it found and what \
         would be lost, and asks before each step. The dashboard returns when the wizard exits.";
        Self::new("Plan: recover from permanent quorum loss", text, program, true)
    }

    fn new(
        title: &'static str,
        text: &'static str,
        program: Vec<String>,
        needs_name: bool,
    ) -> Self {
        Self { title, text, program, needs_name, input: Input::default() }
    }

    fn command_line(&self) -> String {
        self.program.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
    }

    fn begin(&self) -> Vec<Request> {
        vec![Request::Close, Request::Do(Effect::RunExternal(self.program.clone()))]
    }
}

/// Describes the age of the last backup.
fn last_backup(world: &World) -> String {
    match &world.last_backup {
        None => "The time of the last backup is unknown.".into(),
        Some(Err(reason)) => format!("The time of the last backup is unknown: {reason}"),
        Some(Ok(None)) => "There is no backup yet.".into(),
        Some(Ok(Some(at))) => format!("The last backup is {} old.", world.short_age(*at)),
    }
}

impl Overlay for RunExternal {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        let is_allowed = !self.needs_name || world.mode == Mode::Write;
        let is_plain = !key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Enter
                if self.needs_name && is_allowed && self.input.text().trim() == world.name() =>
            {
                return Some(self.begin());
            }
            KeyCode::Enter | KeyCode::Esc => return Some(vec![Request::Close]),
            KeyCode::Char('y') if !self.needs_name && is_plain => return Some(self.begin()),
            _ if self.needs_name && is_allowed => {
                self.input.press(key);
                return Some(Vec::new());
            }
            _ => {}
        }
        match world.keymap.action(key)? {
            Action::Copy | Action::CopyRow => Some(crate::export::copy_text(self.command_line())),
            // Lets the operator type `:write`, as the footer suggests. The dialog stays open underneath.
            Action::Palette => Some(vec![Request::open(Palette::new(""))]),
            _ => Some(Vec::new()),
        }
    }

    fn hints(&self, _world: &World) -> Vec<(String, &'static str)> {
        vec![("Esc".into(), "cancel")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let theme = &world.look.theme;
        let width = text_width(buffer.area, WIDTH);
        let mut lines = paragraph(self.text, width, theme.text, &world.look.symbols);
        if !self.needs_name {
            lines.extend(paragraph(&last_backup(world), width, theme.text, &world.look.symbols));
        }
        lines.push(Line::default());
        lines.extend(paragraph(&self.command_line(), width, theme.quiet, &world.look.symbols));
        let footer = if self.needs_name && world.mode == Mode::ReadOnly {
            let reason = Span::styled("read-only: type :write to enable actions", theme.warning);
            vec![Span::styled(CANCEL, theme.button), reason]
        } else {
            confirmation(self.needs_name.then_some(&self.input), world)
        };
        let dialog = Dialog::new(self.title, &lines, WIDTH);
        dialog.footer(footer).draw(&world.look, buffer);
    }
}
