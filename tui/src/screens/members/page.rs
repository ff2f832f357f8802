//! The layout of the overview. Each section takes the rows it needs and leaves the rest to the next.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::screen::Members;
use super::{findings, headline, strip, table, trend};
use crate::app::World;

/// Draws the interactive overview.
pub fn draw(screen: &Members, world: &World, buffer: &mut Buffer, rect: Rect) {
    let below = headline::draw(world, buffer, rect);
    let below = table::draw(screen, world, buffer, below, true);
    let below = strip::draw(world, buffer, below);
    // Findings take priority, and the trend only gets the rows that they leave.
    let wanted = findings::lines_needed(world, usize::from(below.width));
    let has_trend = rect.height >= trend::SCREEN_HEIGHT_MIN
        && usize::from(below.height) >= wanted.min(12) + usize::from(trend::LINES);
    let trend_lines = if has_trend && world.cluster.round > 0 { trend::LINES } else { 0 };
    let upper = Rect { height: below.height.saturating_sub(trend_lines), ..below };
    let selected = screen.is_in_findings.then_some(screen.finding.at);
    findings::draw(world, buffer, upper, selected);
    if trend_lines > 0 {
        // Leave a blank row above the trend.
        let lower = Rect { y: upper.bottom() + 1, height: trend_lines - 1, ..below };
        trend::draw(world, buffer, lower);
    }
}

/// Draws the overview for `--once`, without a selection.
pub fn draw_plain(world: &World, buffer: &mut Buffer, rect: Rect) {
    let below = headline::draw(world, buffer, rect);
    let below = table::draw(&Members::default(), world, buffer, below, false);
    findings::draw(world, buffer, below, None);
}

/// The part of `rect` below the first `used` rows.
pub(super) fn below(rect: Rect, used: usize) -> Rect {
    let used = u16::try_from(used).unwrap_or(u16::MAX).min(rect.height);
    Rect { y: rect.y + used, height: rect.height - used, ..rect }
}
