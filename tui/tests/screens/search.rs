//! Searching keys and values, and completing keys.

use quorate_tui::app::Effect;
use quorate_tui::commands::PartialKey;
use quorate_tui::past::Origin;
use quorate_tui::query::{Entry, Matches, Query, SearchEnd};

use super::session::{SECRET_KEY, Session, folder, key};

/// A search for `slow` never ends.
pub fn matches(text: &str) -> Matches {
    let entries = vec![
        folder("/registry/configmaps/kube-system/", 3),
        key(b"/registry/services/specs/default/kubernetes", 211),
    ];
    let end = (text != "slow").then_some(SearchEnd::Complete);
    Matches {
        entries,
        n_searched: end.map_or(84_000, |_| 167_313),
        n_total: 167_313,
        end,
        n_hidden: 0,
    }
}

#[test]
fn a_folder_that_was_found_opens() {
    Session::healthy()
        .press("4/kube\n")
        .shows("▸ /registry/configmaps/kube-system/")
        .press("\n")
        .shows("▾ /registry/configmaps/kube-system/ 3 coredns")
        .press("j\n")
        .shows("Corefile");
}

#[test]
fn esc_stops_a_search_and_then_returns_to_the_tree() {
    let session = Session::healthy()
        .press("4j\n/slow\n")
        .shows("4 found so far, 50% searched")
        .lacks("events/");
    let search = session.effects.iter().rev().find_map(|effect| match effect {
        Effect::Ask { query_id, question: Query::Search { .. }, .. } => Some(*query_id),
        _ => None,
    });
    let cancel = Effect::Forget(search.unwrap());
    assert!(!session.effects.contains(&cancel));
    let session = session.press("\x1b").shows("stopped at 50%").shows("default/kubernetes");
    assert!(session.effects.contains(&cancel));
    session.press("\x1b").shows("events/");
}

#[test]
fn the_marks_of_the_tree_do_not_apply_to_matches() {
    let session = Session::healthy().press("4 /kube\na").shows("browse only this prefix");
    session.press("\x1b\x1ba").shows("1 marked");
}

#[test]
fn a_value_is_searched_as_in_less() {
    let (mut session, filler) = (Session::healthy(), "filler\n".repeat(40));
    // The third match starts in one row, and ends in the next.
    let wrapped = format!("{} the image third", "x".repeat(70));
    session.values =
        vec![["", "The Image first\n", "the image second [0]\n", &wrapped].join(&filler).into()];
    let session = session.press(":key /a\n").lacks("first");
    let session = session.press("/the image\n").shows("first").shows("match 1 of 3");
    let session =
        session.press("n").shows("second").press("n").shows("third").press("N").shows("second");
    let session = session.press("/Image\n").shows("first").shows("match 1 of 1");
    let session = session.press("/d [0\n").shows("second").press("/th.rd$\n").shows("third");
    session.press("/nothing\n").shows("no match").press("\x1b").lacks("no match").shows("VALUE");
}

#[test]
fn a_search_reveals_nothing_of_a_hidden_value() {
    Session::healthy()
        .press(&format!(":key {SECRET_KEY}\n/hunter\n"))
        .lacks("match")
        .press("x")
        .shows("match 1 of 1");
}

#[test]
fn tab_lists_the_keys_and_takes_the_selected_one() {
    Session::healthy()
        .press(":keys /registry/\t")
        .shows("events/ 74,870 keys")
        .press("\t")
        .shows(":keys /registry/configmaps/");
}

#[test]
fn a_key_is_completed_only_as_far_as_it_is_certain() {
    let completed = |line: &str, keys: &[&str], rest: Option<Entry>| {
        let entries = Vec::from_iter(keys.iter().map(|name| key(name.as_bytes(), 1)).chain(rest));
        Some(PartialKey::at_end_of(line, Origin::Live)?.complete(&entries).0)
    };
    let unread = Entry::Gap { from: Vec::new(), to: Vec::new(), n_keys: 9 };
    assert_eq!(completed("key /a", &["/abc", "/abd"], None).unwrap(), "key /ab");
    assert_eq!(completed("key /a", &["/abc", "/abd"], Some(unread)).unwrap(), "key /a");
    assert_eq!(completed("key ", &["/上", "/下"], None).unwrap(), "key /");
    assert_eq!(completed("del '/a ", &["/a --prefix"], None).unwrap(), "del '/a --prefix'");
    assert_eq!(completed("put /a /", &[], None), None, "a value is not a key");
}
