//! The replay bar: a timeline with events, the current position and the playback keys.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use crate::app::{Playing, World};
use crate::keymap::Action;
use crate::style::{Align, Area};

pub const LINES: u16 = 2;

pub fn draw(playing: Playing, world: &World, buffer: &mut Buffer, rect: Rect) {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let mut area = Area::new(buffer, rect, symbols);
    let (first, last) = playing.span;
    let width = area.width().saturating_sub(22);
    let total_ms = (last.as_millisecond() - first.as_millisecond()).max(1);
    let column = |at: jiff::Timestamp| {
        let offset_ms = (at.as_millisecond() - first.as_millisecond()).clamp(0, total_ms);
        (offset_ms as usize * width.saturating_sub(1)) / total_ms as usize
    };
    area.cell(1, 8, Align::Left, &world.clock(first), theme.quiet);
    area.cell(11 + width, 8, Align::Left, &world.clock(last), theme.quiet);
    area.cell(10, width, Align::Left, &symbols.rule.repeat(width), theme.quiet);
    // Draw the most severe events last, so that they win a shared column.
    let mut markers: Vec<_> = world.timeline.markers().filter(|(at, _)| *at >= first).collect();
    markers.sort_by_key(|(_, weight)| *weight);
    for (at, weight) in markers {
        let (sign, style) = world.look.event_sign(weight);
        area.cell(10 + column(at), 1, Align::Left, sign, style);
    }
    area.cell(10 + column(world.now), 1, Align::Left, symbols.cursor, theme.key);
    area.skip();
    let key = |action| world.keymap.label(action);
    let (state, toggle) =
        if playing.is_running { ("playing", "pause") } else { ("paused", "play") };
    let hints = [
        (key(Action::Freeze), toggle),
        (key(Action::Earlier), "earlier"),
        (key(Action::Later), "later"),
        (key(Action::NextPoint), "next event"),
        (key(Action::Faster), "faster"),
    ];
    let mut spans = vec![
        Span::styled(format!(" {}", world.clock(world.now)), theme.strong),
        Span::styled(format!("   {state} {}x   ", playing.speed), theme.text),
    ];
    for (key, word) in hints {
        let used: usize = spans.iter().map(Span::width).sum();
        if used + key.len() + word.len() + 1 > area.width() {
            break;
        }
        spans.push(Span::styled(key, theme.title));
        spans.push(Span::styled(format!(" {word}   "), theme.quiet));
    }
    area.line(&Line::from(spans));
}
