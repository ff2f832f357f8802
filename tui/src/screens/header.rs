//! The header of every screen: the breadcrumb on the left, and the cluster status and mode on the right. On narrow
//! terminals the middle of the breadcrumb is dropped, then the voter count. The status and mode always stay. The
//! horizontal line below the status shows how many checks could not run, or that the screen shows the past.

use std::collections::BTreeSet;
use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use super::past_banner;
use crate::app::{App, Mode, World, verdict, votes};
use crate::keymap::Action;
use crate::past::Origin;
use crate::style::{Align, Area, clip, several};

/// The minimum width reserved for the last breadcrumb segment.
const LAST_SEGMENT_MIN: usize = 16;

/// Draws the header and the horizontal line below it.
pub fn draw(app: &App, buffer: &mut Buffer, rect: Rect) {
    if app.world.has_cluster() {
        return draw_parts(app, buffer, rect, true);
    }
    let mut area = Area::new(buffer, rect, &app.world.look.symbols);
    let room = area.width().saturating_sub(2);
    area.cell(1, room, Align::Left, &shortened(&app.path(), room, app), app.world.look.theme.title);
    area.skip();
    past_banner::draw(&app.screen().location(), &app.world, &mut area);
}

/// Draws the header without the interactive parts.
pub fn draw_plain(app: &App, buffer: &mut Buffer, rect: Rect) {
    draw_parts(app, buffer, rect, false);
}

fn draw_parts(app: &App, buffer: &mut Buffer, rect: Rect, is_interactive: bool) {
    let (world, theme, symbols) = (&app.world, &app.world.look.theme, &app.world.look.symbols);
    let mut area = Area::new(buffer, rect, symbols);
    let verdict = verdict(world);
    let mut right =
        vec![Span::styled(format!("{} {}", verdict.sign, verdict.label), verdict.style)];
    let mut interval_note = Vec::new();
    let votes = votes(&world.cluster);
    if let Some(votes) = &votes {
        right.push(Span::styled(format!(" {} {votes}", symbols.dot), verdict.style));
    }
    if is_interactive {
        if let Some(job) = world.jobs.running() {
            right.push(Span::styled(format!("   {}", job.badge()), theme.strong));
        }
        right.push(Span::raw("  "));
        right.push(match world.mode {
            _ if world.playing.is_some() => {
                let day = world.now.to_zoned(world.settings.zone.clone()).date();
                Span::styled(format!(" REPLAY of {day} "), theme.badge)
            }
            Mode::ReadOnly => Span::styled(" read-only", theme.quiet),
            Mode::Write => Span::styled(" WRITE ", theme.badge),
        });
        if let Some((since, _)) = &world.frozen {
            right.push(Span::styled(
                format!("   PAUSED {}", world.short_age(*since)),
                theme.warning,
            ));
        } else if world.playing.is_none() {
            interval_note
                .push(Span::styled(format!("   every {}", interval(world.interval)), theme.quiet));
        }
    }
    let width_of =
        |spans: &[Span<'_>]| spans.iter().map(|span| span.content.width()).sum::<usize>();
    let path = app.path();
    let path_width_min = path.last().map_or(0, |last| last.width().min(LAST_SEGMENT_MIN));
    if votes.is_some() && area.width() < width_of(&right) + 4 + path_width_min {
        right.remove(1); // The voter count.
    }
    let room = area.width().saturating_sub(width_of(&right) + 4);
    let whole_path = path.join(&format!(" {} ", symbols.path));
    if whole_path.width() + width_of(&interval_note) <= room {
        right.extend(interval_note);
    }
    let room = area.width().saturating_sub(width_of(&right) + 4);
    area.cell(1, room, Align::Left, &shortened(&path, room, app), theme.title);
    let x = area.width().saturating_sub(width_of(&right) + 1);
    area.spans(x, &Line::from(right));
    area.skip();
    area.spans(0, &Line::styled(symbols.rule.repeat(area.width()), theme.quiet));
    let location = app.screen().location();
    if location.origin() == Origin::Live {
        draw_not_checked(world, is_interactive, x, &mut area);
    }
    past_banner::draw(&location, world, &mut area);
}

/// Shows how many checks could not run in full, below the status at column `x`. It counts only those that could change
/// the status and that no warning explains.
fn draw_not_checked(world: &World, is_interactive: bool, x: usize, area: &mut Area<'_>) {
    let rules: BTreeSet<_> =
        world.report.unexplained_gaps().into_iter().flat_map(|(rules, _)| rules).collect();
    let n_checks = rules.len();
    if n_checks == 0 || world.cluster.round == 0 {
        return;
    }
    let (sign, checks) = (world.look.symbols.unsure, several(n_checks as u64, "check"));
    let text = match is_interactive {
        true => {
            let key = world.keymap.label(Action::NotChecked);
            format!(" {sign} {checks} incomplete: press {key} ")
        }
        false => format!(" {sign} {checks} incomplete "),
    };
    let x = x.saturating_sub(1).min(area.width().saturating_sub(text.width() + 1));
    area.cell(x, text.width(), Align::Left, &text, world.look.theme.info);
}

/// The breadcrumb, with its middle elided if it does not fit.
fn shortened(path: &[String], room: usize, app: &App) -> String {
    let symbols = &app.world.look.symbols;
    let between = format!(" {} ", symbols.path);
    let whole = path.join(&between);
    let (Some(first), Some(last)) = (path.first(), path.last()) else { return whole };
    if whole.width() <= room || path.len() < 2 {
        return clip(&whole, room, symbols.cut);
    }
    let ends = if path.len() > 2 { [first, symbols.cut, last].join(&between) } else { whole };
    if ends.width() <= room {
        return ends;
    }
    // The last segment matters most, since it names the current screen.
    clip(last, room, symbols.cut)
}

fn interval(interval: Duration) -> String {
    if interval.subsec_millis() == 0 {
        format!("{} s", interval.as_secs())
    } else {
        format!("{} ms", interval.as_millis())
    }
}
