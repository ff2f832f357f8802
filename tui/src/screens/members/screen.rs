//! The overview screen: tracks the selected member or finding, and handles keys. `page` lays the screen out.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use strum::VariantArray;

use quorate_observe::{MemberId, MemberSnapshot};

use super::cells;
use super::columns::Column;
use super::{findings, member_menu, page, rating};
use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::overlays::Menu;
use crate::screens::open_log;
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
        cells: Column::VARIANTS.iter().map(|column| cell(*column, member, world)).collect(),
    };
    world.cluster.members.iter().map(row).collect()
}

fn cell(column: Column, member: &MemberSnapshot, world: &World) -> Cell {
    let (text, style) = cells::text(column, member, world);
    Cell { text, style, number: cells::number(column, member) }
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

    fn selected(&self, world: &World) -> Option<MemberId> {
        self.list.row(&rows(world)).and_then(id_of)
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

    fn hints(&self, world: &World) -> Vec<Hint> {
        let other_panel = if self.is_in_findings { "members" } else { "findings" };
        let mut hints = vec![(Action::Open, "open")];
        if !self.is_in_findings {
            hints.push((Action::Menu, "actions"));
        }
        hints.extend(world.local_members().next().map(|_| (Action::Log, "log")));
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
        let n_findings = findings::listed(world).count();
        match action {
            Action::NextPart | Action::PreviousPart => {
                self.is_in_findings = !self.is_in_findings && n_findings > 0;
            }
            Action::Open if self.is_in_findings => {
                let number = findings::listed(world).nth(self.finding.at).map(|(at, _)| at + 1);
                return vec![Request::Go(Location::Findings(number))];
            }
            Action::Open => {
                return Vec::from_iter(self.selected(world).map(Location::Member).map(Request::Go));
            }
            Action::Log => return open_log(self.selected(world), world),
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
        let n_findings = findings::listed(world).count();
        self.finding.at = self.finding.at.min(n_findings.saturating_sub(1));
        self.is_in_findings &= n_findings > 0;
        // A click changes the list's selection, which must be shared with the other screens.
        if let Some(id) = self.list.selected.as_ref().and_then(|id| id.parse().ok()) {
            world.member = Some(id);
        }
        Vec::new()
    }

    fn go_back(&mut self) -> bool {
        std::mem::take(&mut self.is_in_findings)
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(&mut self.list)
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        member_menu(self.selected(world), world)
    }

    fn listing(&self, world: &World) -> Listing {
        let rows = rows(world);
        let shown = self.list.shown(&rows);
        Listing {
            title: "members".into(),
            headings: Column::VARIANTS.iter().map(Column::to_string).collect(),
            at: Some(self.list.at(&shown)),
            rows: shown.into_iter().cloned().collect(),
        }
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        page::draw(self, world, buffer, rect);
    }
}
