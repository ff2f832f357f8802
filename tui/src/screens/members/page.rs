//! The layout of the overview. When there are too few rows, the members and the worst finding with its fix come first,
//! then the other findings, then the charts.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::panels::PanelGrid;
use super::screen::Members;
use super::{events, findings, headline, table, trends};
use crate::app::World;
use crate::widgets::{Plot, split_left, split_top};

/// From this width on, the events are shown beside the findings.
const EVENTS_WIDTH_MIN: u16 = 110;
/// From this width on, the members are shown as panels.
const PANELS_WIDTH_MIN: u16 = 132;
/// The rows that the member panels must leave for the charts and findings.
const ROWS_BELOW_PANELS: u16 = 19;
/// The findings panel may use this many rows even if that leaves no room for a chart.
const FINDINGS_ROWS_GRANTED: u16 = 11;
/// From this height on, the worst finding's fix has priority over the member rows.
const FIX_HEIGHT_MIN: u16 = 16;

/// Draws the interactive overview.
pub fn draw(screen: &Members, world: &World, buffer: &mut Buffer, rect: Rect) {
    let (top, rest) = split_top(rect, headline::height(rect.height));
    headline::draw(world, buffer, top);
    let has_events = rect.width >= EVENTS_WIDTH_MIN;
    let findings_width = if has_events { rect.width / 5 * 3 } else { rect.width };
    let findings_heights = findings::heights(world, findings_width);
    let rest = match panel_grid(world, rect).filter(|_| screen.prefers_panels()) {
        Some(grid) => {
            let (members, rest) = split_top(rest, grid.height());
            grid.draw(screen, world, buffer, members);
            rest
        }
        None => {
            let reserved =
                if rest.height >= FIX_HEIGHT_MIN { findings_heights.worst_fix } else { 3 };
            let room = rest.height.saturating_sub(reserved).max(rest.height / 3).max(4);
            let (members, rest) = split_top(rest, table::height(world).min(room));
            table::draw(screen, world, buffer, members);
            rest
        }
    };
    let findings_min = if has_events { rest.height / 3 } else { 0 };
    let findings_rows =
        findings_heights.all.clamp(findings_min, FINDINGS_ROWS_GRANTED.max(rest.height / 2));
    let chart_rows = Some(rest.height.saturating_sub(findings_rows))
        .filter(|rows| *rows >= Plot::HEIGHT_MIN && !world.cluster.members.is_empty());
    let (charts, bottom) = split_top(rest, chart_rows.unwrap_or(0));
    if !charts.is_empty() {
        trends::draw(world, buffer, charts);
    }
    let (left, right) = split_left(bottom, findings_width);
    findings::draw(world, buffer, left, screen.is_in_findings.then_some(screen.finding.at));
    if has_events {
        events::draw(world, buffer, right);
    }
}

/// The arrangement of the member panels, if they fit on a screen of this size. Only the table has rows for endpoints
/// that match no member.
pub(super) fn panel_grid(world: &World, screen: Rect) -> Option<PanelGrid> {
    let grid = PanelGrid::new(world.cluster.members.len(), world.name_width(), screen.width)?;
    let room = screen.height.saturating_sub(headline::height(screen.height) + ROWS_BELOW_PANELS);
    let fits = screen.width >= PANELS_WIDTH_MIN && grid.height() <= room;
    (fits && world.cluster.unmatched_endpoints.is_empty()).then_some(grid)
}

/// Draws the overview for `--once`, without borders, charts or a selection.
pub fn draw_plain(world: &World, buffer: &mut Buffer, rect: Rect) {
    let (top, rest) = split_top(rect, 3);
    headline::draw_tiles(world, false, buffer, top);
    let (members, rest) = split_top(rest, table::height(world) - 1);
    table::draw_rows(None, world, buffer, members);
    findings::draw_plain(world, buffer, rest);
}
