//! Chinese names and keys: on the screens, in `--once`, without UTF-8, in input fields and in exports.

use quorate_observe::{ClusterSnapshot, samples};
use quorate_tui::once;
use quorate_tui::style::ThemeName;
use unicode_width::UnicodeWidthStr;

use super::appearance;
use super::golden_file::compare;
use super::scenes::BY_KEYS;
use super::session::Session;

const CITIES: &str = ":keys /城市/\n";

fn cluster() -> ClusterSnapshot {
    let mut cluster = samples::one_down();
    for (member, name) in cluster.members.iter_mut().zip(["北京-节点一", "n2", "上海-节点三"])
    {
        member.name = name.into();
    }
    cluster
}

fn after(keys: &str, is_utf8: bool) -> Session {
    let mut session = Session::new(cluster(), 80, 24);
    session.app.world.look = appearance(ThemeName::Dark, is_utf8);
    session.press(keys)
}

#[test]
fn layouts() {
    for (name, keys) in
        [("members", ""), ("charts", ":charts fsync\n"), ("menu", "Ga"), ("keys", CITIES)]
    {
        compare(&format!("wide_{name}"), &[(80, 24), (160, 45)], |width, height| {
            Session::of(cluster(), width, height).press(keys).app
        });
    }
}

#[test]
fn once_keeps_names_whole_and_columns_aligned() {
    for (is_utf8, name) in [(true, "北京-节点一 "), (false, r"\u5317\u4eac-\u8282\u70b9\u4e00 ")]
    {
        let text = once::text(&after("", is_utf8).app, 160);
        let column = |start: &str, cell: &str| {
            let mut rows = text.lines().filter(|row| row.contains(start));
            rows.find_map(|row| Some(row[..row.find(cell)?].width()))
        };
        let state = column("MEMBER", "STATE");
        assert!(state.is_some() && (is_utf8 || text.is_ascii()), "{text}");
        assert_eq!([column(name, "leader"), column("n2", "follower")], [state; 2], "{text}");
    }
}

#[test]
fn without_utf8_different_keys_look_different() {
    let text = after(CITIES, false).text();
    assert!(text.contains(r"\u4e0a\u6d77 3") && text.contains(r"\u5317\u4eac 3"), "{text}");
    for (name, keys) in BY_KEYS.into_iter().chain([("wide", ":key /北京\na"), ("typed", ":北京")])
    {
        assert!(after(keys, false).text().is_ascii(), "{name}");
    }
    let mut session = after("", false);
    session.values = vec![("北京".repeat(20) + "末").into()];
    let session = session.press(":key /a\n");
    assert!(session.text().contains(r"\u672b"), "wrapped after escaping: {}", session.text());
    assert!(session.press("C").copied[0].ends_with("北京末"));
}

#[test]
fn no_character_hides_the_border_of_a_dialog() {
    for start in ["", "x"] {
        let mut session = Session::new(cluster(), 96, 24);
        session.values = vec![format!("{start}{}", "北".repeat(2_000)).into()];
        let rows = session.press(":key /a\na").rows();
        let entries =
            rows.iter().filter(|row| row.contains("watch for") || row.contains("delete the"));
        assert_eq!(
            entries.map(|row| row.matches('│').count()).collect::<Vec<_>>(),
            [4, 4],
            "{rows:#?}"
        );
    }
}

#[test]
fn a_long_input_scrolls_to_keep_its_caret_visible() {
    for field in [":", "/", ":x", "/x"] {
        let rows = after(&format!("{field}{}末", "北京".repeat(30)), true).rows();
        assert!(rows[22].contains("…") && rows[22].ends_with("京末▏"), "{rows:#?}");
    }
}
