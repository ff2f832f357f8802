//! Generates `docs/images/dashboard.svg`, the README's picture, by replaying a recording through the dashboard.
//!
//! `readme_recording.gz` was made with `quorate-tui --record` on three etcd 3.7.4 members (loopback, tmpfs) under a light
//! write load. One follower was stopped about 20 seconds before the end.

use std::path::Path;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate_tui::app::{App, Message, Settings, World, update};
use quorate_tui::replay::Player;
use quorate_tui::screens;
use quorate_tui::style::{Appearance, Colours, Symbols, ThemeName};
use ratatui::buffer::{Buffer, Cell};
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier};

const COLUMNS: u16 = 120;
/// The smallest height at which the overview shows its charts.
const LINES: u16 = 34;

// Sizes in pixels.
const CELL_WIDTH: usize = 9;
const CELL_HEIGHT: usize = 20;
const MARGIN: usize = 16;

const BACKGROUND: &str = "#14171c";
const FOREGROUND: &str = "#dde1e6";
const FONTS: &str = "ui-monospace,Menlo,Consolas,'DejaVu Sans Mono','Liberation Mono',monospace";

#[test]
fn the_readme_shows_the_real_dashboard() {
    let path = testbed::repository().join("docs/images/dashboard.svg");
    let picture = svg(&last_screen(Path::new("tests/screens/readme_recording.gz")));
    if std::env::var_os("QUORATE_UPDATE_SCREENS").is_some() {
        std::fs::write(&path, &picture).expect("docs/images is writable");
    }
    assert!(
        std::fs::read_to_string(&path).is_ok_and(|committed| committed == picture),
        "docs/images/dashboard.svg is out of date. Run with QUORATE_UPDATE_SCREENS=1."
    );
}

/// Draws the overview at the end of the recording.
fn last_screen(recording: &Path) -> Buffer {
    let settings =
        Settings { name: Some("demo".into()), zone: TimeZone::UTC, ..Settings::new(Vec::new()) };
    let look = Appearance::new(ThemeName::Dark, Colours::Many, true);
    let mut world = World::new(settings, look, Timestamp::UNIX_EPOCH);
    let mut player = Player::open(recording, &mut world).expect("the recording is readable");
    let snapshot = player.snapshot().expect("the recording has a snapshot");
    world.now = snapshot.at;
    let mut app = App::new(world);
    update(&mut app, Message::Resized(COLUMNS, LINES));
    update(&mut app, Message::Snapshot(snapshot));
    // Hide the replay controls, to show the screen as it looks on a live cluster.
    app.world.playing = None;
    let mut buffer = Buffer::empty(Rect::new(0, 0, COLUMNS, LINES));
    screens::draw(&app, &mut buffer);
    buffer
}

fn svg(buffer: &Buffer) -> String {
    let width = usize::from(COLUMNS) * CELL_WIDTH + 2 * MARGIN;
    let height = usize::from(LINES) * CELL_HEIGHT + 2 * MARGIN;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         viewBox=\"0 0 {width} {height}\" font-family=\"{FONTS}\" font-size=\"15\" role=\"img\">\n\
         <title>The Quorate dashboard on a three-member etcd cluster with one member down</title>\n\
         <rect width=\"{width}\" height=\"{height}\" rx=\"8\" fill=\"{BACKGROUND}\"/>\n"
    );
    for (line, cells) in buffer.content().chunks(COLUMNS.into()).enumerate() {
        let (mut x, y) = (MARGIN, MARGIN + line * CELL_HEIGHT);
        for run in cells.chunk_by(is_same_run) {
            svg += &element(run, x, y);
            x += run.len() * CELL_WIDTH;
        }
        svg.push('\n');
    }
    svg + "</svg>\n"
}

/// A run is an ASCII word or a rule in one style, or a single symbol. Each run is positioned separately, so that the
/// columns line up in any font.
fn is_same_run(left: &Cell, right: &Cell) -> bool {
    let both = |test: fn(&str) -> bool| test(left.symbol()) && test(right.symbol());
    left.style() == right.style()
        && (both(|symbol| symbol.is_ascii() && symbol != " ")
            || both(|symbol| symbol == Symbols::UTF8.rule))
}

/// The SVG element for a run whose top left corner is at `x`, `y`.
fn element(run: &[Cell], x: usize, y: usize) -> String {
    let (cell, width) = (&run[0], run.len() * CELL_WIDTH);
    let has = |modifier| cell.modifier.contains(modifier);
    assert!(cell.bg == Color::Reset && !has(Modifier::REVERSED), "backgrounds are not supported");
    let fill = colour(cell.fg);
    let opacity = if has(Modifier::DIM) { 60 } else { 100 };
    let paint = |percent: usize| match opacity * percent / 100 {
        100 => format!("fill=\"{fill}\""),
        opacity => format!("fill=\"{fill}\" opacity=\"0.{opacity:02}\""),
    };
    if let Some((top, height, percent)) = block(cell.symbol()) {
        let (y, paint) = (y + top, paint(percent));
        return format!(
            "<rect x=\"{x}\" y=\"{y}\" width=\"{width}\" height=\"{height}\" {paint} \
             shape-rendering=\"crispEdges\"/>"
        );
    }
    if cell.symbol() == " " {
        return String::new();
    }
    let text: String = run.iter().map(Cell::symbol).collect();
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let place = match run.len() {
        1 => format!("x=\"{}.5\" text-anchor=\"middle\"", x + CELL_WIDTH / 2),
        _ => format!("x=\"{x}\" textLength=\"{width}\""),
    };
    let weight = if has(Modifier::BOLD) { " font-weight=\"bold\"" } else { "" };
    format!("<text {place} y=\"{}\" {}{weight}>{text}</text>", y + 15, paint(100))
}

/// Rules, bars and charts are drawn as rectangles, because fonts leave gaps between their characters. Returns the top
/// and height in pixels, and the opacity in percent.
fn block(symbol: &str) -> Option<(usize, usize, usize)> {
    let symbols = &Symbols::UTF8;
    if let Some(level) = symbols.levels.iter().position(|level| *level == symbol) {
        let height = 2 * (level + 1);
        return Some((18 - height, height, 100));
    }
    let shapes = [
        (symbols.rule, (10, 1, 100)),
        (symbols.bar_free, (2, 16, 50)),
        (symbols.bar_rest, (2, 16, 25)),
    ];
    shapes.into_iter().find(|(known, _)| *known == symbol).map(|(_, shape)| shape)
}

/// The dark theme uses only the default colour and xterm's 6x6x6 colour cube.
fn colour(colour: Color) -> String {
    match colour {
        Color::Reset => FOREGROUND.to_owned(),
        Color::Indexed(index @ 16..=231) => {
            let level =
                |step: u8| [0, 95, 135, 175, 215, 255][usize::from((index - 16) / step % 6)];
            format!("#{:02x}{:02x}{:02x}", level(36), level(6), level(1))
        }
        other => panic!("{other:?} is not supported"),
    }
}
