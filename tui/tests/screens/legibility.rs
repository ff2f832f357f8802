//! The selected row, the contrast of the default theme, and keys on a small terminal.

use quorate_observe::samples;
use quorate_tui::app::Message;
use quorate_tui::query::{Change, Reply, WatchUpdate};
use quorate_tui::style::ThemeName;
use ratatui::style::Modifier;

use super::appearance;
use super::picture::rgb;
use super::scenes::BY_KEYS;
use super::session::Session;

/// The reversed cells of one row.
pub fn highlighted(session: &Session, y: u16) -> String {
    let buffer = session.buffer();
    let cells = (0..buffer.area.width).map(|x| &buffer[(x, y)]);
    cells
        .filter(|cell| cell.modifier.contains(Modifier::REVERSED))
        .map(|cell| cell.symbol())
        .collect()
}

#[test]
#[ignore = "long"]
fn one_whole_row_is_highlighted() {
    let lists = [
        ("j", "n2"),
        ("\tj", ""),
        ("2", ""),
        ("2\n", ""),
        ("4G", "compact_rev_key"),
        ("5j", "/registry/events/"),
        ("6j", "694d9a1f0c22e011"),
        ("aj", "save a snapshot"),
        (":member-rem", "member-remove"),
        (":key /a\n[", "version 6"),
    ];
    for theme in [ThemeName::Neutral, ThemeName::Plain] {
        for (keys, text) in lists {
            let mut session = Session::new(samples::one_down(), 120, 24);
            session.app.world.look = appearance(theme, true);
            let session = session.press(keys);
            // The overview's status is reversed too, but is short.
            let mut rows: Vec<_> = (2..22).map(|y| highlighted(&session, y)).collect();
            rows.retain(|row| row.chars().count() >= 40);
            let is_right = matches!(&rows[..], [row] if row.contains('▸') && row.contains(text));
            assert!(is_right, "{keys:?}: {rows:#?}");
        }
    }
}

/// The relative luminance of WCAG 2.
fn luminance(rgb: [u8; 3]) -> f64 {
    let [red, green, blue] =
        rgb.map(|level| ((f64::from(level) / 255.0 + 0.055) / 1.055).powf(2.4));
    0.2126 * red + 0.7152 * green + 0.0722 * blue
}

/// In tmux and over ssh, nothing reports the background.
#[test]
fn the_default_theme_is_legible_on_white_and_on_black() {
    for (name, keys) in BY_KEYS {
        let mut session = Session::new(samples::one_down(), 160, 45);
        session.app.world.look = appearance(ThemeName::Neutral, true);
        let buffer = session.press(keys).buffer();
        for (at, cell) in buffer.content().iter().enumerate() {
            let Some(light) = rgb(cell.fg).map(|rgb| luminance(rgb) + 0.05) else { continue };
            let is_hint = buffer.pos_of(at).1 == 44;
            let contrast = f64::min(1.05 / light, light / 0.05);
            assert!(contrast >= if is_hint { 4.0 } else { 3.5 }, "{name}: {contrast} for {cell:?}");
        }
    }
}

#[test]
fn the_watch_screen_gives_its_room_to_keys() {
    let session = Session::healthy().press("5");
    let session =
        session.shows("1,204,334 change /registry/leases/kube-system/kube-scheduler 512 B");
    let query_id = session.last_query();
    let key = "/registry/pods/a-namespace-with-a-long-name/checkout-service-7c9d8f6b5-x2k4p".into();
    let change = Change { revision: 12_345_678_901, key, is_delete: false, size: 1, version: 2 };
    let reply = Ok(Reply::Watch(WatchUpdate::Changes(vec![change])));
    let session = session.on_reply(Message::Answer { query_id, reply });
    session.shows("12,345,678,901 change /registry/pods/").shows("-x2k4p");
}
