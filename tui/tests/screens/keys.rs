//! Tests the state changes and effects of key presses, without a terminal or cluster.

use std::sync::Arc;
use std::time::Duration;

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use quorate_cluster::plan::Progress;
use quorate_observe::{ClusterSnapshot, samples};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use testbed::thorough;

use quorate_tui::app::{App, Effect, Location, Message, Mode, Settings, World, update};
use quorate_tui::keymap::Action;
use quorate_tui::query::{Change, Reply, WatchUpdate};
use quorate_tui::screens;
use quorate_tui::style::{Appearance, Colours, ThemeName};

use super::golden_file::draw_alone;
use super::session::Session;

fn app_of(cluster: ClusterSnapshot) -> App {
    let look = Appearance::new(ThemeName::Dark, Colours::Many, true);
    let now = samples::moment();
    let mut app = App::new(World::new(Settings::new(vec!["127.0.0.1:2379".into()]), look, now));
    update(&mut app, Message::Resized(120, 40));
    update(&mut app, Message::Snapshot(Arc::new(cluster)));
    app
}

fn app() -> App {
    app_of(samples::one_down())
}

/// On the screen with this number.
fn on_screen(cluster: ClusterSnapshot, digit: u8) -> App {
    let mut app = app_of(cluster);
    letter(&mut app, char::from(b'0' + digit));
    app
}

/// In write mode, with the plan of a command open but not yet drawn.
fn planning(line: &str) -> App {
    let mut app = app_of(samples::healthy());
    run(&mut app, "write");
    assert!(draw(&app).contains("WRITE"));
    run(&mut app, line);
    app
}

fn press(app: &mut App, code: KeyCode) -> Vec<Effect> {
    // Draw first, because only a displayed plan can be confirmed.
    draw(app);
    update(app, Message::Key(code.into()))
}

fn draw(app: &App) -> String {
    let (width, height) = app.world.size;
    let buffer = draw_alone(width, height, |buffer| screens::draw(app, buffer));
    buffer.content().iter().map(|cell| cell.symbol()).collect()
}

fn letter(app: &mut App, letter: char) -> Vec<Effect> {
    press(app, KeyCode::Char(letter))
}

fn type_text(app: &mut App, text: &str) -> Vec<Effect> {
    text.chars().flat_map(|one| letter(app, one)).collect()
}

/// Types a line into the palette and runs it.
fn run(app: &mut App, line: &str) -> Vec<Effect> {
    type_text(app, &format!(":{line}"));
    press(app, KeyCode::Enter)
}

/// Presses the key that is bound to an action.
fn press_action(app: &mut App, action: Action) -> Vec<Effect> {
    let binding = app.world.keymap.bindings().iter().find(|binding| binding.action == action);
    let (code, is_control) = binding.expect("every action has a row").keys[0];
    let modifiers = if is_control { KeyModifiers::CONTROL } else { KeyModifiers::NONE };
    draw(app);
    update(app, Message::Key(KeyEvent::new(code, modifiers)))
}

const WORDS: [&str; 9] =
    ["members", "findings", "charts", "keys", "watch", "leases", "auth", "alarms", "events"];

/// Every screen is reachable from every other, by digit and by command.
#[test]
#[ignore = "long"]
fn every_screen_is_reached() {
    let mut app = app();
    for from in 1..=9_u8 {
        for to in 1..=9_u8 {
            letter(&mut app, char::from(b'0' + from));
            letter(&mut app, char::from(b'0' + to));
            let location = Location::of_digit(to).unwrap();
            assert!(app.screen().location().is_same_screen(&location), "{from} to {to}");
            run(&mut app, WORDS[usize::from(from) - 1]);
            run(&mut app, WORDS[usize::from(to) - 1]);
            assert!(app.screen().location().is_same_screen(&location), "{from} to {to} by word");
        }
    }
}

/// Commands open items directly: a member by name or ID prefix, a metric, or a key prefix.
#[test]
fn items_are_opened_at_once() {
    let mut app = app();
    run(&mut app, "members n2");
    assert_eq!(app.screen().location(), Location::Member(samples::IDS[1]));
    run(&mut app, "members fd42");
    assert_eq!(app.screen().location(), Location::Member(samples::IDS[2]));
    run(&mut app, "charts fsync");
    assert!(draw(&app).contains("charts fsync"));
    let effects = run(&mut app, "keys /registry/");
    assert!(matches!(&effects[..], [Effect::Ask { .. }]), "{effects:?}");
    run(&mut app, "members n9");
    assert!(app.notice.as_ref().is_some_and(|text| text.contains("the members are n1, n2, n3")));
}

/// On a slow connection, Esc and the next key arrive as one Alt combination. Both are handled, in order.
#[test]
fn escape_and_a_key_in_one() {
    let mut app = app();
    letter(&mut app, '?');
    update(&mut app, Message::Key(KeyEvent::new(KeyCode::Char('3'), KeyModifiers::ALT)));
    assert!(app.overlays.is_empty());
    assert_eq!(app.screen().location(), Location::of_digit(3).unwrap());
}

/// After any random key sequence, repeated Esc returns to the overview without starting a request.
#[test]
#[ignore = "long"]
fn escape_always_returns_to_the_overview() {
    let mut random = StdRng::seed_from_u64(7);
    for _ in 0..thorough(15, 60) {
        let mut app = app();
        let actions: Vec<Action> = app.world.keymap.bindings().iter().map(|b| b.action).collect();
        for _ in 0..random.random_range(1..30) {
            let action = actions[random.random_range(0..actions.len())];
            press_action(&mut app, action);
        }
        for _ in 0..60 {
            for effect in press(&mut app, KeyCode::Esc) {
                assert!(matches!(effect, Effect::Forget(_)), "Esc asked for {effect:?}");
            }
        }
        assert!(app.overlays.is_empty() && app.stack.len() == 1, "{app:?}");
        assert_eq!(app.screen().location(), Location::Members);
    }
}

/// Every key in the footer changes the state or produces an effect.
#[test]
fn every_hint_works() {
    let state =
        |app: &App| format!("{:?}", (&app.stack, &app.overlays, &app.world.frozen, &app.notice));
    for digit in 1..=9_u8 {
        let app = on_screen(samples::one_down(), digit);
        let hints = app.screen().hints(&app.world);
        for (action, word) in hints.into_iter().filter(|(_, word)| !word.is_empty()) {
            let mut app = on_screen(samples::one_down(), digit);
            // A list without rows has nothing to open, mark or copy.
            if app.screen().listing(&app.world).rows.len() < 2 {
                continue;
            }
            let before = state(&app);
            let effects = press_action(&mut app, action);
            let works = !effects.is_empty() || before != state(&app);
            assert!(works, "{word:?} on screen {digit} does nothing");
        }
    }
}

/// The selection follows the member, not the row, and is the same on all screens.
#[test]
fn selection_follows_the_member() {
    let mut app = app();
    letter(&mut app, 'j');
    assert_eq!(app.world.selected().unwrap().name, "n2");
    let mut without_first = samples::healthy();
    without_first.members.remove(0);
    update(&mut app, Message::Snapshot(Arc::new(without_first)));
    assert_eq!(app.world.selected().unwrap().name, "n2");
    letter(&mut app, 'G');
    assert_eq!(app.world.selected().unwrap().name, "n3");
    press(&mut app, KeyCode::Enter);
    assert_eq!(app.screen().location(), Location::Member(samples::IDS[2]));
}

/// A paused display keeps its snapshot while polling continues, and resuming shows the latest.
#[test]
fn paused_display_keeps_its_snapshot() {
    let mut app = app();
    assert_eq!(letter(&mut app, 'p'), []);
    update(&mut app, Message::Snapshot(Arc::new(samples::healthy())));
    assert_eq!(*app.world.cluster, samples::one_down());
    assert!(draw(&app).contains("PAUSED"));
    letter(&mut app, 'p');
    assert_eq!(*app.world.cluster, samples::healthy());
    assert_eq!(app.world.report.findings, []);
}

#[test]
fn paused_watch_counts_more_changes_than_it_keeps() {
    let mut app = app();
    let Some(Effect::Ask { query_id, .. }) = letter(&mut app, '5').pop() else {
        panic!("no watch")
    };
    letter(&mut app, 'p');
    let change = Change { revision: 2, key: "/a".into(), is_delete: false, size: 1, version: 1 };
    let reply = Ok(Reply::Watch(WatchUpdate::Changes(vec![change; 2_001])));
    update(&mut app, Message::Answer { query_id, reply });
    assert!(draw(&app).contains("2,001 while paused"));
}

#[test]
fn escape_cancels_a_scan_at_once() {
    let mut app = on_screen(samples::healthy(), 4);
    press(&mut app, KeyCode::Tab);
    let Effect::Ask { query_id, .. } = press(&mut app, KeyCode::Enter)[0] else {
        panic!("no scan")
    };
    assert!(press(&mut app, KeyCode::Esc).contains(&Effect::Forget(query_id)));
}

/// The interval keys step through the intervals and stop at both ends.
#[test]
fn interval_steps() {
    let mut app = app();
    assert_eq!(letter(&mut app, '<'), [Effect::SetInterval(Duration::from_secs(2))]);
    type_text(&mut app, &">".repeat(10));
    assert_eq!(app.world.interval, Duration::from_millis(250));
    assert_eq!(letter(&mut app, '>'), []);
}

/// In a text field, characters are not key bindings, and a paste presses no keys.
#[test]
fn typed_text_is_text() {
    let mut app = app();
    letter(&mut app, '/');
    assert_eq!(type_text(&mut app, "q1"), []);
    assert_eq!(app.stack[0].list().unwrap().filter.text(), "q1");
    press(&mut app, KeyCode::Esc);
    assert_eq!(app.stack[0].list().unwrap().filter.text(), "");
    letter(&mut app, ':');
    update(&mut app, Message::Paste("events\n".into()));
    assert_eq!(app.screen().location(), Location::Members, "a paste does not press Enter");
    press(&mut app, KeyCode::Enter);
    assert_eq!(app.screen().location(), Location::Events);
}

/// Enter in the palette runs exactly what was typed.
#[test]
fn the_palette_does_not_guess() {
    let mut app = app();
    run(&mut app, "member-re");
    assert!(app.overlays.is_empty());
    assert!(app.notice.as_ref().unwrap().contains("unknown command member-re"));
    type_text(&mut app, ":ev");
    press(&mut app, KeyCode::Tab);
    press(&mut app, KeyCode::Enter);
    assert_eq!(app.screen().location(), Location::Events);
    letter(&mut app, ':');
    press(&mut app, KeyCode::Up);
    assert!(draw(&app).contains(":events"), "the history begins with the newest line");
}

/// Keys that delete in other tools do nothing, and point to the action menu.
#[test]
fn no_key_deletes() {
    let mut app = app();
    for code in [KeyCode::Char('d'), KeyCode::Char('X'), KeyCode::Delete, KeyCode::Backspace] {
        assert_eq!(press(&mut app, code), []);
        assert!(app.notice.as_ref().unwrap().contains("this key does nothing here"));
    }
}

const ACTION_COMMANDS: [&str; 9] = [
    "defrag",
    "compact",
    "disarm",
    "move-leader n2",
    "member-add n4 http://10.0.0.4:2380",
    "member-promote n2",
    "member-remove n2",
    "member-replace n2",
    "member-update n2 http://10.0.0.4:2380",
];

fn begins(effects: &[Effect]) -> bool {
    effects.iter().any(|effect| match effect {
        // Saving a snapshot changes no cluster and is allowed.
        Effect::Begin { plan, .. } => plan.changes_cluster(),
        Effect::RunExternal(_) => true,
        _ => false,
    })
}

/// In read-only mode, no key, menu entry or command starts an action, whatever is typed in its plan.
#[test]
#[ignore = "long"]
fn read_only_changes_nothing() {
    let confirm = |app: &mut App, how: &str| {
        assert!(!app.overlays.is_empty(), "{how} opens a plan");
        let name = app.world.name();
        assert!(!begins(&type_text(app, &format!("y{name}"))), "{how}");
        assert!(!begins(&press(app, KeyCode::Enter)), "{how}");
    };
    for line in ACTION_COMMANDS {
        let mut app = app_of(samples::healthy());
        assert!(!begins(&run(&mut app, line)));
        assert!(draw(&app).contains("Plan: "), "{line}");
        confirm(&mut app, line);
    }
    let n_actions = app().world.keymap.bindings().len();
    for digit in 1..=9_u8 {
        for at in 0..n_actions {
            let mut app = on_screen(samples::nospace(), digit);
            let action = app.world.keymap.bindings()[at].action;
            assert!(!begins(&press_action(&mut app, action)));
            assert!(!begins(&letter(&mut app, 'y')));
        }
        let app = on_screen(samples::healthy(), digit);
        let Some(menu) = app.screen().menu(&app.world) else { continue };
        for entry in menu.entries() {
            let Ok(line) = &entry.line else { continue };
            let mut app = app_of(samples::healthy());
            assert!(!begins(&run(&mut app, line)));
            if !entry.asks.is_empty() {
                confirm(&mut app, line);
            }
        }
    }
}

/// In write mode, Enter cancels, `y` confirms a displayed plan, and the riskiest actions need the cluster's name.
#[test]
fn confirmation_depends_on_risk() {
    let mut app = planning("defrag");
    assert!(!begins(&press(&mut app, KeyCode::Enter)), "Cancel has the focus");
    assert!(app.overlays.is_empty());
    run(&mut app, "defrag");
    let key = KeyEvent::new(KeyCode::Char('y'), KeyModifiers::NONE);
    assert!(!begins(&update(&mut app, Message::Key(key))), "pressed before the plan was drawn");
    update(&mut app, Message::Paste("y".into()));
    assert!(begins(&letter(&mut app, 'y')));

    let mut app = planning("member-remove n2");
    assert!(!begins(&letter(&mut app, 'y')));
    press(&mut app, KeyCode::Backspace);
    let name = app.world.name();
    type_text(&mut app, &name);
    assert!(begins(&press(&mut app, KeyCode::Enter)));
}

/// A terminal too small to show the plan cannot confirm it, but Esc still works.
#[test]
fn hidden_plan_cannot_be_confirmed() {
    let mut app = planning("defrag");
    draw(&app);
    update(&mut app, Message::Resized(50, 12));
    assert!(!begins(&letter(&mut app, 'y')) && !app.overlays.is_empty());
    press(&mut app, KeyCode::Esc);
    assert!(app.overlays.is_empty());
}

/// Exporting a key writes the stored value, not the formatted one.
#[test]
fn a_value_is_exported_whole() {
    let value = "{\"a\": 1,\n \"b\": \"x,y\"}\n";
    let mut session = Session::healthy();
    session.values = vec![value.into()];
    assert_eq!(session.press(":key /a\ne").written[0].1, value);
}

/// If a new snapshot changes an open plan, confirmation is disabled for a second.
#[test]
fn a_changed_plan_has_to_be_read_again() {
    let mut app = planning("defrag");
    draw(&app);
    let mut led = samples::healthy();
    led.members.swap(1, 2);
    update(&mut app, Message::Snapshot(Arc::new(led)));
    assert!(!begins(&letter(&mut app, 'y')));
    assert!(draw(&app).contains("(changed)"));
    app.world.now += Duration::from_secs(2);
    assert!(begins(&letter(&mut app, 'y')));
}

/// Write mode ends half an hour after the last key press.
#[test]
fn write_mode_expires() {
    let mut app = app_of(samples::healthy());
    run(&mut app, "write");
    assert_eq!(app.world.mode, Mode::Write);
    app.world.now += Duration::from_mins(31);
    update(&mut app, Message::Snapshot(Arc::new(samples::healthy())));
    assert_eq!(app.world.mode, Mode::ReadOnly);
}

/// `q` quits from anywhere, including dialogs. In a text field, Ctrl-C does.
#[test]
fn quit_from_everywhere() {
    let mut app = app();
    assert_eq!(letter(&mut app, 'q'), [Effect::Quit]);
    letter(&mut app, '?');
    assert_eq!(letter(&mut app, 'q'), [Effect::Quit]);
    press(&mut app, KeyCode::Esc);
    letter(&mut app, ':');
    let ctrl_c = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
    assert_eq!(update(&mut app, Message::Key(ctrl_c)), [Effect::Quit]);
}

#[test]
fn quitting_is_confirmed_after_the_action_has_ended() {
    let session = Session::of(samples::healthy(), 80, 24).press(":write\n:defrag\n");
    let session = session.see_and_press("y").act(&[Progress::Begun { step: 0 }]).press("q");
    let mut app = session.act(&[Progress::Ended]).app;
    assert_eq!(letter(&mut app, 's'), [Effect::Quit]);
}

/// The plan dialog does not mislead an operator who reads it only briefly.
#[test]
fn plan_display_is_not_misleading() {
    // The copied commands of a blocked plan are commented out.
    let mut app = app();
    run(&mut app, "defrag");
    let copied = letter(&mut app, 'c');
    let is_comment = |text: &str| text.lines().all(|line| line.starts_with('#'));
    assert!(matches!(&copied[..], [Effect::Copy(text)] if is_comment(text)), "{copied:?}");

    // After a wrong name, the plan stays open and says that it was not confirmed.
    let mut app = planning("member-remove n2");
    letter(&mut app, 'x');
    press(&mut app, KeyCode::Enter);
    let notice_text = app.notice.clone().unwrap_or_default();
    assert!(notice_text.starts_with("not confirmed") && !app.overlays.is_empty(), "{notice_text}");

    // If a member dies while the display is paused, a new plan is blocked all the same.
    let mut app = app_of(samples::healthy());
    press_action(&mut app, Action::Freeze);
    update(&mut app, Message::Snapshot(Arc::new(samples::one_down())));
    run(&mut app, "defrag");
    assert!(draw(&app).contains("BLOCKED"));
}
