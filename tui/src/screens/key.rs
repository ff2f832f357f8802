//! The key screen: a key's value, history and diffs. Each step back in the history is one read at the preceding
//! revision.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_kubernetes::Encrypted;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Line;

use super::frame::screen_area;
use super::value_pane::{Content, ValuePane};
use crate::actions::Draft;
use crate::app::{Effect, Hint, Location, Mode, Request, Screen, World, with_unlabelled};
use crate::commands::{quoted_key, restore_entries};
use crate::keymap::Action;
use crate::overlays::{Menu, MenuEntry};
use crate::past::{KeySelection, Origin, PastReply};
use crate::query::{Deleted, Found, KeyValue, Query, Reply, Response};
use crate::style::{Align, Area, bytes, clip, count, printable, short_age};
use crate::value::View;
use crate::widgets::{Panel, Scroll, TextView, split_left};

/// From this width on, the history and the value are side by side.
const SIDE_BY_SIDE_WIDTH: u16 = 100;
const HISTORY_WIDTH: u16 = 46;
/// A value older than this shows its age, since it may have changed.
const SHOW_AGE_AFTER: Duration = Duration::from_secs(5);
/// The maximum number of versions loaded.
const VERSIONS_MAX: usize = 50;

#[derive(Debug, Default)]
pub struct KeyScreen {
    /// Whether the key is read from the live cluster or from an earlier state (an opened backup, point in time or
    /// file).
    origin: Origin,
    key: Vec<u8>,
    /// Newest first.
    versions: Vec<Arc<KeyValue>>,
    /// Why there are no older versions, such as creation or compaction.
    history_end: Option<&'static str>,
    /// The index of the displayed version in `versions`.
    shown_index: usize,
    shows_diff: bool,
    pane: ValuePane,
    /// The query in flight. Replies with any other ID are ignored.
    query_id: Option<u64>,
    error: Option<String>,
    /// The key does not exist, and was not found in the remaining history.
    is_gone: bool,
    /// The revision that deleted the key, and whether that was certainly its last deletion. If set, the newest entry in
    /// `versions` is the deleted value.
    deleted: Option<(i64, bool)>,
    /// When the newest version was read.
    read_at: Option<Timestamp>,
    /// The revision that the screen was opened at. 0 means the current one.
    opened_revision: i64,
}

impl KeyScreen {
    pub fn new(origin: Origin) -> Self {
        Self { origin, ..Self::default() }
    }

    fn read(&mut self, revision: i64, world: &mut World) -> Vec<Request> {
        let mut requests = Request::forget(self.query_id.take());
        self.error = None;
        let (query_id, request) =
            world.read(self.origin, Query::Value { key: self.key.clone(), revision });
        self.query_id = Some(query_id);
        requests.push(request);
        requests
    }

    /// Searches the history for a deleted key's last value.
    fn read_deleted(&mut self, world: &mut World) -> Vec<Request> {
        let (query_id, request) = world.read(self.origin, Query::Deleted { key: self.key.clone() });
        self.query_id = Some(query_id);
        vec![request]
    }

    /// Moves one version back, and reads that version if it is not loaded yet.
    fn show_older_version(&mut self, world: &mut World) -> Vec<Request> {
        self.pane.text.scroll = Scroll::default();
        if self.shown_index + 1 < self.versions.len() {
            self.shown_index += 1;
            // A diff also needs the version before the displayed one.
            if !self.shows_diff || self.shown_index + 1 < self.versions.len() {
                return Vec::new();
            }
        }
        match self.versions.last() {
            Some(oldest) if self.history_end.is_none() && self.query_id.is_none() => {
                let before = oldest.mod_revision - 1;
                self.read(before, world)
            }
            _ => Vec::new(),
        }
    }

    /// A revision at which the key had the displayed version. `None` if the newest version of an existing key is
    /// displayed.
    fn revision_shown(&self) -> Option<i64> {
        let replaced_at = match self.shown_index.checked_sub(1) {
            Some(newer) => self.versions.get(newer)?.mod_revision,
            None => self.deleted?.0,
        };
        Some(replaced_at - 1)
    }

    /// The lease of the displayed version. Only the live cluster has leases to open.
    fn lease(&self) -> Option<i64> {
        let lease = self.versions.get(self.shown_index)?.lease;
        (lease != 0 && self.origin == Origin::Live).then_some(lease)
    }

    /// The line below the key: the displayed version's type, size, lease and view, and whether it may be outdated.
    fn summary(&self, world: &World) -> String {
        let Some(value) = self.versions.get(self.shown_index) else { return String::new() };
        let dot = world.look.symbols.dot;
        // The kind of a Kubernetes object, or else how Kubernetes has encrypted the value.
        let kind = self.pane.visible(world).ok().and_then(|rendered| rendered.kind.as_ref());
        let kind = kind.map(|kind| format!("{}, {} {dot} ", kind.kind, kind.version));
        let kind = kind.or_else(|| Some(format!("{} {dot} ", Encrypted::of(&value.value)?)));
        let lease = value.lease_text();
        let age = world.age(self.read_at);
        let staleness = match (value.is_local, self.opened_revision) {
            (true, _) => ", local read, may be stale".to_owned(),
            (false, 0)
                if self.origin == Origin::Live
                    && self.shown_index == 0
                    && age >= SHOW_AGE_AFTER =>
            {
                format!(", read {} ago", short_age(age))
            }
            (false, 0) => String::new(),
            (false, revision) => format!(", as of revision {}", count(revision.unsigned_abs())),
        };
        // When the key was created or deleted.
        let since = match self.deleted {
            Some((at, is_last)) => {
                let doubt = if is_last { "" } else { " or later" };
                let at = count(at.unsigned_abs());
                format!("DELETED at revision {at}{doubt} {dot} last value:")
            }
            None => format!("created at {}", count(value.create_revision.unsigned_abs())),
        };
        let view = self.pane.rendered().map_or(world.look.symbols.cut, |shown| shown.view.into());
        let size = bytes(value.size);
        let kind = kind.unwrap_or_default();
        match self.deleted {
            Some(_) => format!("{since} {kind}{size} {dot} {lease} {dot} view: {view}{staleness}"),
            None => {
                format!("{kind}{size} {dot} {since} {dot} {lease} {dot} view: {view}{staleness}")
            }
        }
    }

    fn draw_history(&self, world: &World, area: &mut Area<'_>) {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let room = area.lines_left().saturating_sub(1).max(1);
        let first = (self.shown_index + 1).saturating_sub(room);
        for (at, value) in self.versions.iter().enumerate().skip(first).take(room) {
            let is_selected = at == self.shown_index;
            if is_selected {
                area.cell(1, 1, Align::Left, symbols.selected, theme.title);
            }
            let version = format!("version {}", count(value.version.unsigned_abs()));
            area.cell(3, 12, Align::Left, &version, theme.text);
            area.cell(16, 16, Align::Right, &count(value.mod_revision.unsigned_abs()), theme.text);
            area.cell(34, 9, Align::Right, &bytes(value.size), theme.quiet);
            if is_selected {
                area.highlight(theme);
            }
            area.skip();
        }
        let text = match (self.query_id, self.history_end) {
            (Some(_), _) => "loading".to_owned(),
            (None, Some(end)) => format!("{} {end}", symbols.unknown),
            (None, None) => {
                format!("{} loads the previous version", world.keymap.label(Action::Earlier))
            }
        };
        area.cell(3, area.width().saturating_sub(4), Align::Left, &text, theme.quiet);
    }
}

/// The areas of the history and the value. On a narrow terminal, the history has no room.
fn columns(rect: Rect) -> (Rect, Rect) {
    split_left(rect, if rect.width >= SIDE_BY_SIDE_WIDTH { HISTORY_WIDTH } else { 0 })
}

impl Screen for KeyScreen {
    fn location(&self) -> Location {
        self.origin.key(self.key.clone())
    }

    fn breadcrumb(&self, _world: &World) -> String {
        printable(&self.key)
    }

    fn hints(&self, world: &World) -> Vec<Hint> {
        let part = if self.shows_diff { "value" } else { "diff" };
        let hints = vec![
            (Action::Menu, "actions"),
            (Action::Lease, if self.lease().is_some() { "lease" } else { "" }),
            (Action::Filter, "search"),
            (Action::Earlier, "earlier"),
            (Action::Later, "later"),
            (Action::NextPart, part),
            (Action::View, "view"),
            (Action::Refresh, "refresh"),
            (Action::Back, "back"),
        ];
        let hints = with_unlabelled(hints, &[Action::Reveal, Action::Copy, Action::CopyRow]);
        match (self.origin, world.has_cluster()) {
            (Origin::Live, _) => hints,
            (Origin::Past, true) => [vec![(Action::Compare, "compare")], hints].concat(),
            (Origin::Past, false) => {
                hints.into_iter().filter(|hint| hint.0 != Action::Menu).collect()
            }
        }
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        let mut requests = Request::forget(self.query_id.take());
        let (key, revision) = match location {
            Location::Key(key) | Location::PastKey(key) => (key, 0),
            Location::Version { key, revision } => (key, *revision),
            _ => return requests,
        };
        *self = Self { key: key.clone(), opened_revision: revision, ..Self::new(self.origin) };
        requests.extend(self.read(revision, world));
        requests
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        match action {
            Action::Earlier => return self.show_older_version(world),
            Action::Later => {
                self.shown_index = self.shown_index.saturating_sub(1);
                self.pane.text.scroll = Scroll::default();
            }
            Action::NextPart | Action::PreviousPart => {
                self.shows_diff = !self.shows_diff;
                self.pane.text.scroll = Scroll::default();
                // The diff needs the previous version.
                if self.shows_diff
                    && self.shown_index + 1 == self.versions.len()
                    && self.history_end.is_none()
                {
                    return self.show_older_version(world);
                }
            }
            Action::Refresh => {
                (self.versions, self.shown_index, self.history_end, self.is_gone) =
                    (Vec::new(), 0, None, false);
                (self.opened_revision, self.deleted) = (0, None);
                return self.read(0, world);
            }
            Action::Lease => {
                let lease = self.lease().map(|id| Request::Go(Location::Leases(Some(id))));
                return Vec::from_iter(lease);
            }
            Action::Copy => return crate::export::copy_key(&self.key),
            Action::CopyRow => {
                return match self.pane.visible(world) {
                    Ok(rendered) => crate::export::copy_text(rendered.text.clone()),
                    Err(reason) => vec![Request::ShowMessage(reason)],
                };
            }
            action => self.pane.handle_action(action),
        }
        Vec::new()
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        self.pane.on_reply(query_id, reply);
        if self.query_id != Some(query_id) || matches!(reply, Ok(Reply::Past(PastReply::Busy(_)))) {
            return Vec::new();
        }
        self.query_id = None;
        match reply {
            Ok(Reply::Value(Found::Value(value))) => {
                let is_first = self.versions.is_empty();
                if is_first {
                    self.read_at = Some(world.now);
                }
                if value.version == 1 {
                    self.history_end = Some("start of history");
                }
                self.versions.push(Arc::new(value.clone()));
                if self.versions.len() >= VERSIONS_MAX {
                    self.history_end = Some("version limit reached");
                }
                if !is_first && !self.shows_diff {
                    self.shown_index = self.versions.len() - 1;
                }
            }
            Ok(Reply::Value(Found::Nothing)) if self.versions.is_empty() => {
                return self.read_deleted(world);
            }
            Ok(Reply::Deleted(None)) => self.is_gone = true,
            Ok(Reply::Deleted(Some(Deleted { value, at, is_last }))) => {
                self.read_at = Some(world.now);
                if value.version == 1 {
                    self.history_end = Some("start of history");
                }
                (self.versions, self.deleted) =
                    (vec![Arc::new(value.clone())], Some((*at, *is_last)));
            }
            Ok(Reply::Value(Found::Nothing)) => self.history_end = Some("start of history"),
            Ok(Reply::Value(Found::Compacted)) => {
                self.history_end = Some("older versions are compacted")
            }
            Ok(_) => {}
            Err(error) => self.error = Some(error.clone()),
        }
        // The diff was requested before the first version had arrived.
        if self.shows_diff && self.versions.len() == 1 && self.error.is_none() {
            return self.show_older_version(world);
        }
        Vec::new()
    }

    fn prepare(&mut self, world: &mut World) -> Vec<Request> {
        let old = self.versions.get(self.shown_index + 1).filter(|_| self.shows_diff);
        let content = self.versions.get(self.shown_index).map(|new| match old {
            Some(_) => Content::Diff { old, new: Some(new) },
            None => Content::Value(new),
        });
        let (_, value) = columns(screen_area(world));
        self.pane.show(content, Panel::inner(value).width, world)
    }

    fn go_back(&mut self) -> bool {
        self.pane.text.end_search() || std::mem::take(&mut self.shows_diff)
    }

    fn leave(&mut self) -> Vec<Request> {
        // Do not keep values in memory after the screen is closed.
        (self.versions, self.pane) = Default::default();
        Request::forget(self.query_id.take())
    }

    fn text(&mut self) -> Option<&mut TextView> {
        Some(&mut self.pane.text)
    }

    fn chosen_keys(&self, _world: &World) -> Result<KeySelection, String> {
        Ok(KeySelection::key(self.key.clone()))
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        if self.origin == Origin::Past {
            let entries = restore_entries(&self.chosen_keys(world), self.revision_shown());
            return world.has_cluster().then(|| Menu::new(printable(&self.key), entries));
        }
        let arg = quoted_key(&self.key);
        let confirmation = if self.key.starts_with(b"/registry/") { "typed" } else { "y" };
        let is_present = !self.is_gone && self.deleted.is_none();
        let mut entries = vec![MenuEntry::new("watch for changes", "", format!("watch {arg}"))];
        if is_present {
            let is_binary = self.versions.first().is_some_and(|newest| !Draft::can_edit(newest));
            let edit = MenuEntry::new("edit the current value", "y", format!("edit {arg}"))
                .unless(is_binary.then(|| match self.key.starts_with(b"/registry/") {
                    true => "it is binary: use kubectl edit".to_owned(),
                    false => "it is binary".to_owned(),
                }))
                .unless_writes_fail(world)
                .unless(
                    (world.mode == Mode::ReadOnly).then(|| "read-only: type :write first".into()),
                );
            entries.push(MenuEntry::delete(&self.key, false, world));
            entries.insert(if is_binary { entries.len() } else { 0 }, edit);
        }
        // The current version has nothing to restore.
        let can_restore = self.shown_index > 0 || self.opened_revision != 0 || !is_present;
        if let Some(shown) = self.versions.get(self.shown_index).filter(|_| can_restore) {
            let revision = count(shown.mod_revision.unsigned_abs());
            let text = format!("restore this value (revision {revision})");
            // The revision that wrote it may have been compacted, although the value is still there.
            let line =
                format!("put-back {arg} {}", self.revision_shown().unwrap_or(self.opened_revision));
            entries.insert(0, MenuEntry::new(text, confirmation, line).unless_writes_fail(world));
        }
        Some(Menu::new(printable(&self.key), entries))
    }

    /// Exports the raw value.
    fn export(&self, world: &World) -> Option<Vec<Request>> {
        let view = match self.pane.visible(world) {
            Ok(rendered) => rendered.view,
            Err(reason) => return Some(vec![Request::ShowMessage(reason)]),
        };
        let value = self.versions.get(self.shown_index)?;
        let extension = match view {
            View::Json => "json",
            View::Text => "txt",
            View::Object | View::FullObject if value.value.starts_with(b"{") => "json",
            View::Object | View::FullObject | View::Hex | View::Stored => "bin",
        };
        let path = format!("quorate-value-{}.{extension}", crate::export::stamp(world.now)).into();
        Some(vec![Request::Do(Effect::Write { path, content: value.value.clone(), remark: None })])
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let mut area = Area::new(buffer, rect, symbols);
        let key = clip(&printable(&self.key), 2 * area.width(), symbols.cut);
        area.message(1, &Line::styled(key, theme.strong));
        let notice = match (&self.error, self.is_gone, self.versions.is_empty()) {
            (Some(error), ..) => {
                Some((format!("{} read failed: {error}", symbols.warning), theme.warning))
            }
            (None, true, _) => {
                let text = "key not found, and no deleted version was found in the history";
                Some((text.to_owned(), theme.text))
            }
            (None, false, true) => {
                Some((self.history_end.unwrap_or("loading").to_owned(), theme.quiet))
            }
            _ => None,
        };
        if let Some((text, style)) = notice {
            area.message(1, &Line::styled(text, style));
            if self.versions.is_empty() {
                return;
            }
        } else {
            area.message(1, &Line::styled(self.summary(world), theme.quiet));
        }
        let (left, right) = columns(area.rest());
        if left.width > 0 {
            let panel = Panel::new("HISTORY", &world.look);
            self.draw_history(world, &mut panel.around(&world.look, buffer, left));
        }
        let revision_of = |at: usize| {
            let value = self.versions.get(at);
            value.map_or_else(String::new, |value| count(value.mod_revision.unsigned_abs()))
        };
        let heading = match (self.shows_diff, self.versions.get(self.shown_index + 1)) {
            (true, Some(_)) => {
                format!(
                    "DIFF  {} {} {}",
                    revision_of(self.shown_index + 1),
                    symbols.advice,
                    revision_of(self.shown_index)
                )
            }
            (true, None) => {
                format!("NO EARLIER VERSION: {}", self.history_end.unwrap_or("loading"))
            }
            (false, _) => format!("VALUE at revision {}", revision_of(self.shown_index)),
        };
        Panel::new(heading, &world.look).draw(&world.look, buffer, right);
        self.pane.draw(world, &mut Area::new(buffer, Panel::inner(right), symbols));
    }
}
