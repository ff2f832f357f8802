//! The auth screen: users, roles and effective permissions.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::query::{Auth, Grant, Query, Reply, Response, User};
use crate::style::{Align, printable};
use crate::widgets::{Cell, Column, List, Listing, Panel, Row, draw_table};

const TABS: [&str; 3] = ["permissions", "users", "roles"];

const ROOT_ACCESS: &str = "read, write, admin";

const PERMISSION_COLUMNS: [Column; 4] = [
    Column::text("USER", 16, 0),
    Column::text("ROLE", 14, 1),
    Column::growing("KEYS", 18),
    Column::text("ACCESS", 20, 0),
];
const USER_COLUMNS: [Column; 2] = [Column::text("USER", 24, 0), Column::growing("ROLES", 24)];
const ROLE_COLUMNS: [Column; 3] =
    [Column::text("ROLE", 24, 0), Column::growing("KEYS", 24), Column::text("ACCESS", 20, 0)];

#[derive(Debug, Default)]
pub struct Access {
    auth: Option<Auth>,
    read_at: Option<jiff::Timestamp>,
    /// The query in flight. Replies with any other ID are ignored.
    query_id: Option<u64>,
    error: Option<String>,
    /// The index of the current tab in `TABS` and in `lists`.
    tab: usize,
    lists: [List; 3],
}

fn key_range(grant: &Grant) -> String {
    let prefix_end = quorate_client::prefix_end(&grant.key);
    if grant.end.is_empty() {
        printable(&grant.key)
    } else if grant.end == [0] && (grant.key.is_empty() || grant.key == [0]) {
        "all".into()
    } else if grant.end == prefix_end {
        format!("{}*", printable(&grant.key))
    } else if grant.end == [0] {
        format!("from {}", printable(&grant.key))
    } else {
        format!("{} to {}", printable(&grant.key), printable(&grant.end))
    }
}

fn access(grant: &Grant, style: Style) -> Cell {
    match (grant.may_read, grant.may_write) {
        (true, true) => Cell::text("read, write", style),
        (true, false) => Cell::text("read", style),
        (false, true) => Cell::text("write", style),
        (false, false) => Cell::text("none", style),
    }
}

impl Access {
    fn reload(&mut self, world: &mut World) -> Vec<Request> {
        if self.query_id.is_some() {
            return Vec::new();
        }
        let (query_id, request) = world.ask(Query::Auth);
        self.query_id = Some(query_id);
        vec![request]
    }

    fn columns(&self) -> &'static [Column] {
        [&PERMISSION_COLUMNS[..], &USER_COLUMNS[..], &ROLE_COLUMNS[..]][self.tab]
    }

    fn rows(&self, world: &World) -> Vec<Row> {
        let Some(auth) = &self.auth else { return Vec::new() };
        let user = |user: &User| row(&[&user.name, &user.roles.join(", ")], None, world);
        match self.tab {
            0 => permission_rows(auth, world),
            1 => auth.users.iter().map(user).collect(),
            _ => role_rows(auth, world),
        }
    }
}

fn row(texts: &[&str], access: Option<Cell>, world: &World) -> Row {
    let cell = |text: &&str| match *text {
        "" => Cell::text(world.look.symbols.unknown, world.look.theme.text),
        text => Cell::text(printable(text.as_bytes()), world.look.theme.text),
    };
    let id = format!("{} {}", texts.join(" "), access.as_ref().map_or("", |cell| &cell.text));
    Row { id, sign: None, cells: texts.iter().map(cell).chain(access).collect() }
}

fn permission_rows(auth: &Auth, world: &World) -> Vec<Row> {
    let (mut rows, style) = (Vec::new(), world.look.theme.text);
    for user in &auth.users {
        let mut push = |role: &str, keys: &str, access| {
            rows.push(row(&[&user.name, role, keys], Some(access), world));
        };
        if user.roles.is_empty() {
            push("", "", Cell::text("none (no role)", style));
        }
        for name in &user.roles {
            if name == "root" {
                push(name, "all", Cell::text(ROOT_ACCESS, style));
                continue;
            }
            let role = auth.roles.iter().find(|role| role.name == *name);
            let grants = role.map_or(&[][..], |role| &role.grants);
            if grants.is_empty() {
                push(name, "", Cell::text("none (empty role)", style));
            }
            grants.iter().for_each(|grant| push(name, &key_range(grant), access(grant, style)));
        }
    }
    rows
}

fn role_rows(auth: &Auth, world: &World) -> Vec<Row> {
    let (mut rows, style) = (Vec::new(), world.look.theme.text);
    for role in &auth.roles {
        let mut push =
            |keys: &str, access| rows.push(row(&[&role.name, keys], Some(access), world));
        if role.name == "root" {
            push("all", Cell::text(ROOT_ACCESS, style));
        } else if role.grants.is_empty() {
            push("", Cell::text("none", style));
        }
        role.grants.iter().for_each(|grant| push(&key_range(grant), access(grant, style)));
    }
    rows
}

impl Screen for Access {
    fn location(&self) -> Location {
        Location::Auth
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        let hints = vec![
            (Action::NextPart, TABS[(self.tab + 1) % TABS.len()]),
            (Action::Filter, "filter"),
            (Action::Refresh, "refresh"),
            (Action::Back, "back"),
        ];
        with_unlabelled(hints, &[Action::Sort, Action::ReverseSort, Action::Copy, Action::CopyRow])
    }

    fn open(&mut self, _location: &Location, world: &mut World) -> Vec<Request> {
        self.reload(world)
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        match action {
            Action::NextPart => self.tab = (self.tab + 1) % TABS.len(),
            Action::PreviousPart => self.tab = (self.tab + TABS.len() - 1) % TABS.len(),
            Action::Refresh => return self.reload(world),
            action => {
                self.lists[self.tab].handle_action(action, &self.rows(world));
            }
        }
        Vec::new()
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        if self.query_id.take_if(|own| *own == query_id).is_some() {
            match reply {
                Ok(Reply::Auth(auth)) => {
                    (self.auth, self.error) = (Some(auth.clone()), None);
                    self.read_at = Some(world.now);
                }
                Ok(_) => {}
                Err(error) => self.error = Some(error.clone()),
            }
        }
        Vec::new()
    }

    fn leave(&mut self) -> Vec<Request> {
        Request::forget(self.query_id.take())
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(&mut self.lists[self.tab])
    }

    fn listing(&self, world: &World) -> Listing {
        let list = &self.lists[self.tab];
        Listing::of(TABS[self.tab], self.columns(), &self.rows(world), list)
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut area = Panel::new("ACCESS CONTROL", look).around(look, buffer, rect);
        let mut spans = Vec::new();
        for (at, tab) in TABS.iter().enumerate() {
            let style = if at == self.tab { theme.strong } else { theme.quiet };
            spans.push(Span::styled(format!("{}   ", tab.to_uppercase()), style));
        }
        let status = match (&self.error, self.auth.as_ref().map(|auth| auth.is_on)) {
            (Some(error), _) => world.not_read(error, self.read_at),
            (None, None) => "loading".into(),
            (None, Some(Some(true))) => "authentication is enabled".into(),
            (None, Some(Some(false))) => "authentication is disabled: full access for all".into(),
            (None, Some(None)) => "authentication status not reported by the server".into(),
        };
        let style = if self.error.is_some() { theme.warning } else { theme.quiet };
        spans.push(Span::styled(status, style));
        area.message(1, &Line::from(spans));
        let rows = self.rows(world);
        if rows.is_empty() {
            if self.auth.is_some() {
                area.skip();
                area.cell(5, 40, Align::Left, "none defined", theme.text);
            }
            return;
        }
        draw_table(self.columns(), &rows, &self.lists[self.tab], true, look, &mut area, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_in_words() {
        let of = |key: &[u8], end: &[u8]| {
            key_range(&Grant { key: key.into(), end: end.into(), may_read: true, may_write: false })
        };
        assert_eq!(of(b"/a", b""), "/a");
        assert_eq!(of(b"/a/", b"/a0"), "/a/*");
        assert_eq!(of(b"\0", b"\0"), "all");
        assert_eq!(of(b"/a", b"\0"), "from /a");
        assert_eq!(of(b"/a", b"/c"), "/a to /c");
    }
}
