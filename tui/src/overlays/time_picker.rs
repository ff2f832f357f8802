//! Picks a point in time within a restorable window.

use crossterm::event::KeyEvent;
use jiff::Timestamp;
use quorate_observe::agent_json::Window;
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};

use super::frame::{Dialog, text_width};
use crate::app::{Overlay, Request, World};
use crate::commands::quoted;
use crate::keymap::Action;

const WIDTH: u16 = 72;

#[derive(Debug)]
pub struct TimePicker {
    /// The ID of the backup timeline: one unbroken history of a cluster.
    timeline: String,
    window: Window,
    at: Timestamp,
}

impl TimePicker {
    /// Starts at the end of the window.
    pub fn new(timeline: String, window: Window) -> Self {
        Self { timeline, at: window.until, window }
    }

    /// Moves by `seconds`, dropping any fraction of a second, and stays within the window.
    fn step(&mut self, seconds: i64) {
        let at = Timestamp::from_second(self.at.as_second() + seconds).unwrap_or(self.at);
        self.at = at.max(self.window.since).min(self.window.until);
    }

    fn slider(&self, world: &World, width: usize) -> Line<'static> {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let seconds = |at: Timestamp| at.duration_since(self.window.since).as_secs_f64();
        let cells = width.saturating_sub(1);
        let part = seconds(self.at) / seconds(self.window.until).max(f64::EPSILON);
        let before = ((part * cells as f64) as usize).min(cells);
        Line::from(vec![
            Span::styled(symbols.rule.repeat(before), theme.quiet),
            Span::styled(symbols.cursor, theme.key),
            Span::styled(symbols.rule.repeat(cells - before), theme.quiet),
        ])
    }
}

impl Overlay for TimePicker {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        match world.keymap.action(key)? {
            Action::Earlier => self.step(-1),
            Action::Later => self.step(1),
            Action::Left => self.step(-60),
            Action::Right => self.step(60),
            Action::PageUp => self.step(-3600),
            Action::PageDown => self.step(3600),
            Action::First => self.at = self.window.since,
            Action::Last => self.at = self.window.until,
            action @ (Action::OpenTime | Action::Palette) => {
                return Some(vec![Request::Close, Request::Press(action)]);
            }
            Action::Open => {
                let line = format!("open {} --cluster-id {}", self.at, quoted(&self.timeline));
                return Some(vec![Request::Close, Request::Run(line)]);
            }
            _ => return None,
        }
        Some(Vec::new())
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        let key = |action| world.keymap.label(action);
        vec![
            (key(Action::Open), "open"),
            (key(Action::OpenTime), "type a time"),
            ("Esc".into(), "cancel"),
        ]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let (theme, width) = (&world.look.theme, text_width(buffer.area, WIDTH));
        let [since, until] = [self.window.since, self.window.until]
            .map(|at| world.format_time(at, "%b %d %H:%M:%S"));
        let key = |action| world.keymap.label(action);
        let steps = [
            (Action::Earlier, Action::Later, "second"),
            (Action::Left, Action::Right, "minute"),
            (Action::PageUp, Action::PageDown, "hour"),
            (Action::First, Action::Last, "ends"),
        ];
        let steps = steps.into_iter().flat_map(|(back, forward, unit)| {
            let keys = Span::styled(format!("{} {}", key(back), key(forward)), theme.key);
            [keys, Span::styled(format!(" {unit}   "), theme.quiet)]
        });
        let lines = [
            Line::from(vec![
                Span::styled(world.date_and_time(self.at), theme.strong),
                Span::styled(format!("   {} ago", world.short_age(self.at)), theme.text),
            ]),
            Line::default(),
            self.slider(world, width),
            Line::styled(
                format!("{since}{until:>0$}", width.saturating_sub(since.len())),
                theme.quiet,
            ),
        ];
        let dialog = Dialog::new("Pick a time before the mistake", &lines, WIDTH);
        dialog.footer(Line::from_iter(steps)).draw(&world.look, buffer);
    }
}
