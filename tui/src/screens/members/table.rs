//! The member table: one row per member, then the endpoints that match no member.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use strum::VariantArray;
use unicode_width::UnicodeWidthStr;

use quorate_observe::{MemberSnapshot, UnmatchedEndpoint, UnmatchedState};

use super::cells::{problem, state_label, text, value_text};
use super::columns::{Column, LEFT, Placed, place};
use super::gauge;
use super::rating::{mark, percentile_window, severity};
use super::screen::{Members, id_of, rows};
use crate::app::World;
use crate::style::{Align, Appearance, Area, bytes, distinct, joined};
use crate::widgets::{Drawn, Panel};

/// The height with every row visible, including the borders.
pub fn height(world: &World) -> u16 {
    let (members, unmatched_endpoints) =
        (&world.cluster.members, &world.cluster.unmatched_endpoints);
    let n_lines = usize::from(!members.is_empty()) + members.len() + unmatched_endpoints.len();
    u16::try_from(n_lines.max(1) + 2).unwrap_or(u16::MAX)
}

/// Draws the table in a panel. Its bottom border has the selected member's details.
pub fn draw(screen: &Members, world: &World, buffer: &mut Buffer, rect: Rect) {
    let (look, theme) = (&world.look, &world.look.theme);
    let n_hidden = draw_rows(Some(screen), world, buffer, Panel::rows(rect));
    let mut notes = Vec::new();
    if n_hidden > 0 {
        notes.push(Span::styled(format!("{n_hidden} not shown"), theme.strong));
    }
    if !screen.list.filter.is_empty() {
        notes.push(Span::styled(format!("filter: {}", screen.list.filter.text()), theme.key));
    }
    if let Some(column) = screen.list.order.column.and_then(|at| Column::VARIANTS.get(at)) {
        notes.push(Span::styled(format!("sorted by {column}"), theme.key));
    }
    let window = percentile_window(world.cluster.members.iter());
    notes.extend(window.map(|window| Span::styled(format!("fsync: p99 {window}"), theme.quiet)));
    let width = Panel::text_width(rect.width);
    let mut panel = Panel::new("MEMBERS", look);
    panel.note = joined(notes, width.saturating_sub(10), look);
    // A filter can hide the member that is selected on the other screens.
    let rows = rows(world);
    let selected = screen.list.row(&rows).and_then(id_of).and_then(|id| world.cluster.member(id));
    panel.footer = selected.map(|member| details(member, world, width)).unwrap_or_default();
    panel.draw(look, buffer, rect);
}

/// The member's values that a narrow table has no column for.
fn details(member: &MemberSnapshot, world: &World, width: usize) -> Line<'static> {
    let (look, theme) = (&world.look, &world.look.theme);
    let size = |value| value_text(value, look, |n: &u64| bytes(*n));
    let address = match problem(member) {
        Some(problem) => Span::styled(problem, mark(member, world).1),
        None => Span::styled(member.endpoint.clone().unwrap_or_default(), theme.quiet),
    };
    let space = format!("{} in use of {}", size(&member.db_in_use), size(&member.db_size));
    let items = [
        Span::styled(member.label(), theme.strong),
        address,
        Span::styled(space, theme.quiet),
        Span::styled(format!("quota {}", size(&member.db_quota)), theme.quiet),
        Span::styled(format!("id {}", member.id), theme.quiet),
    ];
    joined(items, width, look)
}

/// Draws the headings and rows, and returns the number of rows that do not fit. Without a `screen` there is no
/// selection.
pub fn draw_rows(
    screen: Option<&Members>,
    world: &World,
    buffer: &mut Buffer,
    rect: Rect,
) -> usize {
    let look = &world.look;
    let unselected = Members::default();
    let has_focus = screen.is_some_and(|screen| !screen.is_in_findings);
    let list = &screen.unwrap_or(&unselected).list;
    let mut area = Area::new(buffer, rect, &look.symbols);
    let (members, unmatched_endpoints) =
        (&world.cluster.members, &world.cluster.unmatched_endpoints);
    // Keep one more column free, for the border.
    let columns = place(members, area.width().saturating_sub(1), &look.symbols);
    let mut drawn = click_targets(&columns, rect.width, area.position());
    if !members.is_empty() {
        for Placed { column, x, width } in &columns {
            area.cell(*x, *width, column.align(), &column.to_string(), look.theme.quiet);
        }
        area.skip();
    } else if unmatched_endpoints.is_empty() {
        area.cell(LEFT, 40, Align::Left, "waiting for the first response", look.theme.quiet);
    }
    let name_width =
        columns.iter().find(|placed| placed.column == Column::Name).map_or(0, |p| p.width);
    let names: Vec<_> = members.iter().map(|m| (m.label(), m.id.to_string())).collect();
    let names = distinct(&names, name_width, &look.symbols);
    let rows = rows(world);
    let shown = list.shown(&rows);
    let n_hidden = (shown.len() + unmatched_endpoints.len()).saturating_sub(area.lines_left());
    let selected = list.at(&shown);
    for at in list.scroll.window_at(selected, shown.len(), area.lines_left()) {
        let id = &shown[at].id;
        let mut named = members.iter().zip(&names);
        let Some((member, name)) = named.find(|(member, _)| member.id.to_string() == *id) else {
            continue;
        };
        if list.marks.contains(id) {
            area.cell(2, 1, Align::Left, look.symbols.marked, look.theme.key);
        }
        drawn.rows.push((area.position().1, id.clone()));
        draw_row(member, name, has_focus && at == selected, &columns, world, &mut area);
    }
    list.drawn.replace(drawn);
    if shown.is_empty() && !members.is_empty() {
        area.cell(LEFT, 40, Align::Left, "no member matches the filter", look.theme.quiet);
        area.skip();
    }
    for endpoint in unmatched_endpoints {
        draw_unmatched(endpoint, look, &mut area);
    }
    n_hidden
}

/// The positions of the headings, for mouse clicks.
fn click_targets(columns: &[Placed], width: u16, (left, top): (u16, u16)) -> Drawn {
    let heading = |placed: &Placed| {
        let x = left + placed.x as u16;
        let at = Column::VARIANTS.iter().position(|column| *column == placed.column);
        (x..x + placed.width as u16, at.unwrap_or(0))
    };
    Drawn {
        headings: (top, columns.iter().map(heading).collect()),
        columns: left..left + width,
        ..Drawn::default()
    }
}

/// Draws an endpoint that matches no member. The row may be cut off, but the finding about it has the full text.
fn draw_unmatched(unmatched: &UnmatchedEndpoint, look: &Appearance, area: &mut Area<'_>) {
    let state = match &unmatched.state {
        UnmatchedState::Silent { reason } => reason.clone(),
        UnmatchedState::Refused { reason, refusal } => {
            format!("no access: {}: {reason}", refusal.label())
        }
        UnmatchedState::OtherCluster { cluster_id } => format!("belongs to cluster {cluster_id}"),
        UnmatchedState::NotListed { member_id, .. } => {
            format!("member {member_id} is not in the member list")
        }
    };
    let width = area.width().saturating_sub(LEFT + 2);
    area.cell(3, 1, Align::Left, look.symbols.critical, look.theme.critical);
    let text = format!("{}  {state}", unmatched.endpoint);
    area.cell(LEFT, width, Align::Left, &text, look.theme.text);
    area.skip();
}

fn draw_row(
    member: &MemberSnapshot,
    name: &str,
    is_selected: bool,
    columns: &[Placed],
    world: &World,
    area: &mut Area<'_>,
) {
    let look = &world.look;
    if is_selected {
        area.cell(1, 1, Align::Left, look.symbols.selected, look.theme.title);
    }
    let (symbol, style) = mark(member, world);
    area.cell(3, 1, Align::Left, symbol, style);
    for &Placed { column, x, width } in columns {
        if column == Column::Database {
            gauge::draw(member, x, width, world, area);
            continue;
        }
        let (text, style) = text(column, member, world);
        let text = match column {
            Column::Name => name.to_owned(),
            Column::State => state_label(member, width),
            _ => text,
        };
        area.cell(x, width, column.align(), &text, style);
        // The symbol is drawn separately, so that exports do not include it. It may use the gap before the column.
        if let Some(severity) =
            column.measure().and_then(|measure| severity(measure, member, world))
        {
            let x = x + width - text.width().min(width) - 1;
            area.cell(x, 1, Align::Left, look.severity_sign(severity).0, style);
        }
    }
    if is_selected {
        area.highlight(&look.theme);
    }
    area.skip();
}
