//! The confirmation dialog for taking a backup, which runs the backup agent in this terminal.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use quorate_advice::Flag;
use ratatui::buffer::Buffer;
use ratatui::text::Line;

use super::frame::{Dialog, confirmation, paragraph, text_width};
use crate::app::{Effect, Overlay, Request, World};
use crate::commands::backup::has_flag;
use crate::commands::quoted;
use crate::keymap::Action;

const WIDTH: u16 = 96;

#[derive(Debug)]
pub struct BackupDialog {
    program: Vec<String>,
}

impl BackupDialog {
    pub fn new(program: Vec<String>) -> Self {
        Self { program }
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

impl Overlay for BackupDialog {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        let is_plain = !key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Enter | KeyCode::Esc => return Some(vec![Request::Close]),
            KeyCode::Char('y') if is_plain => return Some(self.begin()),
            _ => {}
        }
        match world.keymap.action(key)? {
            Action::Copy | Action::CopyRow => Some(crate::export::copy_text(self.command_line())),
            _ => Some(Vec::new()),
        }
    }

    fn hints(&self, _world: &World) -> Vec<(String, &'static str)> {
        vec![("Esc".into(), "cancel")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let theme = &world.look.theme;
        let width = text_width(buffer.area, WIDTH);
        let text = if has_flag(&self.program, Flag::Endpoints) {
            "The backup agent takes a backup now and verifies it. The cluster is not changed."
        } else {
            "Backs up the cluster that this command is configured for. The cluster is not changed."
        };
        let mut lines = paragraph(text, width, theme.text, &world.look.symbols);

        lines.extend(paragraph(&last_backup(world), width, theme.text, &world.look.symbols));
        lines.push(Line::default());
        lines.extend(paragraph(&self.command_line(), width, theme.quiet, &world.look.symbols));
        let dialog = Dialog::new("Plan: take a backup", &lines, WIDTH);
        dialog.footer(confirmation(None, world)).draw(&world.look, buffer);
    }
}
