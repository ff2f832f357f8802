//! Editing a value in the editor, and a line in a text field.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use quorate_cluster::plan::Action;
use quorate_observe::samples;
use quorate_tui::app::{Effect, Message};
use quorate_tui::value::{as_edited, as_stored, syntax_warning};

use super::session::Session;

fn holding(value: &str, width: u16, height: u16) -> Session {
    let mut session = Session::new(samples::healthy(), width, height).press(":write\n");
    session.values = vec![value.into()];
    session
}

/// Enters `:edit`, and plays the editor.
fn edit(session: Session, key: &str, editor: impl Fn(&str) -> String) -> Session {
    let mut session = session.press(&format!(":edit {key}\n"));
    if session.text().contains("continue with the draft") {
        session = session.press("\n");
    }
    let Some(Effect::Edit(mut draft)) = session.effects.last().cloned() else {
        panic!("no editor: {}", session.text());
    };
    draft.text = editor(&String::from_utf8_lossy(&draft.text)).into();
    session.on_reply(Message::Edited(Ok(draft)))
}

/// Confirms the plan, and returns the value and the revision that it requires.
fn written(session: Session) -> (String, i64) {
    let session = session.see_and_press("y");
    let Some(Effect::Begin { plan, .. }) = session.effects.last() else { panic!("not started") };
    let Action::Put { value, read_at, .. } = &plan.steps[0].action else { panic!("no put") };
    (String::from_utf8_lossy(value).into_owned(), *read_at)
}

pub fn broken_json(width: u16, height: u16) -> Session {
    let session = holding(r#"{"pool":50,"db":"pg.internal:5432","tags":["a","b"]}"#, width, height);
    edit(session, "/app/settings", |text| text.replace("50,", "80"))
}

#[test]
fn json_is_edited_formatted_and_stored_in_its_style() {
    let stored = r#"{"z":18446744073709551617,"a":1.10,"a":1E+2,"s":"\u00e9\/, \"x\": \\","n":5}"#;
    let session = edit(holding(stored, 120, 40), "/a", |text| {
        assert!(text.starts_with("{\n  \"z\": 18446744073709551617,\n"), "{text}");
        text.replace("\"n\": 5", "\"n\": 6") + "\n"
    });
    let session = session.shows(r#"- "n": 5 + "n": 6 }"#).lacks("SYNTAX");
    assert_eq!(written(session), (stored.replace(":5}", ":6}"), 1));
    edit(holding(stored, 120, 40), "/a", |text| text.replace("  ", "\t")).shows("no changes");
}

#[test]
fn new_json_is_spaced_like_the_old() {
    for (stored, expected) in [
        (r#"{"a":1}"#, r#"{"a":1,"b":[2,3]}"#),
        ("{\"a\": 1}\n", "{\"a\": 1, \"b\": [2, 3]}\n"),
        (" { \"a\" : 1 }\r\n", " { \"a\" : 1, \"b\" : [2, 3] }\r\n"),
        (r#"{"x":[7,  8], "y":  "北","a":1}"#, r#"{"x":[7,  8], "y":  "北","a":1,  "b":[2,  3]}"#),
    ] {
        let text = String::from_utf8_lossy(&as_edited(stored.as_bytes())).into_owned();
        let store = |text: &str| as_stored(stored.as_bytes(), text.as_bytes());
        assert_eq!(store(&text), Some(stored.into()));
        let edited = store(&text.replace(": 1", ": 1,\n  \"b\": [2,3]")).unwrap_or_default();
        assert_eq!(String::from_utf8_lossy(&edited), expected);
    }
    let laid_out = "{\n\t\"a\": [1, 2]\n}\n";
    let session = edit(holding(laid_out, 120, 40), "/a", |text| text.replace('2', "3"));
    assert_eq!(written(session).0, laid_out.replace('2', "3"));
}

#[test]
fn broken_syntax_is_reported_with_its_line() {
    let session = broken_json(80, 24).shows("no longer valid JSON: line 3: expected `,` or `}`");
    let session = session.shows(r#"- "pool": 50, + "pool": 80 "db""#).lacks("+ \"db\"");
    // The draft reopens as it was left, and is stored on one line once it is valid.
    let session = edit(session.press("\x1b"), "/app/settings", |text| text.replace("80", "80,"));
    assert!(written(session.lacks("SYNTAX")).0.starts_with(r#"{"pool":80,"db""#));
    holding("[1]", 80, 24).press(":put /a [1,\n").shows("no longer valid JSON: line 1");
    let warning = |old: &str, new: &[u8]| syntax_warning(old.as_bytes(), new, true);
    for (old, new, expected) in [
        ("a: 1\nb: 2\n", &b"a: 1\nb: c: 2\n"[..], Some("no longer valid YAML: line 2")),
        ("a: 1\n---\nb: 2\n", b"a: 1\n---\nb: c: 2\n", Some("no longer valid YAML: line 3")),
        ("[1]", b"[\n\"\xff\"]", Some("no longer valid JSON: line 2")),
        ("[1]", b"[\n1\n", Some("no longer valid JSON: line 2")),
        ("a: &x 1\nb: *x\n", b"a: 1\nb: *x\n", Some("no longer valid YAML: line 2")),
        ("a: &x [1]\nb: *x\n", b"a: &x [1]\na: *x\n", Some("no longer valid YAML: line 1")),
        ("a: 1", b"a: &x {b: 1}\nc: {<<: *x, d: [*x, '*']}\n'*': 1\nx: 2 * 3", None),
        ("a: 1", b"a: 2", None),
        ("plain text", b"a: b: c", None),
        ("100", b"{", None),
        ("{broken", b"{{", None),
    ] {
        assert_eq!(warning(old, new).as_deref(), expected, "{old:?}");
    }
}

#[test]
fn a_syntax_warning_does_not_quote_a_secret() {
    let twice = |key| edit(holding("hunter2: 1\n", 120, 40), key, |text| text.repeat(2));
    twice("/a").shows("duplicate entry with key \"hunter2\"");
    twice("/registry/secrets/a").shows("no longer valid YAML").lacks("hunter2");
}

#[test]
fn edit_creates_a_key() {
    let session = || Session::new(samples::healthy(), 120, 40).press(":write\n");
    edit(session(), "/nowhere", str::to_owned).shows("key not created");
    let session = edit(session(), "/nowhere", |_| "new\n".into());
    let session = session.shows("Plan: create /nowhere").shows("CHANGES + new IMPACT");
    assert_eq!(session.app.world.replaced.as_ref().map(|it| it.was.is_none()), Some(true));
    assert_eq!(written(session), ("new".into(), 0));
}

#[test]
fn a_draft_is_announced_and_can_be_discarded() {
    let cancelled = || edit(holding("old", 120, 40), "/a", |_| "new".into()).press("\x1b");
    edit(cancelled(), "/a", str::to_owned).shows("This is your earlier draft, unchanged");
    let session = cancelled().press(":edit /a\n").shows("Unsaved draft of /a").press("j\n");
    assert!(matches!(session.effects.last(), Some(Effect::Edit(draft)) if draft.text == b"old"));
    assert!(session.app.world.drafts.is_empty());
}

#[test]
fn put_shows_its_value_and_refuses_to_lose_quotes() {
    let put =
        |line: &str| Session::new(samples::healthy(), 120, 40).press(&format!(":put {line}\n"));
    put(r#"/nowhere {"a":"b"}"#).shows("put it in single quotes").lacks("Plan:");
    put(r#"/nowhere '{"a":"b"}'"#).shows(r#"CHANGES + {"a":"b"}"#).lacks("SYNTAX");
    holding(&"old\n".repeat(99), 80, 24).press(":put /a new\n").shows("CHANGES + new");
    put("/nowhere {a:b}").lacks("SYNTAX");
    put("/registry/secrets/a hunter2").shows("the value is hidden").lacks("hunter2");
}

#[test]
fn edit_without_a_key_starts_with_the_selected_prefix() {
    holding("", 120, 40).press(":keys /registry/\n:edit\n").shows("edit /registry/configmaps/");
}

#[test]
fn edit_without_a_key_takes_the_selected_key() {
    for (keys, key) in [("4G", "compact_rev_key"), (":key /a\n", "/a")] {
        let session = holding("old", 120, 40).press(keys);
        edit(session, "", |_| "new".to_owned()).shows(&format!("Plan: write {key}"));
    }
}

#[test]
fn a_new_key_can_be_created_while_another_is_selected() {
    let session = holding("old", 120, 40).press("4G:edit --new\n");
    assert!(!session.effects.iter().any(|effect| matches!(effect, Effect::Edit(_))));
}

fn key(session: Session, code: KeyCode) -> Session {
    session.on_reply(Message::Key(code.into()))
}

fn cursor(session: &Session) -> Option<(u16, u16)> {
    session.buffer();
    session.app.world.cursor.get().map(Into::into)
}

#[test]
fn a_line_is_edited_at_its_cursor() {
    for (field, start) in [(":", 2), ("/", 3)] {
        let session = Session::healthy().press(field).press("a北京");
        assert_eq!(cursor(&session), Some((start + 5, 22)));
        let session = key(session, KeyCode::Left).on_reply(Message::Paste("-\n".into()));
        let session = key(session.shows("a北-京"), KeyCode::Home).press("X");
        assert_eq!(cursor(&session), Some((start + 1, 22)));
        let session = key(key(session, KeyCode::Delete), KeyCode::End).press(" b/c-d");
        let ctrl_w = Message::Key(KeyEvent::new(KeyCode::Char('w'), KeyModifiers::CONTROL));
        let session = session.on_reply(ctrl_w).shows("X北-京 b/▏").press(&"y".repeat(200));
        let session = key(session.lacks("X北"), KeyCode::Home).shows("X北-京");
        assert_eq!(cursor(&session), Some((start, 22)));
        assert_eq!(cursor(&session.press("\x1b")), None);
    }
}

#[test]
fn a_confirmation_has_the_cursor() {
    let mut session = Session::healthy();
    session.app.world.settings.is_protected = true;
    let session = session.press(":write\nprod");
    let position = cursor(&session).expect("a cursor");
    assert_eq!(session.buffer()[position].symbol(), "▏");
}
