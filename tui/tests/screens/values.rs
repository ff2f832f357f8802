//! The colours of values, and that no key press or frame formats a large one.

use quorate_observe::samples;
use quorate_tui::app::{Effect, Message};
use quorate_tui::query::Reply;
use ratatui::style::Color;

use super::golden_file::GoldenFile;
use super::session::Session;

const OBJECT: &str = r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"shop","generation":7},
    "immutable":true,"data":{"城市":"北京","app.conf":"port: 80\ndebug: no\n"}}"#;

fn opened(values: &[&[u8]], size: (u16, u16)) -> Session {
    let mut session = Session::new(samples::healthy(), size.0, size.1);
    session.values = values.iter().map(|value| value.to_vec()).collect();
    session.press(":key /a\n")
}

/// The colour of the first place at which the screen shows this text.
fn colour_of(session: &Session, text: &str) -> Option<Color> {
    let mut rows = session.rows().into_iter().enumerate();
    let (x, y) = rows.find_map(|(y, row)| Some((row[..row.find(text)?].chars().count(), y)))?;
    Some(session.buffer()[(x as u16, y as u16)].fg)
}

#[test]
fn yaml_and_json_are_coloured() {
    let yaml = "# a comment\nimmutable: true\nmetadata:\n  name: shop\n";
    for (name, value, keys) in [("object", OBJECT, ""), ("json", OBJECT, "vv"), ("yaml", yaml, "")]
    {
        let mut golden = GoldenFile::default();
        for size in [(80, 24), (160, 45)] {
            let session = opened(&[value.as_bytes()], size).press(keys);
            let theme = &session.app.world.look.theme;
            let colours = ["immutable", "shop", "true"].map(|text| colour_of(&session, text));
            assert_eq!(colours, [theme.field.fg, theme.string.fg, theme.literal.fg], "{name}");
            golden.add(&session.app);
        }
        golden.compare(&format!("value_{name}"));
    }
}

/// Runs the background jobs that were requested, and returns their number.
fn run_jobs(mut session: Session) -> (Session, usize) {
    let mut n_jobs = 0;
    while let Some(effect) = session.effects.pop() {
        if let Effect::Render { query_id, job } = effect {
            let reply = Ok(Reply::Rendered(job.run().into()));
            session = session.on_reply(Message::Answer { query_id, reply });
            n_jobs += 1;
        }
    }
    (session, n_jobs)
}

#[test]
fn stepping_back_in_a_diff_loads_the_previous_version() {
    opened(&[b"c", b"b", b"a"], (80, 24)).press("\t[").shows("DIFF 1 → 2");
}

#[test]
fn a_key_opened_at_a_compacted_revision_stops_loading() {
    // The revisions that the watch screen lists are compacted.
    Session::healthy().press("5j\n").shows("older versions are compacted");
}

#[test]
fn a_large_value_is_formatted_once_and_in_the_background() {
    let numbers: Vec<String> = (0..20_000).map(|number| number.to_string()).collect();
    let values = [
        (vec![0xff; 3 << 19], "whole value)"),
        (("x".repeat(200_000) + "end").into_bytes(), "xend"),
        (format!("[{}]", numbers.join(",")).into_bytes(), "19999 ]"),
        (format!("list:\n- {}", numbers.join("\n- ")).into_bytes(), "- 19999"),
    ];
    for (value, end) in values {
        // Keys are answered while the job has not even started.
        let session = opened(&[&value], (80, 24)).press("jjv?\x1b").shows("formatting the value");
        let (session, n_jobs) = run_jobs(session);
        assert_eq!(n_jobs, 1);
        let session = session.see_and_press("jjkGg?\x1b:theme light\nG");
        let session = session.on_snapshot(samples::healthy());
        assert_eq!(run_jobs(session.shows(end)).1, 0);
    }
}

#[test]
fn outdated_renderings_are_neither_shown_nor_queued() {
    let [new, old] = ["new\n", "old\n"].map(|line| line.repeat(5_000).into_bytes());
    let (session, _) = run_jobs(opened(&[&new, &old], (80, 24)));
    let session = session.press("[").lacks("new");
    let (session, n_jobs) = run_jobs(session.press("][][][]\t"));
    assert_eq!(n_jobs, 2, "the one that was running, and the last one");
    let session = session.shows("- old");
    // While the window is resized, the previous rows stay.
    let resize = |session: Session, width| session.on_reply(Message::Resized(width, 24));
    let session = (81..90).fold(session, resize).shows("- old");
    assert_eq!(run_jobs(session).1, 2);
}

#[test]
fn a_large_secret_does_not_leak_while_it_is_formatted() {
    let secret = format!(
        r#"{{"apiVersion":"v1","kind":"Secret","data":{{"a":"{}"}}}}"#,
        "hunter".repeat(5_000)
    );
    let (session, _) = run_jobs(opened(&[secret.as_bytes()], (80, 24)).press("Ce"));
    let session = session.press("Ce");
    assert!(session.copied.is_empty() && session.written.is_empty());
    session.shows("value hidden").press("x").shows("hunter");
}

#[test]
fn a_difference_in_the_truncated_part_is_not_called_invisible() {
    let [new, old] = ["a", "b"].map(|end| ("x".repeat(300_000) + end).into_bytes());
    let (session, _) = run_jobs(opened(&[&new, &old], (80, 24)).press("\t"));
    session.shows("The stored bytes differ, but this view does not show how.");
}

#[test]
fn a_plan_shows_the_start_of_a_large_value_and_copies_all_of_it() {
    let old = "x".repeat(100_000);
    let session = opened(&[b"new", old.as_bytes()], (80, 24)).press(":write\n:put-back /a 1\n");
    let session = session.on_snapshot(samples::healthy()).see_and_press("Gc");
    let session = session.shows("Plan: write /a, 100000 bytes").lacks("(changed)");
    assert!(session.copied[0].contains(&old));
    let session = session.press("G").shows("KiB more; copy the commands");
    session.on_snapshot(samples::nospace()).shows("BLOCKED: alarm NOSPACE");
}
