//! The footer: hints for the keys that currently work, or the latest message.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use crate::app::App;
use crate::keymap::Action;
use crate::style::{Align, Area};

/// Hints that do not fit are dropped whole, with the first ones taking priority.
pub fn draw(app: &App, buffer: &mut Buffer, rect: Rect) {
    let (world, theme) = (&app.world, &app.world.look.theme);
    let mut area = Area::new(buffer, rect, &world.look.symbols);
    if let Some(notice) = &app.notice {
        let width = area.width();
        area.cell(0, width, Align::Left, &" ".repeat(width), theme.text);
        area.cell(1, width.saturating_sub(2), Align::Left, notice, theme.strong);
        return;
    }
    let hints = match app.overlays.last() {
        Some(overlay) => overlay.hints(world),
        None => {
            let last = [(Action::Palette, "command"), (Action::Help, "help")];
            let own = app.screen().hints(world);
            let all = own.into_iter().filter(|(_, word)| !word.is_empty()).chain(last);
            all.map(|(action, word)| (world.keymap.label(action, false), word)).collect()
        }
    };
    let mut spans = vec![Span::raw(" ")];
    let mut used = 1;
    let last = hints.len().saturating_sub(2);
    let kept: usize = hints[last..].iter().map(|(key, word)| key.width() + word.width() + 4).sum();
    for (at, (key, word)) in hints.into_iter().enumerate() {
        let width = key.width() + 1 + word.width() + 3;
        // Always keep the palette and help hints, which lead to everything else.
        let room = area.width() + 3 - if at < last { kept } else { 0 };
        if used + width > room {
            continue;
        }
        used += width;
        spans.push(Span::styled(key, theme.key));
        spans.push(Span::styled(format!(" {word}   "), theme.quiet));
    }
    area.line(&Line::from(spans));
}
