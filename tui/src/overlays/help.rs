//! The keys that work on the screen behind, and what signs and headings mean.

use crossterm::event::KeyEvent;
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};

use super::frame::Dialog;
use crate::app::{Overlay, Request, Screen, World};
use crate::keymap::Action;
use crate::style::Look;
use crate::widgets::Scroll;

const WIDTH: u16 = 84;

/// Keys that work on every screen.
const EVERYWHERE: [Action; 11] = [
    Action::Palette,
    Action::Help,
    Action::Back,
    Action::Freeze,
    Action::Refresh,
    Action::Slower,
    Action::Faster,
    Action::Mouse,
    Action::Export,
    Action::Quit,
    Action::Suspend,
];

/// The help.
#[derive(Debug)]
pub struct Help {
    title: String,
    /// What works on the screen behind.
    own: Vec<Action>,
    scroll: Scroll,
}

impl Help {
    /// The help for a screen.
    pub fn new(screen: &dyn Screen, world: &World) -> Self {
        Self {
            title: format!("keys of: {}", screen.crumb(world)),
            own: screen.hints(world).into_iter().map(|(action, _)| action).collect(),
            scroll: Scroll::default(),
        }
    }

    fn lines(&self, world: &World) -> Vec<Line<'static>> {
        let look = &world.look;
        let (keymap, theme) = (&world.keymap, &look.theme);
        let is_here = |action: Action| self.own.contains(&action);
        let row = |action: Action| {
            let binding = keymap.bindings().iter().find(|binding| binding.action == action)?;
            Some(Line::from(vec![
                Span::styled(format!("{:<14}", keymap.label(action, true)), theme.key),
                Span::styled(binding.help, theme.text),
            ]))
        };
        let heading = |text| Line::styled(text, theme.quiet);
        let mut lines = vec![heading("HERE")];
        lines.extend(
            keymap.bindings().iter().map(|b| b.action).filter(|a| is_here(*a)).filter_map(row),
        );
        lines.extend([Line::default(), heading("EVERYWHERE")]);
        lines.extend(EVERYWHERE.into_iter().filter(|action| !is_here(*action)).filter_map(row));
        lines.push(Line::from(vec![
            Span::styled(format!("{:<14}", "1 to 9"), theme.key),
            Span::styled(
                "members findings charts keys watch leases auth alarms events",
                theme.text,
            ),
        ]));
        lines.extend([Line::default(), heading("SIGNS")]);
        lines.extend(signs(look));
        lines.extend([Line::default(), heading("HEADINGS")]);
        lines.extend(HEADINGS.iter().map(|(word, meaning)| {
            Line::from(vec![
                Span::styled(format!("{word:<14}"), theme.quiet),
                Span::styled(*meaning, theme.text),
            ])
        }));
        lines
    }
}

const HEADINGS: [(&str, &str); 5] = [
    ("LAG", "entries applied behind the leader; a few mean nothing"),
    ("FSYNC", "99th percentile of the log's fsync, last minute"),
    ("COMMIT", "99th percentile of the database's commit, last minute"),
    ("TRIP", "duration of a Status call, local to the member"),
    ("READ", "duration of a linearizable read, needs a majority"),
];

fn signs(look: &Look) -> Vec<Line<'static>> {
    let (symbols, theme) = (&look.symbols, &look.theme);
    [
        (symbols.good, theme.good, "answers, has a leader, reads get through"),
        (symbols.warning, theme.warning, "answers, but something is wrong"),
        (symbols.critical, theme.critical, "dead, hung or lost; at a finding: act now"),
        (symbols.unsure, theme.info, "cannot be told from here"),
        (symbols.waiting, theme.quiet, "not asked yet, or never started"),
        (symbols.info, theme.info, "worth knowing"),
        (symbols.stale, theme.quiet, "before a figure: as it was when it was last seen"),
        (symbols.unknown, theme.quiet, "not known; the details say why"),
        (symbols.bar_used, theme.text, "database: in use"),
        (symbols.bar_free, theme.text, "database: taken from the disk, but free"),
        (symbols.bar_rest, theme.quiet, "database: up to the quota"),
    ]
    .into_iter()
    .map(|(sign, style, meaning)| {
        Line::from(vec![
            Span::styled(format!("{sign:<14}"), style),
            Span::styled(meaning, theme.text),
        ])
    })
    .collect()
}

impl Overlay for Help {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        match world.keymap.action(key)? {
            Action::Help | Action::Open => Some(vec![Request::Close]),
            action => {
                let n_lines = self.lines(world).len();
                self.scroll.act_on_text(action, n_lines).then(Vec::new)
            }
        }
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        vec![("Esc".into(), "close"), (world.look.symbols.arrows.into(), "scroll")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let dialog = Dialog {
            title: &self.title,
            lines: &self.lines(world),
            footer: None,
            scroll: &self.scroll,
            selected: None,
            width: WIDTH,
        };
        dialog.draw(&world.look, buffer);
    }
}
