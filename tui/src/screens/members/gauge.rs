//! A member's database size against its quota, as a percentage and a bar: in use, allocated but free, unallocated.

use quorate_cluster::findings::{Severity, limits};
use quorate_observe::MemberSnapshot;

use super::cells::{quota_share, value_text};
use crate::app::World;
use crate::style::{Align, Area, bytes, percent};

/// The width of the text after the bar, as in `▲100%`.
const TEXT_WIDTH: usize = 5;

/// Draws the gauge into `width` columns of the current line, from column `x`.
pub fn draw(member: &MemberSnapshot, x: usize, width: usize, world: &World, area: &mut Area<'_>) {
    let (look, symbols, theme) = (&world.look, &world.look.symbols, &world.look.theme);
    let is_fresh = member.db_size.known().is_some();
    let plain = if is_fresh { theme.text } else { theme.quiet };
    let (Some(share), Some(&quota)) = (quota_share(member), member.db_quota.last()) else {
        // Without a quota there is no percentage, so show the size.
        let size = value_text(&member.db_size, look, |n| bytes(*n));
        return area.cell(x, width, Align::Left, &size, plain);
    };
    let rated = |severity| {
        let (sign, style) = look.severity_sign(severity);
        (sign, style, style)
    };
    let (sign, bar_style, text_style) = match share {
        _ if !is_fresh => (symbols.stale, plain, plain),
        share if share >= limits::QUOTA_CRITICAL => rated(Severity::Critical),
        share if share >= limits::QUOTA_WARNING => rated(Severity::Warning),
        _ => ("", theme.good, plain),
    };
    let bar_width = width.saturating_sub(TEXT_WIDTH);
    let columns = |share: f64| ((share * bar_width as f64).round() as usize).min(bar_width);
    let allocated = columns(share);
    let in_use = member.db_in_use.last().map(|in_use| columns(*in_use as f64 / quota as f64));
    let in_use = in_use.unwrap_or(allocated).min(allocated);
    let bar = symbols.bar_used.repeat(in_use) + &symbols.bar_free.repeat(allocated - in_use);
    area.cell(x, allocated, Align::Left, &bar, bar_style);
    let rest = bar_width - allocated;
    area.cell(x + allocated, rest, Align::Left, &symbols.bar_rest.repeat(rest), theme.quiet);
    let text = format!("{sign}{}", percent(share));
    area.cell(x + bar_width, TEXT_WIDTH, Align::Right, &text, text_style);
}
