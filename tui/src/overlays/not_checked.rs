//! The dialog that lists the checks that could not run, with the reason and the remedy.

use crossterm::event::KeyEvent;
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};

use super::frame::{Dialog, text_width};
use crate::app::{Overlay, Request, World};
use crate::keymap::Action;
use crate::style::wrap;
use crate::widgets::Scroll;

const WIDTH: u16 = 100;

#[derive(Debug, Default)]
pub struct NotCheckedDialog {
    scroll: Scroll,
}

fn lines(world: &World, width: usize) -> Vec<Line<'static>> {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let groups = world.report.not_checked_by_cause();
    let introduction = match groups.is_empty() {
        true => format!("All {} checks ran.", world.report.n_checked),
        false => "The cluster's status does not cover the following.".into(),
    };
    let mut lines = vec![Line::styled(introduction, theme.text)];
    let item = |sign: &str, sign_style, text: &str, style| -> Vec<Line<'static>> {
        let line = |(at, part): (usize, String)| {
            let sign = format!("{:<3}", if at == 0 { sign } else { "" });
            Line::from(vec![Span::styled(sign, sign_style), Span::styled(part, style)])
        };
        wrap(text, width.saturating_sub(3), symbols).into_iter().enumerate().map(line).collect()
    };
    for (rules, check) in groups {
        lines.push(Line::default());
        lines.extend(item(symbols.unsure, theme.info, &rules.join(", "), theme.strong));
        lines.extend(item("", theme.text, &check.reason, theme.quiet));
        lines.extend(item(symbols.advice, theme.key, &check.remedy, theme.text));
    }
    lines
}

impl Overlay for NotCheckedDialog {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        match world.keymap.action(key)? {
            Action::NotChecked | Action::Open => Some(vec![Request::Close]),
            action => self.scroll.scroll_drawn_text(action).then(Vec::new),
        }
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        vec![("Esc".into(), "close"), (world.look.symbols.arrows.into(), "scroll")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let lines = lines(world, text_width(buffer.area, WIDTH));
        Dialog::new("Not checked", &lines, WIDTH).scrolled(&self.scroll).draw(&world.look, buffer);
    }
}
