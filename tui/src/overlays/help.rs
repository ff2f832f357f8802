//! The help dialog: the current screen's keys, and a legend of symbols and columns.

use crossterm::event::KeyEvent;
use ratatui::buffer::Buffer;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use super::frame::Dialog;
use crate::app::{Overlay, Request, Screen, World};
use crate::commands::recover;
use crate::keymap::Action;
use crate::style::Appearance;
use crate::widgets::Scroll;

const WIDTH: u16 = 84;

/// Keys that work on every screen.
const EVERYWHERE: [Action; 14] = [
    Action::Palette,
    Action::Help,
    Action::Back,
    Action::Backups,
    Action::OpenTime,
    Action::NotChecked,
    Action::Freeze,
    Action::Refresh,
    Action::Slower,
    Action::Faster,
    Action::Mouse,
    Action::Export,
    Action::Quit,
    Action::Suspend,
];

#[derive(Debug)]
pub struct Help {
    title: String,
    /// The keys of the screen underneath.
    screen_actions: Vec<Action>,
    scroll: Scroll,
}

impl Help {
    pub fn new(screen: &dyn Screen, world: &World) -> Self {
        Self {
            title: format!("help: {}", screen.breadcrumb(world)),
            screen_actions: screen.hints(world).into_iter().map(|(action, _)| action).collect(),
            scroll: Scroll::default(),
        }
    }

    fn lines(&self, world: &World) -> Vec<Line<'static>> {
        let look = &world.look;
        let (keymap, theme) = (&world.keymap, &look.theme);
        let is_here = |action: Action| {
            self.screen_actions.contains(&action)
                || (action == Action::Recover && recover::is_offered(world))
        };
        let row = |action: Action| {
            let binding = keymap.bindings().iter().find(|binding| binding.action == action)?;
            Some(entry(&keymap.labels(action), theme.key, binding.help, look))
        };
        let heading = |text| Line::styled(text, theme.quiet);
        let mut lines = vec![heading("THIS SCREEN")];
        let actions = keymap.bindings().iter().map(|binding| binding.action);
        lines.extend(actions.filter(|action| is_here(*action)).filter_map(row));
        lines.extend([Line::default(), heading("ALL SCREENS")]);
        let works = |action: &Action| world.has_cluster() || !action.needs_cluster();
        let others = EVERYWHERE.into_iter().filter(works).filter(|action| !is_here(*action));
        lines.extend(others.filter_map(row));
        if !world.has_cluster() {
            return lines;
        }
        let screens = "members findings charts keys watch leases auth alarms events";
        lines.push(entry("1 to 9", theme.key, screens, look));
        lines.extend(row(Action::Screen(0)));
        lines.extend([Line::default(), heading("SYMBOLS")]);
        lines.extend(signs(look));
        lines.extend([Line::default(), heading("COLUMNS")]);
        lines.extend(COLUMNS.map(|(word, meaning)| entry(word, theme.quiet, meaning, look)));
        lines
    }
}

const COLUMNS: [(&str, &str); 5] = [
    ("LAG", "entries not yet applied, compared to the leader; a few is normal"),
    ("FSYNC", "p99 WAL fsync latency, over at most the last minute"),
    ("COMMIT", "p99 backend commit latency, over at most the last minute"),
    ("RTT", "round-trip time of a Status request to the member"),
    ("READ", "latency of a linearizable read, which needs a quorum"),
];

fn signs(look: &Appearance) -> Vec<Line<'static>> {
    let (symbols, theme) = (&look.symbols, &look.theme);
    [
        (symbols.good, theme.good, "healthy: responds, has a leader and serves reads"),
        (symbols.warning, theme.warning, "responds, but has a problem; a value at warning level"),
        (symbols.critical, theme.critical, "dead, hung or lost member; critical finding or value"),
        (symbols.unsure, theme.info, "unreachable from here; not checked"),
        (symbols.waiting, theme.quiet, "not polled yet, or never started"),
        (symbols.info, theme.info, "informational; a value above its target"),
        (symbols.stale, theme.quiet, "stale: the last known value"),
        (symbols.unknown, theme.quiet, "unknown; the member's details give the reason"),
        (symbols.bar_used, theme.good, "database: in use"),
        (symbols.bar_free, theme.good, "database: allocated but free"),
        (symbols.bar_rest, theme.quiet, "database: remaining quota"),
    ]
    .map(|(sign, style, meaning)| entry(sign, style, meaning, look))
    .into()
}

fn entry(term: &str, style: Style, meaning: &'static str, look: &Appearance) -> Line<'static> {
    let term = Span::styled(format!("{term:<14}"), style);
    Line::from(vec![term, Span::styled(meaning, look.theme.text)])
}

impl Overlay for Help {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        match world.keymap.action(key)? {
            Action::Help | Action::Open => Some(vec![Request::Close]),
            action => {
                let n_lines = self.lines(world).len();
                self.scroll.scroll_text(action, n_lines).then(Vec::new)
            }
        }
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        vec![("Esc".into(), "close"), (world.look.symbols.arrows.into(), "scroll")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let lines = self.lines(world);
        Dialog::new(&self.title, &lines, WIDTH).scrolled(&self.scroll).draw(&world.look, buffer);
    }
}
