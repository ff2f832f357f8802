//! The changes screen: compares the live keys under a prefix with an earlier state (a backup, point in time or file).
//! The operator drills down into the differences by prefix, and marks the keys to restore.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use super::groups::{Group, Item, groups};
use crate::app::{Effect, Hint, Location, Request, Screen, World, with_unlabelled};
use crate::commands::restore_entries;
use crate::keymap::Action;
use crate::overlays::{Menu, activity_line};
use crate::past::{Activity, Comparison, DifferenceKind, KeySelection, PastQuery, PastReply};
use crate::query::{Reply, Response, reason};
use crate::style::{count, prefix_name, printable, several};
use crate::widgets::{Cell, Column, Filter, List, Listing, Panel, Row, draw_table};

const COLUMNS: [Column; 4] = [
    Column::numeric("DELETED", 9, 1),
    Column::numeric("CHANGED", 9, 2),
    Column::numeric("ADDED", 9, 3),
    Column::growing("KEY", 18),
];

#[derive(Debug, Default)]
pub struct Changes {
    /// The prefix that is compared.
    root: Vec<u8>,
    /// The prefixes that have been opened below it, outermost first.
    opened: Vec<Vec<u8>>,
    state: State,
    /// The rows of the innermost open prefix.
    groups: Vec<Group>,
    list: List,
    /// The keys that each marked row stands for, by row ID. The row itself may be under a prefix that is not shown now.
    marked: BTreeMap<String, KeySelection>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Closed,
    Comparing {
        query_id: u64,
        began: Timestamp,
        activity: Activity,
    },
    Failed(String),
    Done {
        comparison: Arc<Comparison>,
        at: Timestamp,
    },
}

impl Changes {
    fn compare(&mut self, world: &mut World) -> Vec<Request> {
        let mut requests = self.leave();
        let query = PastQuery::Compare { state: world.past_state_id(), prefix: self.root.clone() };
        let (query_id, request) = world.ask_past(query);
        self.state =
            State::Comparing { query_id, began: world.now, activity: Activity::new("connecting") };
        requests.push(request);
        requests
    }

    fn prefix(&self) -> &[u8] {
        self.opened.last().unwrap_or(&self.root)
    }

    fn regroup(&mut self) {
        if let State::Done { comparison, .. } = &self.state {
            self.groups = groups(&comparison.differences, self.prefix());
        }
    }

    /// Shows the innermost open prefix, with `selected` as the selected row.
    fn show_current_prefix(&mut self, selected: Option<Item>) {
        self.regroup();
        (self.list.filter, self.list.scroll.at) = (Filter::default(), 0);
        self.list.selected = selected.map(|item| self.id(&item));
    }

    /// Returns to the parent prefix, and selects the row of the prefix just closed. Returns `false` at the root.
    fn go_up(&mut self) -> bool {
        let Some(closed) = self.opened.pop() else { return false };
        self.show_current_prefix(Some(Item::Prefix(closed)));
        true
    }

    fn id(&self, item: &Item) -> String {
        match item {
            Item::Key(key) => format!("key {}", key.escape_ascii()),
            Item::Prefix(prefix) => format!("prefix {}", prefix.escape_ascii()),
            Item::Rest(_) => format!("rest {}", self.prefix().escape_ascii()),
        }
    }

    fn rows(&self, world: &World) -> Vec<Row> {
        let theme = &world.look.theme;
        let styles = [theme.removed, theme.warning, theme.added];
        let row = |group: &Group| {
            let name = match &group.item {
                Item::Key(key) => printable(key),
                Item::Prefix(prefix) => printable(prefix) + "*",
                Item::Rest(_) => "(the rest: :diff PREFIX lists a part)".to_owned(),
            };
            let cells = (0..3).map(|kind| match (group.counts[kind], &group.item) {
                (0, _) => Cell::text("", theme.quiet),
                (_, Item::Key(_)) => {
                    Cell::number(1.0, DifferenceKind::ALL[kind].to_string(), styles[kind])
                }
                (number, _) => Cell::count(number, styles[kind]),
            });
            Row::new(self.id(&group.item), cells.chain([Cell::text(name, theme.text)]).collect())
        };
        self.groups.iter().map(row).collect()
    }

    fn selected(&self, world: &World) -> Option<&Group> {
        self.groups.get(self.list.position(&self.rows(world))?)
    }

    fn selection(&self, group: &Group) -> KeySelection {
        match &self.state {
            State::Done { comparison, .. } => group.selection(&comparison.differences),
            _ => KeySelection::default(),
        }
    }

    /// Updates `marked` from the list's marks. A row's keys must be stored now, because `groups` changes when another
    /// prefix is opened.
    fn remember_marks(&mut self) {
        self.marked.retain(|id, _| self.list.marks.contains(id));
        for group in &self.groups {
            let id = self.id(&group.item);
            if self.list.marks.contains(&id) && !self.marked.contains_key(&id) {
                let selection = self.selection(group);
                self.marked.insert(id, selection);
            }
        }
    }

    fn summary(&self, world: &World) -> Line<'static> {
        let theme = &world.look.theme;

        let totals = DifferenceKind::ALL.iter().enumerate().map(|(at, kind)| {
            let total = self.groups.iter().map(|group| group.counts[at]).sum();
            format!("{} {kind}", count(total))
        });
        let filter = match self.list.filter.is_empty() {
            true => String::new(),
            false => format!("   filter: {:?}", self.list.filter.text()),
        };
        Line::from(vec![
            Span::styled(prefix_name(self.prefix()), theme.strong),
            Span::styled(format!("   {}", totals.collect::<Vec<_>>().join(", ")), theme.text),
            Span::styled(filter, theme.key),
        ])
    }
}

impl Screen for Changes {
    fn location(&self) -> Location {
        Location::Changes(self.root.clone())
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        if matches!(self.state, State::Comparing { .. }) {
            return vec![(Action::Back, "cancel")];
        }
        let hints = vec![
            (Action::Open, "open"),
            (Action::Mark, "mark"),
            (Action::Menu, "restore"),
            (Action::Refresh, "refresh"),
            (Action::Filter, "filter"),
            (Action::Back, "back"),
        ];
        with_unlabelled(hints, &[Action::Left, Action::MarkAll, Action::Sort, Action::Copy])
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        if let Location::Changes(prefix) = location {
            (self.root, self.opened, self.list) = (prefix.clone(), Vec::new(), List::default());
        }
        self.compare(world)
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        match (action, self.selected(world).map(|group| group.item.clone())) {
            (Action::Refresh, _) => return self.compare(world),
            (Action::Open, Some(Item::Key(key))) => {
                return vec![Request::Go(Location::ChangedKey(key))];
            }
            (Action::Open | Action::Right, Some(Item::Prefix(prefix))) => {
                self.opened.push(prefix);
                self.show_current_prefix(None);
            }
            (Action::Left, _) => {
                self.go_up();
            }
            (Action::Copy, _) => {
                let chosen = self.chosen_keys(world).unwrap_or_default();
                return crate::export::copy_keys(
                    chosen.prefixes.iter().chain(&chosen.keys).map(Vec::as_slice),
                );
            }
            (action, _) => {
                self.list.handle_action(action, &self.rows(world));
                self.remember_marks();
            }
        }
        Vec::new()
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        if let State::Comparing { query_id: awaited, activity, .. } = &mut self.state
            && *awaited == query_id
        {
            match reply {
                Ok(Reply::Past(PastReply::Busy(latest))) => *activity = latest.clone(),
                Ok(Reply::Past(PastReply::Compared(comparison))) => {
                    self.state = State::Done { comparison: Arc::clone(comparison), at: world.now };
                    self.regroup();
                }
                Ok(_) => {}
                Err(error) => self.state = State::Failed(reason(error, "diff")),
            }
        }
        Vec::new()
    }

    fn go_back(&mut self) -> bool {
        matches!(self.state, State::Done { .. }) && self.list.filter.is_empty() && self.go_up()
    }

    /// Also drops the marks, because the rows that they were set on may be gone from the next comparison.
    fn leave(&mut self) -> Vec<Request> {
        self.groups.clear();
        self.list.marks.clear();
        self.marked.clear();
        match std::mem::take(&mut self.state) {
            State::Comparing { query_id, .. } => vec![Request::Do(Effect::Forget(query_id))],
            _ => Vec::new(),
        }
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(&mut self.list)
    }

    fn chosen_keys(&self, world: &World) -> Result<KeySelection, String> {
        if self.list.has_marks() {
            let marks = self.list.marks.iter();
            return Ok(marks.filter_map(|id| self.marked.get(id).cloned()).collect());
        }
        let selected = self.selected(world).ok_or("no key or prefix is selected")?;
        Ok(self.selection(selected))
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        let chosen = self.chosen_keys(world);
        Some(Menu::new(chosen.as_ref().ok()?.describe(), restore_entries(&chosen, None)))
    }

    fn listing(&self, world: &World) -> Listing {
        Listing::of("changes", &COLUMNS, &self.rows(world), &self.list)
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut panel = Panel::new("CHANGES SINCE THEN", look).focused(true, look);
        if self.list.has_marks() {
            panel.note =
                Line::from(Span::styled(format!("{} marked", self.list.marks.len()), theme.key));
        }
        if let State::Done { comparison, at } = &self.state {
            let footer = format!(
                "live revision {}, read {} ago {} {} unchanged",
                count(comparison.live_revision.unsigned_abs()),
                world.short_age(*at),
                look.symbols.dot,
                several(comparison.n_unchanged, "key"),
            );
            panel.footer = Span::styled(footer, theme.quiet).into();
        }
        let mut area = panel.around(look, buffer, rect);
        match &self.state {
            State::Closed => {}
            State::Comparing { began, activity, .. } => {
                area.message(1, &activity_line(activity, *began, world));
            }
            State::Failed(error) => {
                area.message(1, &Line::styled(format!("cannot compare: {error}"), theme.warning));
            }
            State::Done { .. } if self.groups.is_empty() => {
                area.message(1, &self.summary(world));
                area.skip();
                area.message(5, &Line::styled("the live keys equal the earlier ones", theme.text));
            }
            State::Done { .. } => {
                area.message(1, &self.summary(world));
                draw_table(&COLUMNS, &self.rows(world), &self.list, true, look, &mut area, 0);
            }
        }
    }
}
