//! The menu of actions for the selected row. Unavailable actions stay listed, with the reason.

use crossterm::event::KeyEvent;
use quorate_cluster::plan::{Confirmation, KeyScope, Operation, Plan, Verdict, plan, write_checks};
use quorate_observe::MemberId;
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use super::frame::{CONFIRMATION_HEADING, Dialog, text_width};
use crate::app::{Mode, Overlay, Request, World};
use crate::commands::quoted_key;
use crate::keymap::Action;
use crate::screens::member_menu;
use crate::style::{clip, highlighted};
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

    /// An entry whose command opens this plan. It is unavailable while the plan is blocked.
    pub fn planned(text: &str, line: String, plan: &Plan) -> Self {
        let asks = if plan.confirmation == Confirmation::Typed { "typed" } else { "y" };
        Self::new(text, asks, line).unless(plan.blocking().map(|check| check.found.clone()))
    }

    pub fn delete(key: &[u8], is_prefix: bool, world: &World) -> Self {
        let (text, flag, reach) = match is_prefix {
            true => ("delete all keys with this prefix", " --prefix", KeyScope::Prefix),
            false => ("delete the key", "", KeyScope::One),
        };
        // The command reads the real revision and count.
        let delete = Operation::Delete { key: key.to_vec(), reach, read_at: 1, n_keys: 1 };
        Self::planned(
            text,
            format!("del {}{flag}", quoted_key(key)),
            &plan(world.newest(), &delete),
        )
    }

    /// Disables the entry if there is a reason. The first reason stays.
    pub fn unless(self, reason: Option<String>) -> Self {
        Self { line: self.line.and_then(|line| reason.map_or(Ok(line), Err)), ..self }
    }

    pub fn unless_writes_fail(self, world: &World) -> Self {
        let mut checks = write_checks(world.newest()).into_iter();
        self.unless(checks.find(|check| check.verdict == Verdict::Blocks).map(|check| check.found))
    }
}

#[derive(Debug)]
pub struct Menu {
    title: String,
    entries: Vec<MenuEntry>,
    scroll: Scroll,
    /// The member that it is for. Such a menu follows the cluster, because a check may pass a moment later.
    member: Option<MemberId>,
}

impl Menu {
    pub fn new(title: impl Into<String>, entries: Vec<MenuEntry>) -> Self {
        Self { title: title.into(), entries, scroll: Scroll::default(), member: None }
    }

    pub fn following(self, member: Option<MemberId>) -> Self {
        Self { member, ..self }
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
            // An entry may ask for `:write`.
            Action::Palette => Some(vec![Request::Close, Request::Press(Action::Palette)]),
            action => self.scroll.handle_action(action, self.entries.len()).then(Vec::new),
        }
    }

    /// Entries keep their rows, so that Enter never chooses another one than the operator saw.
    fn on_snapshot(&mut self, world: &mut World) -> Vec<Request> {
        if let Some(mut current) = self.member.and_then(|id| member_menu(Some(id), world)) {
            for entry in &mut self.entries {
                match current.entries.iter().position(|other| other.text == entry.text) {
                    Some(at) => *entry = current.entries.remove(at),
                    None => entry.line = Err("no longer applies".into()),
                }
            }
            self.title = current.title;
            self.entries.append(&mut current.entries);
        }
        Vec::new()
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        let arrows = world.look.symbols.arrows.into();
        vec![("Enter".into(), "choose"), (arrows, "select"), ("Esc".into(), "close")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let width = text_width(buffer.area, WIDTH);
        let widest = self
            .entries
            .iter()
            .filter(|entry| entry.line.is_err())
            .map(|entry| entry.text.width())
            .max()
            .unwrap_or(0);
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
                    spans.push(Span::styled(
                        clip(&text, width.saturating_sub(2), symbols.cut),
                        theme.quiet,
                    ));
                }
            }
            let line = Line::from(spans);
            if is_selected { highlighted(line, width, &world.look) } else { line }
        };
        let lines: Vec<Line<'static>> = self.entries.iter().enumerate().map(line).collect();
        let asks = |entry: &MenuEntry| entry.line.is_ok() && !entry.asks.is_empty();
        let heading = self.entries.iter().any(asks).then_some(CONFIRMATION_HEADING);
        let mut dialog =
            Dialog::new(&self.title, &lines, WIDTH).heading(heading).selecting(&self.scroll);
        if world.mode == Mode::ReadOnly && self.entries.iter().any(|entry| !entry.asks.is_empty()) {
            dialog = dialog.footer(Line::styled(
                "read-only: a change to the cluster needs :write",
                theme.quiet,
            ));
        }
        dialog.draw(&world.look, buffer);
    }
}
