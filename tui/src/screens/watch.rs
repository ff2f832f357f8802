//! The watch screen: live changes, newest first. While paused, the list stays still but changes are still counted.

use std::collections::VecDeque;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::commands::quoted_key;
use crate::keymap::Action;
use crate::overlays::{Menu, MenuEntry};
use crate::query::{Change, Query, Reply, Response, WatchUpdate, reason};
use crate::style::{Align, bytes, count, prefix_name, printable, several};
use crate::widgets::{Cell, Column, List, Listing, Panel, Row, draw_table};

const CHANGES_MAX: usize = 2000;

/// On a narrow terminal, the numbers give way to the key.
const COLUMNS: [Column; 5] = [
    Column::numeric("REVISION", 8, 1),
    Column::text("TYPE", 6, 0),
    Column::keys("KEY", 44),
    Column::numeric("SIZE", 7, 2),
    Column::numeric("VERSION", 10, 3),
];

#[derive(Debug, Clone)]
enum Event {
    Change(Change),
    /// Changes up to this revision were missed.
    Missed(i64),
}

#[derive(Debug, Default)]
pub struct Watch {
    prefix: Vec<u8>,
    /// The watch query. Replies with any other ID are ignored.
    query_id: Option<u64>,
    is_connected: bool,
    /// Newest first.
    events: VecDeque<Event>,
    /// Events received while the display was paused.
    while_paused: VecDeque<Event>,
    n_seen: u64,
    /// Includes the changes that no longer fit in `while_paused`.
    n_seen_while_paused: u64,
    /// The revision to resume from when the screen is reopened. 0 before the first update.
    next_revision: i64,
    error: Option<String>,
    list: List,
}

impl Watch {
    fn start(&mut self, from: i64, world: &mut World) -> Vec<Request> {
        let mut requests = self.leave();
        let (query_id, request) = world.ask(Query::Watch { prefix: self.prefix.clone(), from });
        (self.query_id, self.error, self.is_connected) = (Some(query_id), None, false);
        requests.push(request);
        requests
    }

    fn push(&mut self, event: Event, is_frozen: bool) {
        let events = if is_frozen { &mut self.while_paused } else { &mut self.events };
        events.push_front(event);
        events.truncate(CHANGES_MAX);
    }

    /// Moves the events received while paused into the list.
    fn catch_up(&mut self) {
        while let Some(event) = self.while_paused.pop_back() {
            self.events.push_front(event);
        }
        self.events.truncate(CHANGES_MAX);
        self.n_seen_while_paused = 0;
    }

    fn rows(&self, world: &World) -> Vec<Row> {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let row = |event: &Event| match event {
            Event::Change(change) => {
                let (label, style) = match (change.is_delete, change.version) {
                    (true, _) => ("delete", theme.removed),
                    (false, 1) => ("new", theme.added),
                    (false, _) => ("change", theme.text),
                };
                let number_cell = |number: u64, text: String| match change.is_delete {
                    true => Cell::text(symbols.unknown, theme.quiet),
                    false => Cell::number(number as f64, text, theme.quiet),
                };
                let (revision, version) =
                    (change.revision.unsigned_abs(), change.version.unsigned_abs());
                let cells = vec![
                    Cell::count(revision, theme.quiet),
                    Cell::text(label, style),
                    Cell::text(printable(&change.key), theme.text),
                    number_cell(change.size, bytes(change.size)),
                    number_cell(version, count(version)),
                ];
                Row::new(format!("{revision} {}", change.key.escape_ascii()), cells)
            }
            Event::Missed(from) => Row {
                id: format!("missed {from}"),
                sign: Some((symbols.warning, theme.warning)),
                cells: vec![
                    Cell::text(count(from.unsigned_abs()), theme.quiet),
                    Cell::text("missed", theme.warning),
                    Cell::text("compacted before it could be read", theme.text),
                    Cell::text("", theme.quiet),
                    Cell::text("", theme.quiet),
                ],
            },
        };
        self.events.iter().map(row).collect()
    }

    fn selected(&self, world: &World) -> Option<&Change> {
        match &self.events[self.list.position(&self.rows(world))?] {
            Event::Change(change) => Some(change),
            Event::Missed(_) => None,
        }
    }
}

impl Screen for Watch {
    fn location(&self) -> Location {
        Location::Watch(self.prefix.clone())
    }

    fn breadcrumb(&self, _world: &World) -> String {
        if self.prefix.is_empty() {
            "watch".into()
        } else {
            format!("watch {}", printable(&self.prefix))
        }
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        let hints = vec![
            (Action::Open, "value"),
            (Action::Filter, "filter"),
            (Action::Freeze, "pause"),
            (Action::Menu, "actions"),
            (Action::Back, "back"),
        ];
        with_unlabelled(hints, &[Action::First, Action::Last, Action::Copy, Action::CopyRow])
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        let Location::Watch(prefix) = location else { return Vec::new() };
        if *prefix != self.prefix {
            let requests = self.leave();
            *self = Self { prefix: prefix.clone(), ..Self::default() };
            return requests.into_iter().chain(self.start(0, world)).collect();
        }
        // Resume, to include the changes made while the screen was closed.
        if self.query_id.is_some() { Vec::new() } else { self.start(self.next_revision, world) }
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        match action {
            Action::Open => {
                let location = self.selected(world).map(|change| Location::Version {
                    key: change.key.clone(),
                    // For a deletion, show the value that was deleted.
                    revision: change.revision - i64::from(change.is_delete),
                });
                return location.map(Request::Go).into_iter().collect();
            }
            Action::Copy => {
                if let Some(change) = self.selected(world) {
                    return crate::export::copy_key(&change.key);
                }
            }
            Action::Refresh if self.error.is_some() => {
                return self.start(self.next_revision, world);
            }
            action => {
                let rows = self.rows(world);
                // At the top of the list, follow new changes.
                if self.list.handle_action(action, &rows) && self.list.scroll.at == 0 {
                    self.list.selected = None;
                }
            }
        }
        Vec::new()
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        if self.query_id != Some(query_id) {
            return Vec::new();
        }
        let is_frozen = world.frozen.is_some();
        if !is_frozen {
            self.catch_up();
        }
        match reply {
            Ok(Reply::Watch(WatchUpdate::Begun)) => self.is_connected = true,
            Ok(Reply::Watch(WatchUpdate::Silent)) => self.is_connected = false,
            Ok(Reply::Watch(WatchUpdate::Reached(next))) => {
                self.next_revision = self.next_revision.max(*next)
            }
            Ok(Reply::Watch(WatchUpdate::Changes(changes))) => {
                self.is_connected = true;
                self.n_seen += changes.len() as u64;
                for change in changes {
                    self.n_seen_while_paused += u64::from(is_frozen);
                    self.next_revision = self.next_revision.max(change.revision + 1);
                    self.push(Event::Change(change.clone()), is_frozen);
                }
            }
            Ok(Reply::Watch(WatchUpdate::Missed { from })) => {
                self.push(Event::Missed(*from), is_frozen)
            }
            Ok(_) => {}
            Err(error) => (self.error, self.query_id) = (Some(error.clone()), None),
        }
        Vec::new()
    }

    fn on_snapshot(&mut self, world: &mut World) -> Vec<Request> {
        if world.frozen.is_none() {
            self.catch_up();
        }
        Vec::new()
    }

    fn leave(&mut self) -> Vec<Request> {
        Request::forget(self.query_id.take())
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(&mut self.list)
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        let change = self.selected(world)?;
        let arg = quoted_key(&change.key);
        let entries = vec![
            MenuEntry::new("show value and history", "", format!("key {arg}")),
            MenuEntry::new("watch this key as a prefix", "", format!("watch {arg}")),
        ];
        Some(Menu::new(printable(&change.key), entries))
    }

    fn why_partial(&self, _world: &World) -> Option<String> {
        let listed =
            self.events.iter().filter(|event| matches!(event, Event::Change(_))).count() as u64;
        if listed < self.n_seen {
            return Some(format!("{} of {}", count(listed), count(self.n_seen)));
        }
        (listed < self.events.len() as u64).then(|| "changes were missed".into())
    }

    fn listing(&self, world: &World) -> Listing {
        Listing::of("watch", &COLUMNS, &self.rows(world), &self.list)
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut area = Panel::new("WATCH", look).around(look, buffer, rect);
        let name = prefix_name(&self.prefix);
        let state = match (&self.error, self.is_connected) {
            (Some(error), _) => format!(
                "   stopped: {}. Press {} to restart",
                reason(error, "watch"),
                world.keymap.label(Action::Refresh)
            ),
            (None, false) => "   disconnected: resumes when a member responds".into(),
            (None, true) if self.n_seen_while_paused == 0 => {
                format!("   {} seen", several(self.n_seen, "change"))
            }
            (None, true) => format!(
                "   {} seen, {} while paused",
                several(self.n_seen, "change"),
                count(self.n_seen_while_paused)
            ),
        };
        let is_disconnected = self.error.is_some() || !self.is_connected;
        let style = if is_disconnected { theme.warning } else { theme.quiet };
        let spans = vec![Span::styled(name, theme.strong), Span::styled(state, style)];
        area.message(1, &Line::from(spans));
        let rows = self.rows(world);
        if rows.is_empty() {
            area.skip();
            let text = match is_disconnected {
                true => "waiting for the watch to connect",
                false => "no changes since this screen was opened",
            };
            area.cell(5, 60, Align::Left, text, theme.text);
            return;
        }
        let mut columns = COLUMNS;
        // No listed revision exceeds `next_revision`, so its width suffices.
        columns[0].width = columns[0].width.max(count(self.next_revision.unsigned_abs()).len());
        draw_table(&columns, &rows, &self.list, true, look, &mut area, 0);
    }
}
