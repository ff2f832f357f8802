//! The keys screen: browses the keys of the live cluster or of an earlier state as a tree, with a second pane that
//! shows the selected row's value or space or, while it has the focus, the space used by each prefix.
//!
//! An earlier state (`Origin::Past`) is an opened backup, point in time or file. In the tree, a folder is a key prefix,
//! and a gap is a range of keys that are not loaded.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use super::follow::Follow;
use super::layout::{is_side_by_side, split};
use super::preview::{Preview, Subject};
use super::row::table_row;
use super::search::{Scope, Search};
use super::space::{Item, Space};
use super::tree::{Folder, Node, TreeRow};
use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::overlays::Menu;
use crate::past::{KeySelection, Origin};
use crate::query::{Reply, Response};
use crate::style::{Align, prefix_name, printable, several, short_age};
use crate::widgets::{Column, Filter, List, Listing, Panel, Row, draw_table};

/// A tree older than this shows its age.
const SHOW_AGE_AFTER: Duration = Duration::from_secs(10);

const COLUMNS: [Column; 4] = [
    Column::keys("KEY", 20),
    Column::numeric("KEYS", 10, 1),
    Column::numeric("VERSION", 10, 3),
    Column::numeric("REVISION", 12, 2),
];

/// A match is a whole path, so the other columns give way to it.
const SEARCH_COLUMNS: [Column; 4] = [Column::keys("KEY", 56), COLUMNS[1], COLUMNS[2], COLUMNS[3]];

/// The keys that each marked row stands for, by row ID. The row itself may be collapsed or evicted.
pub(super) type Marked = BTreeMap<String, KeySelection>;

#[derive(Debug, Default)]
pub struct Keys {
    pub(super) origin: Origin,
    pub(super) root: Folder,
    pub(super) list: List,
    pub(super) marked: Marked,
    preview: Preview,
    pub(super) follow: Follow,
    space: Space,
    /// Whether the space pane has the focus, instead of the tree.
    is_in_space: bool,
    /// Keep the last row selected while more rows load.
    pub(super) wants_last: bool,
    /// Whether the selection is moving up, in which case gaps are read from their end.
    pub(super) is_going_up: bool,
    /// When the visible rows were last known to be current.
    pub(super) read_at: Option<Timestamp>,
    /// If set, `root` holds its matches.
    pub(super) search: Option<Search>,
    /// The queries to cancel once the current message has been handled.
    pub(super) abandoned: Vec<u64>,
}

impl Keys {
    pub fn new(origin: Origin) -> Self {
        let root = Folder::new(Vec::new(), None);
        Self { origin, root, space: Space::new(origin), ..Self::default() }
    }

    pub(super) fn rows(&self, world: &World) -> Vec<Row> {
        let tree_rows = self.root.rows();
        let mut rows = Vec::from_iter(tree_rows.iter().map(|row| table_row(row, world)));
        if self.search.as_ref().is_some_and(|search| !search.has_ended())
            && let Some(last) = tree_rows.iter().rposition(|row| row.depth == 0)
            && matches!(tree_rows[last].node, Node::Folder(_))
        {
            rows[last].cells[1].text.insert_str(0, ">=");
        }
        rows
    }

    fn selected_row<'a>(&'a self, world: &World) -> Option<TreeRow<'a>> {
        self.root.rows().get(self.list.position(&self.rows(world))?).copied()
    }

    /// Only the live cluster has leases to open.
    fn selected_lease(&self, world: &World) -> Option<i64> {
        let Node::Key(row) = self.selected_row(world)?.node else { return None };
        // etcd 3.7 returns a key's lease only with its value.
        let lease = if row.lease == 0 { self.preview.lease() } else { row.lease };
        (lease != 0 && self.origin == Origin::Live && !self.is_in_space).then_some(lease)
    }

    fn handle_tree_action(&mut self, action: Action, world: &World) -> Vec<Request> {
        let selected = self.selected_row(world);
        let folder = selected.and_then(|row| match row.node {
            Node::Folder(folder) => Some((folder.prefix.clone(), folder.is_open)),
            Node::Key(_) | Node::Gap(_) => None,
        });
        match (action, folder) {
            (Action::Open | Action::Right, Some((prefix, is_open))) => {
                if let Some(folder) = self.root.find(&prefix) {
                    folder.is_open = !is_open || action == Action::Right;
                }
            }
            (Action::Left, Some((prefix, true))) => {
                if let Some(folder) = self.root.find(&prefix) {
                    folder.is_open = false;
                }
            }
            (Action::Left, _) => {
                // Select the parent.
                if let Some(id) =
                    selected.map(|row| format!("folder {}", row.parent.escape_ascii()))
                    && self.root.rows().iter().any(|row| row.node.id() == id)
                {
                    self.list.select(id);
                }
            }
            (Action::Open, None) => {
                if let Some(Node::Key(row)) = selected.map(|row| row.node) {
                    return vec![Request::Go(self.origin.key(row.key.clone()))];
                }
            }
            (Action::Lease, _) => {
                return vec![match self.selected_lease(world) {
                    Some(id) => Request::Go(Location::Leases(Some(id))),
                    None => Request::ShowMessage("select a live key that has a lease".into()),
                }];
            }
            (Action::Reveal | Action::View, _) => self.preview.handle_action(action),
            (Action::Mark | Action::MarkAll, _) => {
                self.move_selection(action, world);
                self.remember_marks();
            }
            (action, _) => self.move_selection(action, world),
        }
        Vec::new()
    }

    pub(super) fn discard_rows(&mut self) {
        self.abandoned.extend(std::mem::take(&mut self.follow).stop());
        (self.root, self.read_at) = (Folder::new(self.root.prefix.clone(), None), None);
    }

    /// Updates `marked` from the list's marks, while the marked rows are still loaded.
    fn remember_marks(&mut self) {
        self.marked.retain(|id, _| self.list.marks.contains(id));
        let marked =
            self.root.rows().into_iter().filter(|row| self.list.marks.contains(&row.node.id()));
        self.marked.extend(marked.filter_map(|row| Some((row.node.id(), row.node.selection()?))));
    }

    /// The selected row's key or prefix.
    pub(super) fn selection(&self, world: &World) -> Option<KeySelection> {
        match self.is_in_space {
            true => match self.space.selected(world)? {
                Item::Prefix(prefix) => Some(KeySelection::prefix(prefix)),
                Item::Key(key) => Some(KeySelection::key(key)),
                _ => None,
            },
            false => self.selected_row(world)?.node.selection(),
        }
    }

    fn draw_tree(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let is_live = self.origin == Origin::Live;
        let mut panel = Panel::new(if self.search.is_some() { "SEARCH" } else { "TREE" }, look)
            .focused(!self.is_in_space, look);
        if self.list.has_marks() {
            panel.note =
                Span::styled(format!("{} marked", self.list.marks.len()), theme.key).into();
        }
        let mut area = panel.around(look, buffer, rect);
        let mut summary = match &self.search {
            Some(search) => search.summary(&self.root, world),
            None => self.summary(world),
        };
        if is_live && world.cluster.is_quorum_lost() {
            summary.push_span(Span::styled("   local read, may be stale", theme.warning));
        }
        area.message(1, &summary);
        if !self.root.is_empty() {
            let columns = if self.search.is_some() { &SEARCH_COLUMNS } else { &COLUMNS };
            draw_table(
                columns,
                &self.rows(world),
                &self.list,
                !self.is_in_space,
                look,
                &mut area,
                0,
            );
        } else if self.search.is_none() {
            area.skip();
            area.cell(5, 60, Align::Left, "no keys with this prefix", theme.text);
        }
    }

    fn summary(&self, world: &World) -> Line<'static> {
        let theme = &world.look.theme;
        let mut text =
            self.root.count().map_or_else(String::new, |n| format!("   {}", several(n, "key")));
        // The rows do not always follow the cluster, so show their age.
        let age = world.age(self.read_at.filter(|_| self.origin == Origin::Live));
        if age >= SHOW_AGE_AFTER {
            text += &format!("   read {} ago", short_age(age));
        }
        Line::from(vec![
            Span::styled(prefix_name(&self.root.prefix), theme.strong),
            Span::styled(text, theme.quiet),
        ])
    }
}

impl Screen for Keys {
    fn location(&self) -> Location {
        self.origin.keys(self.root.prefix.clone())
    }

    fn breadcrumb(&self, world: &World) -> String {
        let is_past = self.origin == Origin::Past && world.has_cluster();
        let name = if is_past { "past keys" } else { "keys" };
        match self.root.prefix.is_empty() {
            true => name.into(),
            false => format!("{name} {}", printable(&self.root.prefix)),
        }
    }

    fn hints(&self, world: &World) -> Vec<Hint> {
        let open = if self.is_in_space && self.space.usage.is_none() { "measure" } else { "open" };
        let part = if self.is_in_space { "key tree" } else { "space usage" };
        let mut hints = vec![
            (Action::Open, open),
            (Action::Menu, "actions"),
            (Action::Filter, if self.is_in_space { "filter" } else { "search" }),
            (Action::NextPart, part),
            (Action::Last, "last"),
            (Action::Refresh, "refresh"),
            (Action::Back, "back"),
        ];
        if self.origin == Origin::Past && world.has_cluster() {
            let past =
                [(Action::Compare, "compare"), (Action::Mark, "mark"), (Action::Menu, "restore")];
            hints.splice(1..2, past);
        } else if !self.is_in_space {
            hints.splice(4..4, [(Action::Mark, "mark"), (Action::Export, "export")]);
        }
        if let Some(search) = self.search.as_ref().filter(|_| !self.is_in_space) {
            hints.pop();
            hints.insert(1, (Action::Back, if search.is_running() { "stop" } else { "tree" }));
            hints.insert(2, (Action::SearchValues, search.other_scope_label()));
        }
        if self.selected_lease(world).is_some() {
            hints.insert(1, (Action::Lease, "lease"));
        }
        let hints =
            with_unlabelled(hints, &[Action::First, Action::Left, Action::Right, Action::Copy]);
        [hints, vec![(Action::View, ""), (Action::Reveal, "")]].concat()
    }

    fn open(&mut self, location: &Location, _world: &mut World) -> Vec<Request> {
        let mut requests = Vec::new();
        if let Location::Keys(prefix) | Location::PastKeys(prefix) = location
            && *prefix != self.root.prefix
        {
            requests = self.leave();
            *self = Self { root: Folder::new(prefix.clone(), None), ..Self::new(self.origin) };
        }
        requests
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        if action == Action::Refresh {
            self.abandoned.extend(self.preview.clear());
        }
        match action {
            Action::NextPart | Action::PreviousPart => {
                self.is_in_space = !self.is_in_space;
                Vec::new()
            }
            Action::Refresh if !self.is_in_space && self.search.is_some() => {
                self.refresh_search(world)
            }
            Action::SearchValues if !self.is_in_space => self.switch_search_scope(world),
            // An earlier state never changes, so only a failed read is worth repeating.
            Action::Refresh
                if self.origin == Origin::Past && !self.is_in_space && !self.root.has_error() =>
            {
                Vec::new()
            }
            // Starting over would add a scan to a cluster that has not finished the last one.
            Action::Refresh if !self.is_in_space && self.root.is_loading() => Vec::new(),
            Action::Refresh if !self.is_in_space => {
                self.discard_rows();
                Vec::new()
            }
            Action::Copy if !self.is_in_space && self.list.has_marks() => {
                let rows = self.rows(world);
                let marked: Vec<&str> =
                    self.list.chosen(&rows).into_iter().map(|row| row.id.as_str()).collect();
                let tree_rows = self.root.rows();
                let keys = tree_rows.iter().filter(|row| marked.contains(&row.node.id().as_str()));
                crate::export::copy_keys(keys.filter_map(|row| row.node.key()))
            }
            Action::Copy => match self.selection(world).as_ref().and_then(KeySelection::only) {
                Some(key) => crate::export::copy_key(key),
                None => Vec::new(),
            },
            action if self.is_in_space => {
                self.space.handle_action(action, &self.root.prefix, world)
            }
            action => self.handle_tree_action(action, world),
        }
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        self.space.on_reply(query_id, reply);
        self.on_search_reply(query_id, reply);
        self.preview.on_reply(query_id, reply);
        if let Some(next) = self.on_follow_reply(query_id, reply, world) {
            return vec![next];
        }
        let entries = match reply {
            Ok(Reply::Folder(entries)) => Ok(entries.clone()),
            Ok(_) => return Request::forget(self.space.stop_when_due(world)),
            Err(error) => Err(error.clone()),
        };
        if self.fill_gap(query_id, entries, world) {
            self.read_at.get_or_insert(world.now);
            self.evict_distant_rows(world);
        }
        Vec::new()
    }

    fn on_snapshot(&mut self, world: &mut World) -> Vec<Request> {
        Request::forget(self.space.stop_when_due(world))
    }

    fn on_snapshot_in_front(&mut self, world: &mut World) -> Vec<Request> {
        let is_followed = self.origin == Origin::Live && !self.is_in_space;
        Vec::from_iter(is_followed.then(|| self.follow_cluster(world)).flatten())
    }

    fn prepare(&mut self, world: &mut World) -> Vec<Request> {
        self.follow.note_first_read(world);
        let mut requests = Request::forget(self.abandoned.drain(..));
        requests.extend(self.load_visible_gaps(world));
        let selected = self.selected_row(world).filter(|_| !self.is_in_space);
        let subject = selected.and_then(|row| Subject::of(row.node));
        requests.extend(self.preview.show(subject, self.origin, world));
        requests
    }

    fn go_back(&mut self) -> bool {
        if !self.is_in_space {
            return self.stop_search() || self.end_search();
        }
        if self.space.scan.is_some() {
            self.abandoned.extend(self.space.stop());
            return true;
        }
        self.space.go_back() || std::mem::take(&mut self.is_in_space)
    }

    fn leave(&mut self) -> Vec<Request> {
        self.stop_search();
        self.abandon_reads();
        self.abandoned.extend(self.preview.clear());
        Request::forget(self.abandoned.drain(..).chain(self.space.stop()))
    }

    fn search(&mut self, text: &str, world: &mut World) -> Vec<Request> {
        if !self.is_in_space {
            return self.start_search(text, Scope::Names, world);
        }
        self.space.list.filter = Filter::new(text);
        Vec::new()
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(if self.is_in_space { &mut self.space.list } else { &mut self.list })
    }

    fn chosen_keys(&self, world: &World) -> Result<KeySelection, String> {
        if self.is_in_space && self.space.list.has_marks() {
            return Err("mark rows in the tree instead".into());
        }
        if self.is_in_space || !self.list.has_marks() {
            return self.selection(world).ok_or_else(|| "no key or prefix is selected".into());
        }
        let marked = self.list.marks.iter().map(|id| self.marked.get(id).cloned());
        let all: Option<KeySelection> = marked.collect();
        all.ok_or_else(|| {
            "a marked row was not loaded. Press Esc, and mark its prefix instead".into()
        })
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        match self.origin {
            Origin::Live => Some(self.live_menu(world)),
            Origin::Past => self.past_menu(world),
        }
    }

    fn listing(&self, world: &World) -> Listing {
        let (rows, list, columns) = if self.is_in_space {
            (self.space.exported_rows(world), &self.space.list, self.space.columns())
        } else {
            (self.rows(world), &self.list, &COLUMNS[..])
        };
        Listing::of("keys", columns, &rows, list)
    }

    fn export(&self, world: &World) -> Option<Vec<Request>> {
        if !self.is_in_space {
            return Some(vec![Request::Run("export --marked".into())]);
        }
        Some(crate::export::file(
            Space::exported(self.listing(world)),
            &self.space.why_partial(),
            world,
        ))
    }

    /// The marked rows, or else everything under the screen's prefix, whether it is loaded or not.
    fn exported_keys(&self, world: &World) -> Result<KeySelection, String> {
        if self.list.has_marks() {
            return self.chosen_keys(world);
        }
        if self.search.is_some() {
            let [one, all] =
                [Action::Mark, Action::MarkAll].map(|action| world.keymap.label(action));
            return Err(format!("mark the matches to export first, with {one} or {all}"));
        }
        Ok(KeySelection::prefix(self.root.prefix.clone()))
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        if self.is_in_space && !is_side_by_side(rect) {
            return self.space.draw(world, buffer, rect);
        }
        let (tree, pane) = split(rect);
        self.draw_tree(world, buffer, tree);
        if self.is_in_space {
            self.space.draw(world, buffer, pane);
        } else {
            self.preview.draw(self.space.usage.as_ref(), world, buffer, pane);
        }
    }
}
