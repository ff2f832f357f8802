//! The row above the footer: the main screens with their shortcuts, and the current one highlighted.

use std::ops::Range;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use super::frame::is_too_small;
use crate::app::{App, Location};
use crate::keymap::Action;
use crate::style::{Area, highlighted};

/// Each tab's action, name and rank. On narrow terminals, tabs with a higher rank are dropped first.
const TABS: [(Action, &str, u8); 11] = [
    (Action::Screen(1), "members", 0),
    (Action::Screen(2), "findings", 1),
    (Action::Screen(3), "charts", 5),
    (Action::Screen(4), "keys", 2),
    (Action::Screen(5), "watch", 6),
    (Action::Screen(6), "leases", 7),
    (Action::Screen(7), "auth", 10),
    (Action::Screen(8), "alarms", 9),
    (Action::Screen(9), "events", 8),
    (Action::Screen(0), "load", 4),
    (Action::Backups, "backups", 3),
];

/// Stands for the dropped tabs. The help lists them.
const MORE: (Action, &str) = (Action::Help, "more");

/// A tab's action, the terminal columns that it occupies, and its text.
type Tab = (Action, Range<usize>, Line<'static>);

/// How much room the tabs take. The first form that fits is used.
#[derive(Clone, Copy)]
enum Form {
    Padded,
    Spaced,
    /// Only the current tab and those below this rank, followed by [`MORE`].
    Below(u8),
}

/// The tab that a screen belongs to. `None` for the screen of an etcd key, which keeps the tab that it was opened from.
fn tab_of(location: &Location) -> Option<Action> {
    Some(Action::Screen(match location {
        Location::Members | Location::Member(_) | Location::Log { .. } => 1,
        Location::Findings(_) => 2,
        Location::Charts(_) => 3,
        Location::Keys(_) => 4,
        Location::Watch(_) => 5,
        Location::Leases(_) => 6,
        Location::Auth => 7,
        Location::Alarms => 8,
        Location::Events => 9,
        Location::Load(_) => 0,
        Location::Key(_) | Location::Version { .. } => return None,
        Location::Backups
        | Location::PastKeys(_)
        | Location::PastKey(_)
        | Location::Changes(_)
        | Location::ChangedKey(_) => return Some(Action::Backups),
    }))
}

/// The tab to highlight: that of the topmost screen that has one. The overview is always at the bottom of the stack, and
/// is skipped so that an etcd key opened directly from it highlights the keys tab, not the members tab.
fn current(app: &App) -> Action {
    let above_overview = app.stack.iter().skip(1);
    let opened = above_overview.rev().find_map(|screen| tab_of(&screen.location()));
    opened.or_else(|| tab_of(&app.screen().location())).unwrap_or(Action::Screen(4))
}

fn tabs_in(form: Form, app: &App) -> Vec<Tab> {
    let look = &app.world.look;
    let current = current(app);
    let mut shown = Vec::from_iter(TABS.into_iter().filter_map(|(action, name, rank)| {
        let is_dropped = matches!(form, Form::Below(limit) if rank >= limit && action != current);
        (!is_dropped).then_some((action, name))
    }));
    if shown.len() < TABS.len() {
        shown.push(MORE);
    }
    let mut end: usize = 0;
    let tab = |(action, name): (Action, &str)| {
        let shortcut = app.world.keymap.label(action);
        let (gap, shortcut, name) = match form {
            Form::Padded | Form::Below(_) => (0, format!(" {shortcut}"), format!(" {name} ")),
            Form::Spaced => (1, shortcut, format!(" {name}")),
        };
        let line = Line::from(vec![
            Span::styled(shortcut, look.theme.title),
            Span::styled(name, look.theme.text),
        ]);
        let columns = end + gap..end + gap + line.width();
        end = columns.end;
        (action, columns, if action == current { highlighted(line, 0, look) } else { line })
    };
    shown.into_iter().map(tab).collect()
}

/// A file that is browsed without a cluster has no other screens, and so no tabs.
fn tabs(app: &App, width: u16) -> Vec<Tab> {
    if !app.world.has_cluster() {
        return Vec::new();
    }
    let partial = (1..TABS.len() as u8).rev().map(Form::Below);
    let mut forms =
        [Form::Padded, Form::Spaced].into_iter().chain(partial).map(|form| tabs_in(form, app));
    let fitting =
        forms.find(|tabs| tabs.iter().all(|(_, columns, _)| columns.end <= usize::from(width)));
    fitting.unwrap_or_else(|| tabs_in(Form::Below(0), app))
}

pub fn draw(app: &App, buffer: &mut Buffer) {
    let rect = Rect { y: buffer.area.bottom() - 2, height: 1, ..buffer.area };
    let mut area = Area::new(buffer, rect, &app.world.look.symbols);
    for (_, columns, line) in tabs(app, rect.width) {
        area.spans(columns.start, &line);
    }
}

/// The action of the tab at a position on the terminal.
pub fn tab_at(app: &App, x: u16, y: u16) -> Option<Action> {
    let (width, height) = app.world.size;
    if is_too_small(app.world.size) || y != height - 2 {
        return None;
    }
    let mut tabs = tabs(app, width).into_iter();
    tabs.find(|(_, columns, _)| columns.contains(&usize::from(x))).map(|(action, ..)| action)
}
