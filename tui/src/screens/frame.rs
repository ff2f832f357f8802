//! Draws one frame: header, screen, tab bar, overlays and footer, or a notice that the terminal is too small.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::app::{App, World, verdict, votes};
use crate::past::Origin;
use crate::style::{Align, Area, wrap};

use super::{footer, header, members, note_bar, past_banner, replay_bar, tab_bar};

/// The minimum supported terminal size.
pub const MIN_WIDTH: u16 = 60;
pub const MIN_HEIGHT: u16 = 14;

pub fn is_too_small((width, height): (u16, u16)) -> bool {
    width < MIN_WIDTH || height < MIN_HEIGHT
}

/// The area of the current screen on the terminal.
pub(super) fn screen_area(world: &World) -> Rect {
    content_area(world, Rect::new(0, 0, world.size.0, world.size.1))
}

/// What remains of `whole` after the header, the footer with the tab bar above it, and the replay and note bars.
fn content_area(world: &World, whole: Rect) -> Rect {
    let bars = world.playing.map_or(0, |_| replay_bar::LINES)
        + world.note.as_ref().map_or(0, |_| note_bar::LINES);
    Rect { y: whole.y + 2, height: whole.height.saturating_sub(4 + bars), ..whole }
}

pub fn draw(app: &App, buffer: &mut Buffer) {
    let whole = buffer.area;
    app.world.cursor.set(None);
    if is_too_small((whole.width, whole.height)) {
        too_small(&app.world, buffer);
        return;
    }
    header::draw(app, buffer, Rect { height: 2, ..whole });
    let screen = content_area(&app.world, whole);
    if let Some(playing) = app.world.playing {
        let y = whole.bottom() - 2 - replay_bar::LINES;
        let bar = Rect { y, height: replay_bar::LINES, ..whole };
        replay_bar::draw(playing, &app.world, buffer, bar);
    }
    if let Some(note) = &app.world.note {
        let bar = Rect { y: screen.bottom(), height: note_bar::LINES, ..whole };
        note_bar::draw(note, &app.world, buffer, bar);
    }
    let screen = match app.screen().location().origin() {
        Origin::Live => screen,
        Origin::Past => past_banner::draw_warnings(&app.world, buffer, screen),
    };
    app.screen().draw(&app.world, buffer, screen);
    tab_bar::draw(app, buffer);
    for overlay in &app.overlays {
        // Only the top overlay has the keyboard.
        app.world.cursor.set(None);
        overlay.draw(&app.world, buffer);
    }
    footer::draw(app, buffer, Rect { y: whole.y + 2, height: whole.height - 2, ..whole });
}

/// Draws the overview for `--once`, without hints or a selection.
pub fn draw_once(app: &App, buffer: &mut Buffer) {
    let whole = buffer.area;
    header::draw_plain(app, buffer, Rect { height: 2, ..whole });
    let screen = Rect { y: whole.y + 2, height: whole.height.saturating_sub(2), ..whole };
    members::draw_plain(&app.world, buffer, screen);
}

fn too_small(world: &World, buffer: &mut Buffer) {
    let rect = buffer.area;
    let mut area = Area::new(buffer, rect, &world.look.symbols);
    let width = area.width();
    let (width_now, height_now) = (rect.width, rect.height);
    let needed = format!(
        "terminal too small: {MIN_WIDTH}x{MIN_HEIGHT} needed, this is {width_now}x{height_now}"
    );
    let verdict = verdict(world);
    let votes = votes(&world.cluster).unwrap_or_default();
    let state = match world.has_cluster() {
        true => format!("{} {} {votes}", verdict.sign, verdict.label),
        false => world.name(),
    };
    for (text, style) in [(state, verdict.style), (needed, world.look.theme.text)] {
        for line in wrap(&text, width, &world.look.symbols) {
            area.cell(0, width, Align::Left, &line, style);
            area.skip();
        }
    }
}
