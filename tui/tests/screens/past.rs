//! Backups, earlier states and files: their screens, and the rules that keep the past apart from the live cluster.

use std::sync::Arc;
use std::time::Duration;

use quorate_cluster::plan::Progress;
use quorate_keyspace::Unit;
use quorate_keyspace::restore::{Action, SkipReason};
use quorate_observe::{ClusterId, samples};
use quorate_tui::app::{App, Effect, Location, Message, Settings, World};
use quorate_tui::past::{
    Activity, Agent, Backups, Comparison, DifferenceKind, Impact, KeyDifference, KeyRestore,
    KeySample, KeySelection, PastQuery, PastReply, PastState, Restore, Source,
};
use quorate_tui::query::{Query, Reply};
use quorate_tui::style::ThemeName;
use serde_json::json;

use super::golden_file::{GoldenFile, draw, faults_of, rows};
use super::session::{self, SECRET_KEY, Session};

const OWN: &str = "ef37ad9dc622a7c4";
const OPEN: &str = "t10 minutes ago\n";

fn minutes_ago(minutes: u64) -> jiff::Timestamp {
    samples::moment() - Duration::from_mins(minutes)
}

fn backups() -> Backups {
    let backup = |id: &str, timeline: &str, minutes, revision| {
        let snapshot =
            json!({"revision": revision, "total_keys": 167_313, "size_bytes": 412 << 20});
        json!({"id": id, "cluster_id": timeline, "started_at": minutes_ago(minutes), "snapshot": snapshot})
    };
    let window = |from, to, since, until| json!({"from": from, "to": to, "since": minutes_ago(since), "until": minutes_ago(until)});
    let (current, drilled) = (format!("{OWN}.2"), "20260314T020007Z-1150000-9d41c0de");
    let listing = json!({
        "timelines": [
            {"id": format!("{OWN}.1"), "is_current": false, "origin_text": "first backup", "n_backups": 1,
             "last_drill": null, "windows": [window(700_000, 912_004, 4400, 3000)]},
            {"id": current, "is_current": true, "n_backups": 2, "last_drill": {"id": drilled, "at": minutes_ago(65)},
             "origin_text": format!("forked from {OWN}.1 at or after revision 900000"),
             "windows": [window(1_150_000, 1_204_300, 72, 0)]},
        ],
        "backups": [
            backup("20260311T015207Z-700000-0123abcd", OWN, 4400, 700_000),
            backup("20260314T010007Z-1100000-77aa01fe", &current, 132, 1_100_000),
            backup(drilled, &current, 72, 1_150_000),
            backup("20260314T030007Z-1200000-5be2a913", &current, 12, 1_200_000),
        ],
        "invalid": ["20260314T010007Z-1100000-77aa01fe"],
        "pinned": [], "damaged": [], "key_losses": [], "stores": [],
    });
    serde_json::from_value(listing).expect("the agent's format")
}

fn differences() -> Vec<KeyDifference> {
    let group = |prefix: &'static str, count, kind| {
        (0..count).map(move |at| KeyDifference { key: format!("{prefix}{at:04}").into(), kind })
    };
    group("/app/config-", 1, DifferenceKind::Changed)
        .chain(group("/app/sessions/", 37, DifferenceKind::Added))
        .chain(group("/app/users/", 1204, DifferenceKind::Deleted))
        .chain(group("/locks/", 2, DifferenceKind::Changed))
        .collect()
}

fn impact() -> Impact {
    let differences = differences();
    let deleted =
        differences.iter().filter(|difference| difference.kind == DifferenceKind::Deleted);
    Impact {
        cluster: u64::from_str_radix(OWN, 16).ok().map(ClusterId),
        n_writes: 1204,
        n_bytes: 620 << 10,
        writes: KeySample::by_kind(deleted.map(|difference| (Action::Create, &difference.key[..]))),
        skipped: KeySample::by_kind([(SkipReason::HadLease, &b"/app/users/lock"[..])].into_iter()),
        undo_file: "/root/restore-keys-20260314T031207.000Z.undo".into(),
        ..Impact::default()
    }
}

fn state(query_id: u64, agent: Agent, timeline: &str) -> PastState {
    let (backup, timeline) = ("20260314T030007Z-1200000-5be2a913".to_owned(), timeline.to_owned());
    let source = Source::Store {
        agent: Box::new(agent),
        backup,
        timeline,
        as_of: minutes_ago(10),
        may_be_outdated: false,
    };
    PastState { query_id, source, revision: 1_204_000, warnings: Vec::new() }
}

pub fn answer(query_id: u64, query: PastQuery) -> Reply {
    Reply::Past(match query {
        PastQuery::ListBackups(_) => PastReply::Backups(Arc::new(backups())),
        PastQuery::Fetch { agent, .. } => {
            PastReply::Opened(state(query_id, agent, &format!("{OWN}.2")).into())
        }
        PastQuery::OpenFile(path) => {
            let (source, warnings) = (Source::File(path), Vec::new());
            PastReply::Opened(PastState { query_id, source, revision: 1_204_000, warnings }.into())
        }
        // The earlier state has the older of the two canned values.
        PastQuery::Read { query: Query::Value { key, revision: 0 }, .. } => {
            return session::answer(&Query::Value { key, revision: 1_204_000 }).remove(0);
        }
        PastQuery::Read { query, .. } => return session::answer(&query).remove(0),
        PastQuery::Compare { .. } => {
            let comparison = Comparison {
                live_revision: 1_204_331,
                differences: differences(),
                n_unchanged: 166_106,
            };
            PastReply::Compared(Arc::new(comparison))
        }
        PastQuery::Export(_) => PastReply::Exported("saved".into()),
        PastQuery::Plan { .. } => PastReply::Planned(Box::new(impact())),
    })
}

impl Session {
    /// The latest query about the past, and its ID.
    pub fn last_past_query(&self) -> Option<(u64, &PastQuery)> {
        self.effects.iter().rev().find_map(|effect| match effect {
            Effect::AskPast { query_id, query, .. } => Some((*query_id, query)),
            _ => None,
        })
    }

    /// The restore that the latest query about the past plans.
    #[track_caller]
    pub fn planned(&self) -> &Restore {
        match self.last_past_query() {
            Some((_, PastQuery::Plan { restore, .. })) => restore,
            other => panic!("nothing was planned: {other:?}"),
        }
    }
}

fn live((width, height): (u16, u16)) -> Session {
    Session::new(samples::healthy(), width, height)
}

fn file((width, height): (u16, u16)) -> Session {
    let settings = Settings { file: Some("/backups/etcd.db".into()), ..Settings::new(Vec::new()) };
    let world = World::new(settings, super::appearance(ThemeName::Dark, true), samples::moment());
    let session = Session::from(App::new(world)).on_reply(Message::Resized(width, height));
    session.on_reply(Message::OpenFile("/backups/etcd.db".into()))
}

pub fn replying(mut session: Session, reply: PastReply, keys: &str) -> Session {
    session.past_reply = Some(reply);
    session.press(keys)
}

fn busy() -> PastReply {
    PastReply::Busy(Activity::counting("reading keys", Unit::Bytes, 160 << 20, 412 << 20))
}

fn scenes(size: (u16, u16)) -> Vec<(&'static str, Session)> {
    let opened = || live(size).press(OPEN);
    let plan = || opened().press(":write\nw\na\n");
    let mut old = state(99, Agent::of_profile(&[]), "73841b4a9097c907.1");
    old.warnings.push(
        "the state is from 2026-03-14T03:02:07Z; later changes were not recorded in time".into(),
    );
    let reason = "wrote 1,203 of 1,204 keys\nskipped 1 key that another client has changed meanwhile: /app/users/0007";
    let conflict = Progress::Stopped { step: 0, reason: reason.into() };
    let mut failing = live(size);
    failing.error = Some(
        "timeline ef37ad9dc622a7c4.2 has no usable backup as old as 2026-03-01T00:00:00Z".into(),
    );
    vec![
        ("backups", live(size).press("b")),
        (
            "backups_no_store",
            replying(live(size), PastReply::NoStore("no backup store is configured".into()), "b"),
        ),
        ("time_picker", live(size).press("b\nhhhhhhhhhh[")),
        ("past_opening", replying(live(size), busy(), OPEN)),
        ("past_not_opened", failing.press("t2026-03-01T00:00:00Z\n")),
        ("past_keys", opened().press("j\nj j ")),
        ("past_warnings", replying(live(size), PastReply::Opened(old.into()), OPEN)),
        ("past_key", opened().press(":key /app/config\n")),
        ("past_back_to_live", opened().press("4")),
        ("changes", opened().press("w\n ")),
        ("changes_busy", replying(opened(), busy(), "w")),
        ("changed_key", opened().press("w\nj\n")),
        ("restore_menu", opened().press("w\na")),
        ("restore_plan", plan()),
        ("restore_conflict", plan().see_and_press("y").act(&[conflict])),
        ("file_keys", file(size).press("j\n")),
        ("file_space", file(size).press("\t\n")),
        ("file_help", file(size).press("?")),
    ]
}

#[test]
#[ignore = "long"]
fn layouts() {
    let [small, large] = [(80, 24), (160, 45)].map(scenes);
    for ((name, small), (_, large)) in small.into_iter().zip(large) {
        let mut golden = GoldenFile::default();
        for mut session in [small, large] {
            golden.add(&session.app);
            assert_eq!(faults_of(name, &mut session.app), [""; 0]);
            for (width, height) in [(1, 1), (60, 14), (61, 15), (97, 25)] {
                draw(&session.app, width, height);
            }
        }
        golden.compare(name);
    }
}

fn banner(session: &Session) -> String {
    rows(&draw(&session.app, 60, 14)).nth(1).expect("a second line")
}

/// The line below the header is visible under every dialog and at the smallest size.
#[test]
fn every_screen_says_whether_it_is_live() {
    for keys in ["", "\t\n", "a", "?", ":key /a\n", ":keys /registry/\n", "w", "w\nj\n", "wa\n"] {
        let banner = banner(&live((60, 14)).press(OPEN).press(keys));
        assert!(banner.starts_with(" PAST") && banner.contains("03:02:07"), "{keys:?}: {banner}");
    }
    for keys in ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "4:key /a\n", "w4\x1b"] {
        let banner = banner(&live((60, 14)).press(OPEN).press(keys));
        assert!(banner.starts_with(" LIVE"), "{keys:?}: {banner}");
    }
}

#[test]
fn times_reach_the_agent() {
    for (keys, expected) in [
        (OPEN, format!("--time=10 minutes ago --cluster-id={OWN}")),
        ("t03:02:00\n", format!("--time=2026-03-14T03:02:00Z --cluster-id={OWN}")),
        ("t2026-03-01T03:02:00\n", format!("--time=2026-03-01T03:02:00 --cluster-id={OWN}")),
        (":open --revision 1,200 --cluster-id ab.1\n", "--revision=1200 --cluster-id=ab.1".into()),
        ("b\nh[\n", format!("--time=2026-03-14T03:11:06Z --cluster-id={OWN}.2")),
        ("b\ngh\n", format!("--time=2026-03-14T02:00:07Z --cluster-id={OWN}.2")),
        ("b\tj\tj\n", "20260311T015207Z-700000-0123abcd".into()),
    ] {
        let session = Session::healthy().press(keys);
        let fetched = session.effects.iter().find_map(|effect| match effect {
            Effect::AskPast { query: PastQuery::Fetch { state, .. }, .. } => {
                Some(state.arguments().join(" "))
            }
            _ => None,
        });
        assert_eq!(fetched, Some(expected), "{keys:?}");
    }
}

fn planned(keys: &str) -> KeyRestore {
    let session = Session::healthy().press(OPEN).press(keys);
    let Restore::Keys(restore) = session.planned() else { panic!("{keys:?}") };
    *restore.clone()
}

#[test]
fn marks_select_what_is_restored() {
    let selection = |prefixes: &[&str], keys: &[&str]| KeySelection {
        prefixes: prefixes.iter().map(|text| text.as_bytes().to_vec()).collect(),
        keys: keys.iter().map(|text| text.as_bytes().to_vec()).collect(),
    };
    // The marked prefix is inside a branch that has been collapsed since.
    let tree = planned("j\nj hhj a\n");
    assert_eq!(tree.selection, selection(&["/registry/configmaps/"], &["/größe"]));
    assert!(!tree.overwrite && !tree.delete_extra);
    // The marks are on two pages.
    let changes = planned("w\n  hj aj\n");
    assert_eq!(changes.selection, selection(&["/app/users/", "/locks/"], &["/app/config-0000"]));
    assert!(changes.overwrite && !changes.delete_extra);
    assert_eq!(planned(":restore-keys /a --exact\n").selection, selection(&[], &["/a"]));
}

#[test]
fn a_restore_has_the_usual_guards() {
    let restores = |session: Session| {
        session.effects.iter().any(|effect| matches!(effect, Effect::Restore { .. }))
    };
    let plan = |keys: &str| Session::healthy().press(OPEN).press(keys);
    assert!(restores(plan(":write\n:restore-keys /app/\n").see_and_press("y")));
    assert!(!restores(plan(":restore-keys /app/\n").see_and_press("y")), "read-only");
    assert!(!restores(plan(":write\n:restore-keys /app/\ny")), "the plan was not drawn");
    for dangerous in
        ["/app/ --overwrite", "/app/ --delete-extra", "/registry/pods/", "--all-keys", "--undo f"]
    {
        let plan = || plan(&format!(":write\n:restore-keys {dangerous}\n"));
        assert!(!restores(plan().see_and_press("y")), "{dangerous}");
        assert!(restores(plan().see_and_press("prod-eu\n")), "{dangerous}");
    }
    assert!(plan(":write\n:restore-keys ''\n").text().contains("the prefix is empty"));
    let foreign = |flag: &str| {
        let state = state(99, Agent::of_profile(&[]), "73841b4a9097c907.1");
        let session = replying(Session::healthy(), PastReply::Opened(state.into()), OPEN);
        session.press(&format!(":write\n:restore-keys /app/ {flag}\n")).see_and_press("y")
    };
    assert!(!restores(foreign("")) && restores(foreign("--allow-other-cluster")));
    let full = Session::new(samples::nospace(), 80, 24).press(OPEN);
    full.press(":write\n:restore-keys /app/\n").shows("BLOCKED: alarm NOSPACE");
}

#[test]
fn a_time_that_was_not_recorded_only_creates_keys() {
    let plan = |action: Action| {
        let mut state = state(99, Agent::of_profile(&[]), &format!("{OWN}.2"));
        if let Source::Store { may_be_outdated, .. } = &mut state.source {
            *may_be_outdated = true;
        }
        let session = replying(live((120, 40)), PastReply::Opened(state.into()), OPEN);
        let writes = KeySample::by_kind([(action, &b"/app/a"[..])].into_iter());
        let planned = PastReply::Planned(Box::new(Impact { writes, ..impact() }));
        replying(session, planned, ":write\n:restore-keys /app/ --delete-extra\n").text()
    };
    assert!(!plan(Action::Create).contains("BLOCKED"));
    assert!(plan(Action::Delete).contains("BLOCKED: this could revert earlier changes too"));
}

/// Cancelling a query, a plan or a state makes the worker release it.
#[test]
fn abandoned_work_is_released() {
    let opened = || Session::healthy().press(OPEN);
    for session in [
        replying(Session::healthy(), busy(), OPEN),
        replying(Session::healthy(), busy(), "b"),
        replying(opened(), busy(), "w"),
        opened().press(":restore-keys /app/\n"),
    ] {
        let forget = Effect::Forget(session.last_past_query().expect("a query").0);
        assert!(!session.effects.contains(&forget));
        assert!(session.press("\x1b").effects.contains(&forget));
    }
    let first = Effect::Forget(opened().app.world.past_state_id());
    let second = opened().press("j\nw").press(OPEN);
    assert!(second.effects.contains(&first) && !second.text().contains("configmaps"));
    assert_eq!(opened().press(":close\n").app.screen().location(), Location::Members);
}

#[test]
fn neither_the_past_nor_a_file_can_be_changed() {
    let lines = [
        ":write",
        ":put /a b",
        ":del /a",
        ":edit /a",
        ":put-back /a 5",
        ":restore-keys /a",
        ":defrag",
        ":login a",
    ];
    for line in lines {
        let session = file((80, 24)).press(line).press("\n").shows("read-only file");
        assert!(session.app.overlays.is_empty(), "{line}");
    }
    for line in &lines[1..5] {
        let session = Session::healthy().press(OPEN).press(":write\n").press(line).press("\n");
        assert!(session.text().contains("the past cannot be changed"), "{line}");
    }
    let session = file((80, 24)).press("0123456789btwpa");
    assert!(!session.effects.iter().any(|effect| matches!(effect, Effect::Ask { .. })));
    assert!(!session.text().contains("restore") && !session.text().contains("delete"));
}

#[test]
fn secrets_stay_hidden_in_a_comparison() {
    let session = live((120, 40)).press(OPEN).press(&format!(":key {SECRET_KEY}\nwvC"));
    assert!(session.text().contains("value hidden") && session.copied.is_empty());
    let session = session.press("x");
    assert!(session.text().contains("hunter6") && session.text().contains("hunter7"));
    assert!(!session.press("\x1bw").text().contains("hunter"));
}
