//! The leases screen: leases by remaining TTL, and their attached keys.

use std::collections::HashMap;

use jiff::Timestamp;
use quorate_cluster::plan::{Operation, plan};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::overlays::{Menu, MenuEntry};
use crate::query::{Lease, Leases, Query, Reply, Response};
use crate::style::{Align, count, printable, several, short_age};
use crate::widgets::{Cell, Column, List, Listing, Panel, Row, draw_table};

/// The cluster is polled once per refresh interval. A reload starts this many polls after the last one has ended,
/// because each lease takes a separate request.
const POLLS_PER_RELOAD: u64 = 10;

const COLUMNS: [Column; 5] = [
    Column::text("LEASE", 16, 0),
    Column::numeric("TTL", 6, 0),
    Column::numeric("GRANTED", 7, 3),
    Column::numeric("KEYS", 6, 1),
    Column::growing("FIRST KEY", 20),
];
const KEY_COLUMNS: [Column; 1] = [Column::growing("KEY", 20)];

#[derive(Debug, Default)]
pub struct LeaseScreen {
    leases: Option<Leases>,
    read_at: Option<Timestamp>,
    /// When single leases were read again since then.
    reread_at: HashMap<i64, Timestamp>,
    /// The query in flight for a single lease, and that lease.
    reread: Option<(u64, i64)>,
    /// The number of the poll at which the latest reload ended.
    reload_round: u64,
    /// The query in flight. Replies with any other ID are ignored.
    query_id: Option<u64>,
    error: Option<String>,
    list: List,
    /// The ID of the lease whose keys are shown.
    open_id: Option<i64>,
    keys: List,
    /// The lease that a key has linked to. Only that one is read, because the list may not reach it.
    linked_id: Option<i64>,
}

impl LeaseScreen {
    /// Requests the leases, unless a request is already in flight.
    fn reload(&mut self, world: &mut World) -> Vec<Request> {
        if self.query_id.is_some() {
            return Vec::new();
        }
        let (query_id, request) =
            world.ask(self.linked_id.map_or(Query::Leases, |id| Query::OneLease { id }));
        self.query_id = Some(query_id);
        vec![request]
    }

    /// The seconds since the lease was read.
    fn age(&self, lease: &Lease, world: &World) -> i64 {
        let read_at = self.reread_at.get(&lease.id).copied().or(self.read_at);
        read_at.map_or(0, |at| world.now.duration_since(at).as_secs())
    }

    /// The remaining TTL in seconds, counting down until the lease is due to be read again. It may have been renewed by then.
    fn remaining_ttl(&self, lease: &Lease, world: &World) -> i64 {
        let since = self.age(lease, world).min(reread_after(lease));
        (lease.left - since).max(0)
    }

    /// The visible lease that most needs another read.
    fn due_lease(&self, world: &World) -> Option<i64> {
        let rows = if self.open_id.is_some() { Vec::new() } else { self.rows(world) };
        let in_view = self.list.in_view(&rows).into_iter();
        let in_view = in_view.filter_map(|row| i64::from_str_radix(&row.id, 16).ok());
        let visible = Vec::from_iter(in_view.chain(self.open_id));
        let leases = self.leases.iter().flat_map(|all| &all.rows);
        let due = leases.filter(|lease| {
            visible.contains(&lease.id) && self.age(lease, world) >= reread_after(lease)
        });
        due.max_by_key(|lease| self.age(lease, world)).map(|lease| lease.id)
    }

    fn on_reread(&mut self, id: i64, reply: &Response, world: &World) {
        match (reply, &mut self.leases) {
            (Ok(Reply::Leases(read)), Some(all)) => {
                let Some(at) = all.rows.iter().position(|lease| lease.id == id) else { return };
                self.reread_at.insert(id, world.now);
                if let Some(lease) = read.rows.first() {
                    all.rows[at] = lease.clone();
                } else {
                    all.rows.remove(at);
                    all.n_total = all.n_total.saturating_sub(1);
                }
            }
            (Ok(_), _) => {}
            // This also ends the single reads until a reload succeeds.
            (Err(error), _) => self.error = Some(error.clone()),
        }
    }

    fn rows(&self, world: &World) -> Vec<Row> {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let time = |seconds: i64| {
            let duration = std::time::Duration::from_secs(seconds.unsigned_abs());
            Cell::number(-(seconds as f64), short_age(duration), theme.text)
        };
        let row = |lease: &Lease| {
            let first = lease.keys.first();
            let key = first.map_or_else(|| symbols.unknown.to_owned(), |key| printable(key));
            let cells = vec![
                Cell::text(format!("{:x}", lease.id), theme.text),
                time(self.remaining_ttl(lease, world)),
                time(lease.granted),
                Cell::count(lease.keys.len() as u64 + lease.n_more_keys, theme.text),
                Cell::text(key, theme.quiet),
            ];
            Row::new(format!("{:x}", lease.id), cells)
        };
        self.leases.iter().flat_map(|leases| &leases.rows).map(row).collect()
    }

    fn opened(&self) -> Option<&Lease> {
        self.leases.iter().flat_map(|all| &all.rows).find(|lease| Some(lease.id) == self.open_id)
    }

    fn key_rows(&self, world: &World) -> Vec<Row> {
        let cell = |key: &[u8]| Cell::text(printable(key), world.look.theme.text);
        let row = |key: &Vec<u8>| Row::new(key.escape_ascii().to_string(), vec![cell(key)]);
        self.opened().map_or_else(Vec::new, |lease| lease.keys.iter().map(row).collect())
    }

    fn selected_key(&self, world: &World) -> Option<Vec<u8>> {
        self.opened()?.keys.get(self.keys.position(&self.key_rows(world))?).cloned()
    }
}

/// A third of the remaining TTL, in seconds. No lease is read more than once a second.
fn reread_after(lease: &Lease) -> i64 {
    (lease.left / 3).max(1)
}

impl Screen for LeaseScreen {
    fn location(&self) -> Location {
        Location::Leases(self.linked_id)
    }

    fn breadcrumb(&self, _world: &World) -> String {
        match self.open_id {
            Some(id) => format!("lease {id:x}"),
            None => "leases".into(),
        }
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        let open = if self.open_id.is_some() { "value" } else { "keys" };
        let hints = vec![
            (Action::Open, open),
            (Action::Filter, "filter"),
            (Action::Sort, "sort"),
            (Action::Menu, "actions"),
            (Action::Refresh, "refresh"),
            (Action::Back, "back"),
        ];
        with_unlabelled(hints, &[Action::First, Action::Last, Action::ReverseSort, Action::Copy])
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        let mut requests = Vec::new();
        if let Location::Leases(id) = *location
            && id != self.linked_id
        {
            requests = self.leave();
            let list = std::mem::take(&mut self.list);
            *self = Self { linked_id: id, open_id: id, list, ..Self::default() };
        }
        requests.extend(self.reload(world));
        requests
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        match (action, self.open_id) {
            (Action::Refresh, _) => return self.reload(world),
            (Action::Open, None) => {
                let rows = self.rows(world);
                let id = self.list.row(&rows).and_then(|row| i64::from_str_radix(&row.id, 16).ok());
                (self.open_id, self.keys) = (id, List::default());
            }
            (Action::Open, Some(_)) => {
                let key = self.selected_key(world);
                return key.map(|key| Request::Go(Location::Key(key))).into_iter().collect();
            }
            (action, None) => {
                self.list.handle_action(action, &self.rows(world));
            }
            (action, Some(_)) => {
                self.keys.handle_action(action, &self.key_rows(world));
            }
        }
        Vec::new()
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        if let Some((_, id)) = self.reread.take_if(|(own, _)| *own == query_id) {
            self.on_reread(id, reply, world);
        }
        if self.query_id.take_if(|own| *own == query_id).is_some() {
            self.reload_round = world.cluster.round;
            match reply {
                Ok(Reply::Leases(leases)) => {
                    (self.leases, self.error) = (Some(leases.clone()), None);
                    self.read_at = Some(world.now);
                    self.reread_at.clear();
                }
                Ok(_) => {}
                Err(error) => self.error = Some(error.clone()),
            }
        }
        Vec::new()
    }

    fn on_snapshot(&mut self, world: &mut World) -> Vec<Request> {
        let is_due = world.cluster.round >= self.reload_round + POLLS_PER_RELOAD;
        if is_due && world.frozen.is_none() { self.reload(world) } else { Vec::new() }
    }

    fn prepare(&mut self, world: &mut World) -> Vec<Request> {
        if self.reread.is_some() || self.error.is_some() || world.frozen.is_some() {
            return Vec::new();
        }
        let Some(id) = self.due_lease(world) else { return Vec::new() };
        let (query_id, request) = world.ask(Query::OneLease { id });
        self.reread = Some((query_id, id));
        vec![request]
    }

    fn go_back(&mut self) -> bool {
        self.linked_id.is_none() && self.open_id.take().is_some()
    }

    fn leave(&mut self) -> Vec<Request> {
        let queries = [self.query_id.take(), self.reread.take().map(|(query_id, _)| query_id)];
        Request::forget(queries.into_iter().flatten())
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(if self.open_id.is_some() { &mut self.keys } else { &mut self.list })
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        let id = match self.open_id {
            Some(id) => format!("{id:x}"),
            None => self.list.row(&self.rows(world))?.id.clone(),
        };
        let revoke =
            Operation::RevokeLease { lease: i64::from_str_radix(&id, 16).ok()?, n_keys: 1 };
        let entry = MenuEntry::planned(
            "revoke and delete its keys",
            format!("revoke {id}"),
            &plan(world.newest(), &revoke),
        );
        Some(Menu::new(format!("lease {id}"), vec![entry]))
    }

    fn why_partial(&self, _world: &World) -> Option<String> {
        let (loaded, total) = match (self.opened(), &self.leases) {
            (Some(lease), _) => {
                (lease.keys.len() as u64, lease.keys.len() as u64 + lease.n_more_keys)
            }
            (None, leases) => (leases.as_ref()?.rows.len() as u64, leases.as_ref()?.n_total),
        };
        (loaded < total).then(|| format!("{} of {}", count(loaded), count(total)))
    }

    fn listing(&self, world: &World) -> Listing {
        match self.open_id {
            Some(_) => Listing::of("leases", &KEY_COLUMNS, &self.key_rows(world), &self.keys),
            None => Listing::of("leases", &COLUMNS, &self.rows(world), &self.list),
        }
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let title = match self.opened().map(|lease| lease.n_more_keys) {
            Some(n_more @ 1..) => format!("ATTACHED KEYS ({} more not loaded)", count(n_more)),
            _ if self.open_id.is_some() => "ATTACHED KEYS".into(),
            _ => "LEASES".into(),
        };
        let mut panel = Panel::new(&title, look);
        if let Some(lease) = self.opened() {
            let [left, granted] = [self.remaining_ttl(lease, world), lease.granted]
                .map(|seconds| short_age(std::time::Duration::from_secs(seconds.unsigned_abs())));
            panel.note = Span::styled(format!("{left} left of {granted}"), theme.text).into();
        }
        let mut area = panel.around(look, buffer, rect);
        let state = match (&self.leases, &self.error) {
            (_, Some(error)) => world.not_read(error, self.read_at),
            (None, None) => "loading".into(),
            (Some(leases), None) if leases.n_total > leases.rows.len() as u64 => {
                let loaded = count(leases.rows.len() as u64);
                format!("{}, {loaded} loaded", several(leases.n_total, "lease"))
            }
            (Some(leases), None) => several(leases.n_total, "lease"),
        };
        if self.open_id.is_some() && self.leases.is_some() {
            let rows = self.key_rows(world);
            if rows.is_empty() {
                let why = match self.opened() {
                    Some(_) => "no keys are attached to this lease",
                    None => "this lease has expired and its keys were deleted",
                };
                area.cell(5, 50, Align::Left, why, theme.text);
                return;
            }
            draw_table(&KEY_COLUMNS, &rows, &self.keys, true, look, &mut area, 0);
            return;
        }
        let style = if self.error.is_some() { theme.warning } else { theme.quiet };
        area.message(1, &Line::styled(state, style));
        let rows = self.rows(world);
        if rows.is_empty() {
            if self.leases.is_some() {
                area.cell(5, 40, Align::Left, "no leases", theme.text);
            }
            return;
        }
        draw_table(&COLUMNS, &rows, &self.list, true, look, &mut area, 0);
    }
}
