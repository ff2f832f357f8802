//! The overview screen: tracks the selected member or finding, handles keys, and builds a member's action menu. `page`
//! lays the screen out.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use quorate_cluster::model::{MemberId, MemberSnapshot, Role};

use super::cells::{self, state_label};
use super::columns::Column;
use super::{page, rating};
use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::commands::quoted;
use crate::keymap::Action;
use crate::overlays::{Menu, MenuEntry};
use crate::widgets::{Cell, List, Listing, Row, Scroll};

#[derive(Debug, Default)]
pub struct Members {
    pub(super) list: List,
    /// The position of the selected finding.
    pub(super) finding: Scroll,
    /// Whether the findings panel has the focus.
    pub(super) is_in_findings: bool,
    /// Whether the table is shown even where the panels fit.
    is_table: bool,
}

/// The rows of the table, as text.
pub(super) fn rows(world: &World) -> Vec<Row> {
    let row = |member: &MemberSnapshot| Row {
        id: member.id.to_string(),
        sign: Some(rating::mark(member, world)),
        cells: Column::DISPLAY_ORDER.map(|column| cell(column, member, world)).into(),
    };
    world.cluster.members.iter().map(row).collect()
}

fn cell(column: Column, member: &MemberSnapshot, world: &World) -> Cell {
    let (text, style) = cells::text(column, member, world);
    let exported = (column == Column::State).then(|| cells::exported_state(member));
    Cell { text, style, number: cells::number(column, member), exported }
}

pub(super) fn id_of(row: &Row) -> Option<MemberId> {
    row.id.parse().ok()
}

/// Whether the terminal is large enough for the member panels.
fn has_room_for_panels(world: &World) -> bool {
    page::panel_grid(world, crate::screens::frame::screen_area(world)).is_some()
}

impl Members {
    /// Only the table shows an active filter.
    pub(super) fn prefers_panels(&self) -> bool {
        !self.is_table && self.list.filter.is_empty()
    }

    /// Selects the member that was last selected on any screen.
    fn sync_selection(&mut self, world: &World) {
        self.list.selected = world.member.map(|id| id.to_string());
    }
}

impl Screen for Members {
    fn location(&self) -> Location {
        Location::Members
    }

    fn breadcrumb(&self, _world: &World) -> String {
        "members".into()
    }

    fn hints(&self, world: &World) -> Vec<Hint> {
        let other_panel = if self.is_in_findings { "members" } else { "findings" };
        let mut hints = vec![(Action::Open, "open")];
        if !self.is_in_findings {
            hints.push((Action::Menu, "actions"));
        }
        if !world.report.findings.is_empty() {
            hints.push((Action::NextPart, other_panel));
        }
        if !self.is_in_findings {
            hints.push((Action::Filter, "filter"));
        }
        if has_room_for_panels(world) && self.list.filter.is_empty() {
            hints.push((Action::View, if self.is_table { "panels" } else { "table" }));
        }
        let mut others = vec![Action::First, Action::Last];
        if !self.is_in_findings {
            others.extend([Action::Mark, Action::MarkAll, Action::Sort, Action::ReverseSort]);
            others.extend([Action::Copy, Action::CopyRow]);
        }
        with_unlabelled(hints, &others)
    }

    fn open(&mut self, _location: &Location, world: &mut World) -> Vec<Request> {
        self.sync_selection(world);
        Vec::new()
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        let n_findings = world.report.findings.len();
        match action {
            Action::NextPart | Action::PreviousPart => {
                self.is_in_findings = !self.is_in_findings && n_findings > 0;
            }
            Action::Open if self.is_in_findings => {
                return vec![Request::Go(Location::Findings(Some(self.finding.at + 1)))];
            }
            Action::Open => {
                let row = self.list.row(&rows(world)).and_then(id_of);
                return row.map(|id| Request::Go(Location::Member(id))).into_iter().collect();
            }
            Action::View => self.is_table = !self.is_table && has_room_for_panels(world),
            action if self.is_in_findings => {
                self.finding.handle_action(action, n_findings);
            }
            action => {
                // Sorting needs the table's column headings.
                self.is_table |= action == Action::Sort;
                // The panels are side by side, so Left and Right also move the selection.
                let action = match action {
                    Action::Left => Action::Up,
                    Action::Right => Action::Down,
                    action => action,
                };
                let rows = rows(world);
                if self.list.handle_action(action, &rows) {
                    world.member = self.list.row(&rows).and_then(id_of);
                }
            }
        }
        Vec::new()
    }

    fn on_snapshot(&mut self, world: &mut World) -> Vec<Request> {
        let n_findings = world.report.findings.len();
        self.finding.at = self.finding.at.min(n_findings.saturating_sub(1));
        self.is_in_findings &= n_findings > 0;
        // A click changes the list's selection, which must be shared with the other screens.
        if let Some(id) = self.list.selected.as_ref().and_then(|id| id.parse().ok()) {
            world.member = Some(id);
        }
        Vec::new()
    }

    fn go_back(&mut self, _world: &mut World) -> bool {
        std::mem::take(&mut self.is_in_findings)
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(&mut self.list)
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        let rows = rows(world);
        let id = self.list.row(&rows).and_then(id_of)?;
        Some(member_menu(world.cluster.member(id)?, world))
    }

    fn listing(&self, world: &World) -> Listing {
        let rows = rows(world);
        let shown = self.list.shown(&rows);
        Listing {
            title: "members".into(),
            headings: Column::DISPLAY_ORDER.iter().map(|column| column.heading().into()).collect(),
            at: Some(self.list.at(&shown)),
            rows: shown.into_iter().cloned().collect(),
        }
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        page::draw(self, world, buffer, rect);
    }
}

/// The action menu for a member. Entries that a plan would block are disabled, with the reason.
/// "y" and "typed" say how an entry is confirmed.
pub fn member_menu(member: &MemberSnapshot, world: &World) -> Menu {
    let name = quoted(&member.label());
    let id = member.id;
    let is_leader = member.role.known() == Some(&Role::Leader);
    let responds = member.state.is_reached();
    let if_not_responding = || (!responds).then(|| "not responding".to_owned());
    let if_voter = (!member.is_learner).then(|| "already a voter".to_owned());
    let if_unconfirmed =
        (!member.state.is_removable() && !responds).then(|| "not confirmed down".to_owned());
    let if_leader = || is_leader.then(|| "already the leader".to_owned());
    let if_learner = || member.is_learner.then(|| "a learner cannot lead".to_owned());
    let has_alarm =
        world.cluster.alarms.last().into_iter().flatten().any(|alarm| alarm.member == id);
    let if_no_alarm = (!has_alarm).then(|| "no active alarm".to_owned());
    let title =
        format!("{} {} {}", member.label(), world.look.symbols.dot, state_label(member, 40));
    let entries = vec![
        MenuEntry::new("show details", "", format!("members {name}")),
        MenuEntry::new("defragment", "y", format!("defrag {name}")).unless(if_not_responding()),
        MenuEntry::new("make leader", "y", format!("move-leader {name}"))
            .unless(if_leader().or_else(if_learner).or_else(if_not_responding)),
        MenuEntry::new("save a snapshot", "y", format!("snapshot {}.db {name}", member.label()))
            .unless(if_not_responding()),
        MenuEntry::new("disarm alarm", "y", format!("disarm {name}")).unless(if_no_alarm),
        MenuEntry::new("promote to voter", "y", format!("member-promote {name}"))
            .unless(if_voter.or_else(if_not_responding)),
        MenuEntry::new("replace with a new member", "typed", format!("member-replace {name}"))
            .unless(if_unconfirmed.clone()),
        MenuEntry::new("remove permanently", "typed", format!("member-remove {name}"))
            .unless(if_unconfirmed),
    ];
    Menu::new(title, entries)
}
