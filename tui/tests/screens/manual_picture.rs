//! Generates the pictures of the dashboard in the manual, by replaying a recording through the dashboard.
//!
//! `examples/record_incident.rs` makes `manual_recording.gz`.

use std::path::Path;

use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use quorate_advice::Place;
use quorate_cluster::timeline::Timeline;
use quorate_observe::{Played, Replay};
use quorate_tui::app::{App, Message, Settings, World, update};
use quorate_tui::replay::Player;
use quorate_tui::style::{Appearance, Colours, ThemeName};

use super::golden_file::{draw, svg};
use super::session::Session;

const COLUMNS: u16 = 160;
const LINES: u16 = 45;
/// How long before the recording's end the cluster still has no finding.
const BEFORE_THE_INCIDENT: SignedDuration = SignedDuration::from_secs(43);

#[test]
fn the_picture_shows_the_real_dashboard() {
    let title =
        "The Quorate dashboard on a three-member etcd cluster while a client reads large ranges";
    assert_is_current("docs/images/dashboard.svg", SignedDuration::ZERO, title);
}

#[test]
fn the_first_picture_shows_a_healthy_cluster() {
    let title = "The Quorate dashboard on a healthy, busy three-member etcd cluster";
    let app = assert_is_current("docs/images/healthy.svg", BEFORE_THE_INCIDENT, title);
    assert!(app.world.report.findings.is_empty(), "choose an earlier moment of the recording");
}

/// Compares an image with the dashboard at a moment of the manual's recording, and returns that dashboard.
fn assert_is_current(image: &str, before_end: SignedDuration, title: &str) -> App {
    let path = testbed::docs::path(image);
    let mut app = replayed_until(Path::new("tests/screens/manual_recording.gz"), before_end);
    // Hide the replay controls, to show the screen as it looks on a live cluster.
    app.world.playing = None;
    assert_eq!(app.world.report.not_checked, [], "record again with examples/record_incident.rs");
    let picture = svg(&draw(&app, COLUMNS, LINES), title);
    if std::env::var_os("QUORATE_UPDATE_SCREENS").is_some() {
        std::fs::write(&path, &picture).expect("docs/images is writable");
    }
    assert!(
        std::fs::read_to_string(&path).is_ok_and(|committed| committed == picture),
        "{image} is out of date. Run with QUORATE_UPDATE_SCREENS=1."
    );
    app
}

/// The dashboard at the end of the recording.
fn replayed(recording: &Path) -> App {
    replayed_until(recording, SignedDuration::ZERO)
}

fn replayed_until(recording: &Path, before_end: SignedDuration) -> App {
    let place = Place::default();
    let settings = Settings {
        name: Some("demo".into()),
        place,
        zone: TimeZone::UTC,
        ..Settings::new(Vec::new())
    };
    let look = Appearance::new(ThemeName::Dark, Colours::Many, true);
    let mut world = World::new(settings, look, Timestamp::UNIX_EPOCH);
    let mut player = Player::open(recording, &mut world).expect("the recording is readable");
    let end = player.snapshot().expect("the recording has a snapshot").at;
    let snapshot = player.seek(end - before_end).expect("the recording has a snapshot");
    world.now = snapshot.at;
    if !before_end.is_zero() {
        forget_the_future(recording, &mut world);
    }
    let mut app = App::new(world);
    update(&mut app, Message::Resized(COLUMNS, LINES));
    update(&mut app, Message::Snapshot(snapshot));
    app
}

/// A replay shows the events of the whole recording, but a live dashboard only those that have happened.
fn forget_the_future(recording: &Path, world: &mut World) {
    let file = std::fs::read(recording).expect("the recording is readable");
    world.timeline = Timeline::new(world.settings.thresholds.clone());
    for played in Replay::new(file).expect("the recording is valid") {
        if let Played::Snapshot(snapshot) = played
            && snapshot.round > 0
            && snapshot.at <= world.now
        {
            world.timeline.note(&snapshot);
        }
    }
}

/// Every screen can be drawn from the recordings of earlier releases.
#[test]
fn released_recordings_are_drawn() {
    ["f015747", "51b29e9", "70fe3ee6", "00a373a2", "8f28fa7b", "114fa879"]
        .into_iter()
        .for_each(assert_is_drawn);
}

#[test]
fn released_recording_ends_with_the_recorded_cluster() {
    let app =
        replayed(&testbed::repository().join("testing/released/70fe3ee6/dashboard-recording.gz"));
    let cluster = &app.world.cluster;
    let names: Vec<&str> = cluster.members.iter().map(|member| member.name.as_str()).collect();
    assert_eq!(names, ["m1", "m2", "m3"]);
    assert_eq!(cluster.revision.last(), Some(&57));
    let text = Session::from(app).text();
    assert!(text.contains("3 of 3 alive, can lose 1"), "{text}");
}

fn assert_is_drawn(release: &str) {
    let dir = testbed::repository().join("testing/released").join(release);
    let mut session = Session::from(replayed(&dir.join("dashboard-recording.gz")));
    assert!(session.text().contains(" alive, can lose "), "{}", session.text());
    for keys in ["3", "9", "2", "1\n"] {
        session = session.press(keys);
        assert!(session.text().contains("REPLAY of"), "{}", session.text());
    }
}
