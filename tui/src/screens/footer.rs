//! The footer: hints for the keys that currently work, or the latest message.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Clear, Widget};
use unicode_width::UnicodeWidthStr;

use crate::app::{App, World};
use crate::commands::recover;
use crate::keymap::Action;
use crate::style::{Area, wrap};
use crate::widgets::split_top;

/// Draws the footer at the bottom of `rect`. It takes one row, unless a message needs more.
pub fn draw(app: &App, buffer: &mut Buffer, rect: Rect) {
    match &app.notice {
        Some(notice) => draw_message(notice, &app.world, buffer, rect),
        None => draw_hints(app, buffer, split_top(rect, rect.height - 1).1),
    }
}

/// A message that needs several rows covers the bottom of the screen, below a horizontal line.
fn draw_message(text: &str, world: &World, buffer: &mut Buffer, rect: Rect) {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let width = usize::from(rect.width);
    let parts = wrap(text, width - 2, &world.look.symbols).into_iter();
    let mut lines: Vec<_> =
        parts.map(|part| Line::styled(format!(" {part}"), theme.strong)).collect();
    if lines.len() > 1 {
        lines.insert(0, Line::styled(symbols.rule.repeat(width), theme.quiet));
    }
    let height = u16::try_from(lines.len()).unwrap_or(u16::MAX);
    let (_, rect) = split_top(rect, rect.height.saturating_sub(height));
    Clear.render(rect, buffer);
    let mut area = Area::new(buffer, rect, symbols);
    lines.iter().for_each(|line| area.line(line));
}

/// Draws the hints in order. A hint that does not fit is omitted rather than truncated.
fn draw_hints(app: &App, buffer: &mut Buffer, rect: Rect) {
    let (world, theme) = (&app.world, &app.world.look.theme);
    let mut area = Area::new(buffer, rect, &world.look.symbols);
    let hints = match app.overlays.last() {
        Some(overlay) => overlay.hints(world),
        None => {
            let last = [(Action::Palette, "command"), (Action::Help, "help")];
            let own = app.screen().hints(world);
            let recover = recover::is_offered(world).then_some((Action::Recover, "recover"));
            let all =
                recover.into_iter().chain(own).filter(|(_, word)| !word.is_empty()).chain(last);
            all.map(|(action, word)| (world.keymap.label(action), word)).collect()
        }
    };
    // A hint is its key, a space, its word and a gap of 3 columns. The last gap may overflow the row.
    let mut spans = vec![Span::raw(" ")];
    let mut used = 1;
    // Room is reserved for the last two hints. On a screen, they are the palette and help, which lead to all the rest.
    let first_pinned = hints.len().saturating_sub(2);
    let pinned_width: usize =
        hints[first_pinned..].iter().map(|(key, word)| key.width() + word.width() + 4).sum();
    for (at, (key, word)) in hints.into_iter().enumerate() {
        let width = key.width() + 1 + word.width() + 3;
        let room = area.width() + 3 - if at < first_pinned { pinned_width } else { 0 };
        if used + width > room {
            continue;
        }
        used += width;
        spans.push(Span::styled(key, theme.title));
        spans.push(Span::styled(format!(" {word}   "), theme.quiet));
    }
    area.line(&Line::from(spans));
}
