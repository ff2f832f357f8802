//! The tab bar and the breadcrumb.

use quorate_observe::samples;
use quorate_tui::app::{Location, Message};

use super::legibility::highlighted;
use super::session::Session;

fn after(keys: &str, width: u16) -> Session {
    Session::new(samples::one_down(), width, 24).press(keys)
}

#[test]
fn tabs_do_not_pile_up_in_the_breadcrumb() {
    assert_eq!(after("2345678b09", 160).app.path(), ["prod-eu", "events"]);
    assert_eq!(after("\n4\n5", 160).app.path(), ["prod-eu", "watch"]);
    assert_eq!(after("234\x1b", 160).app.screen().location(), Location::Members);
    // Within a tab, Esc still goes back one step.
    assert_eq!(after("45\n\x1b", 160).app.path(), ["prod-eu", "watch"]);
}

#[test]
fn every_screen_is_named_from_100_columns_on() {
    let names = "1 members 2 findings 3 charts 4 keys 5 watch 6 leases 7 auth 8 alarms 9 events 0 load b backups";
    for width in [100, 160] {
        after("6", width).shows(names);
    }
}

#[test]
fn a_narrow_terminal_drops_whole_tabs_but_not_the_current_one() {
    for (keys, width, bar) in [
        ("", 80, " 1 members  2 findings  3 charts  4 keys  5 watch  0 load  b backups  ? more"),
        ("6", 80, " 1 members  2 findings  3 charts  4 keys  6 leases  0 load  b backups  ? more"),
        ("6", 60, " 1 members  2 findings  4 keys  6 leases  b backups  ? more"),
    ] {
        assert_eq!(after(keys, width).rows()[22], bar);
    }
}

#[test]
fn the_current_tab_is_highlighted() {
    for (keys, tab) in [
        ("", "1 members"),
        ("\n", "1 members"),
        ("8", "8 alarms"),
        (":key /a\n", "4 keys"),
        ("5\n", "5 watch"),
        ("t10 minutes ago\n", "b backups"),
    ] {
        assert_eq!(highlighted(&after(keys, 120), 22).trim(), tab, "{keys:?}");
    }
}

#[test]
fn a_click_switches_tabs_unless_a_dialog_is_open() {
    let x = after("", 80).rows()[22].find("backups").expect("a tab") as u16;
    let clicked = |keys| after(keys, 80).on_reply(Message::Click(x, 22)).app.screen().location();
    assert_eq!((clicked(""), clicked("?")), (Location::Backups, Location::Members));
}
