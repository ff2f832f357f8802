//! The member table: one row per member, then the endpoints that match no member.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use quorate_cluster::model::{MemberSnapshot, UnmatchedEndpoint, UnmatchedState};

use super::cells::{mark, state_word, text};
use super::columns::{Column, LEFT, Placed, location};
use super::screen::{Members, rows};
use crate::app::World;
use crate::style::{Align, Appearance, Area, bytes, distinct, percent};
use crate::widgets::Drawn;

/// Rows reserved below a long table: a blank row, the findings heading and one finding.
const LINES_BELOW: usize = 3;

/// Draws the table and returns the area below it. The selection is shown only if `is_live`.
pub fn draw(
    screen: &Members,
    world: &World,
    buffer: &mut Buffer,
    rect: Rect,
    is_live: bool,
) -> Rect {
    let look = &world.look;
    let mut area = Area::new(buffer, rect, &look.symbols);
    let members = &world.cluster.members;
    let columns = location(members, area.width());
    let mut drawn = places(&columns, rect.width, area.position());
    if !members.is_empty() {
        for placed in &columns {
            let align = placed.column.align();
            let heading = crate::style::heading(placed.column.heading());
            area.cell(placed.x, placed.width, align, heading, look.theme.quiet);
        }
        area.skip();
    }
    let name_width =
        columns.iter().find(|placed| placed.column == Column::Name).map_or(0, |p| p.width);
    let names: Vec<(String, String)> =
        members.iter().map(|member| (member.label(), member.id.to_string())).collect();
    let names = distinct(&names, name_width, &look.symbols);
    let rows = rows(world);
    let shown = screen.list.shown(&rows);
    let room = area.lines_left().saturating_sub(LINES_BELOW).max(1);
    // If the members do not all fit, keep the selected one visible.
    let selected = screen.list.at(&shown);
    let window = screen.list.scroll.window_at(selected, shown.len(), room);
    let mut n_lines = usize::from(!members.is_empty());
    for (at, shown) in shown.iter().enumerate().skip(window.start).take(window.len()) {
        let Some((member, name)) =
            members.iter().zip(&names).find(|(member, _)| member.id.to_string() == shown.id)
        else {
            continue;
        };
        let is_selected = is_live && !screen.is_in_findings && at == selected;
        if screen.list.marks.contains(&shown.id) {
            area.cell(2, 1, Align::Left, look.symbols.marked, look.theme.key);
        }
        drawn.rows.push((area.position().1, shown.id.clone()));
        row(member, name, is_selected, &columns, look, &mut area);
        n_lines += 1;
    }
    screen.list.drawn.replace(drawn);
    if shown.is_empty() && !members.is_empty() {
        let text = format!("no member matches {:?}", screen.list.filter.text());
        area.cell(LEFT, 60, Align::Left, &text, look.theme.quiet);
        area.skip();
        n_lines += 1;
    }
    for endpoint in world.cluster.strangers.iter().take(room) {
        unmatched(endpoint, look, &mut area);
        n_lines += 1;
    }
    if n_lines == 0 {
        area.cell(LEFT, 60, Align::Left, "waiting for the first response", look.theme.quiet);
        n_lines = 1;
    }
    super::page::below(rect, n_lines + 1)
}

/// The positions of the headings, for mouse clicks.
fn places(columns: &[Placed], width: u16, (left, top): (u16, u16)) -> Drawn {
    let heading = |placed: &Placed| {
        let x = left + placed.x as u16;
        let at = Column::DISPLAY_ORDER.iter().position(|column| *column == placed.column);
        (x..x + placed.width as u16, at.unwrap_or(0))
    };
    Drawn {
        rows: Vec::new(),
        headings: (top, columns.iter().map(heading).collect()),
        columns: left..left + width,
    }
}

/// Draws an endpoint that matches no member.
fn unmatched(unmatched: &UnmatchedEndpoint, look: &Appearance, area: &mut Area<'_>) {
    let state = match &unmatched.state {
        UnmatchedState::Silent { reason } => reason.clone(),
        UnmatchedState::Refused { reason, refusal } => {
            format!("no access: {}: {reason}", refusal.word())
        }
        UnmatchedState::OtherCluster { cluster_id } => format!("belongs to cluster {cluster_id}"),
        UnmatchedState::NotListed { member_id } => {
            format!("member {member_id} is not in the member list")
        }
    };
    let width = area.width().saturating_sub(LEFT);
    area.cell(3, 1, Align::Left, look.symbols.critical, look.theme.critical);
    let text = format!("{}  {state}", unmatched.endpoint);
    area.cell(LEFT, width, Align::Left, &text, look.theme.text);
    area.skip();
}

fn row(
    member: &MemberSnapshot,
    name: &str,
    is_selected: bool,
    columns: &[Placed],
    look: &Appearance,
    area: &mut Area<'_>,
) {
    if is_selected {
        area.cell(1, 1, Align::Left, look.symbols.selected, look.theme.title);
    }
    let (symbol, style) = mark(member, look);
    area.cell(3, 1, Align::Left, symbol, style);
    for placed in columns {
        if placed.column == Column::Database {
            bar(member, placed, look, area);
            continue;
        }
        let (text, style) = text(placed.column, member, look);
        let style = if is_selected { style.patch(look.theme.selected) } else { style };
        let text = match placed.column {
            Column::Name => name.to_owned(),
            Column::State => state_word(member, placed.width),
            _ => text,
        };
        area.cell(placed.x, placed.width, placed.column.align(), &text, style);
    }
    area.skip();
}

/// Used, free and remaining space as a bar, and the share of the quota as a number.
fn bar(member: &MemberSnapshot, placed: &Placed, look: &Appearance, area: &mut Area<'_>) {
    let theme = &look.theme;
    let is_fresh = member.db_size.known().is_some();
    let base = if is_fresh { theme.text } else { theme.quiet };
    let Some(&size) = member.db_size.last() else {
        return area.cell(placed.x, placed.width, Align::Left, look.symbols.unknown, theme.quiet);
    };
    let stale = if is_fresh { "" } else { look.symbols.stale };
    let Some(&quota) = member.db_quota.last() else {
        // Without a quota there is no percentage, so show the size.
        let text = format!("{stale}{}", bytes(size));
        return area.cell(placed.x, placed.width, Align::Left, &text, base);
    };
    let width = placed.width - 5;
    let cells = |part: u64| {
        let share = part as f64 / quota.max(1) as f64;
        ((share * width as f64).round() as usize).min(width)
    };
    let share = size as f64 / quota.max(1) as f64;
    let style = match share {
        share if share >= 0.95 => theme.critical,
        share if share >= 0.80 => theme.warning,
        _ => base,
    };
    let taken = cells(size);
    let used = member.db_in_use.last().map_or(taken, |in_use| cells(*in_use)).min(taken);
    let symbols = &look.symbols;
    area.cell(placed.x, used, Align::Left, &symbols.bar_used.repeat(used), style);
    let free = symbols.bar_free.repeat(taken - used);
    area.cell(placed.x + used, taken - used, Align::Left, &free, style);
    let rest = symbols.bar_rest.repeat(width - taken);
    area.cell(placed.x + taken, width - taken, Align::Left, &rest, theme.quiet);
    let text = format!("{stale}{}", percent(share));
    area.cell(placed.x + width, 5, Align::Right, &text, style);
}
