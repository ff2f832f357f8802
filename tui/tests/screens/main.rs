//! Screens compared with pictures in `golden/`: each line, and beside it where its styles begin, so that a lost highlight is
//! seen too; of larger terminals a digest of the same. `QUORATE_UPDATE_SCREENS=1 cargo test --workspace --test screens` writes
//! the pictures anew; look at the difference before committing it.

mod keys;
mod many_keys;
mod golden_file;
mod scenes;
mod session;

use std::collections::BTreeMap;

use quorate_cluster::model::{ClusterSnapshot, Value, samples};
use quorate_tui::profile_picker;
use quorate_tui::file_config::Profile;
use quorate_tui::style::{Colours, Look, ThemeName};
use quorate_tui::widgets::List;
use ratatui::style::Color;

use golden_file::{Pictures, draw, draw_alone, other_looks, rows};
use scenes::{BY_KEYS, by_events};
use session::Story;

/// The usual sizes of terminals.
const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (200, 60)];

fn look(name: ThemeName, is_utf8: bool) -> Look {
    Look::new(name, Colours::Many, is_utf8)
}

/// Every screen and dialog at the usual sizes, in every look.
#[test]
fn every_screen() {
    let mut pictures: BTreeMap<&str, Pictures> = BTreeMap::new();
    let mut faults = Vec::new();
    for (width, height) in SIZES {
        let by_keys = BY_KEYS
            .map(|(name, keys)| (name, Story::of(samples::one_down(), width, height).press(keys)));
        for (name, mut story) in by_keys.into_iter().chain(by_events(width, height)) {
            pictures.entry(name).or_default().add(&story.app);
            faults.extend(other_looks(&format!("{name} at {width}x{height}"), &mut |look| {
                story.app.world.look = look.clone();
                draw(&story.app, width, height)
            }));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    pictures.into_iter().for_each(|(name, pictures)| pictures.compare(name));
}

/// The list of clusters, before any of them is asked.
#[test]
fn the_list_of_profiles() {
    let profile = |endpoints: &str, protected| Profile {
        endpoints: endpoints.split(' ').map(str::to_owned).collect(),
        protected,
        ..Profile::default()
    };
    let profiles = BTreeMap::from([
        ("prod-eu".to_owned(), profile("https://10.20.0.11:2379 https://10.20.0.12:2379", true)),
        ("test".to_owned(), profile("127.0.0.1:2379", false)),
    ]);
    let said = "cannot read /etc/etcd/ca.pem: No such file or directory";
    let mut pictures = Pictures::default();
    for (width, height) in SIZES {
        let draw = |look: &Look| {
            draw_alone(width, height, |buffer| {
                profile_picker::draw(&profiles, &List::default(), look, Some(said), buffer);
            })
        };
        let dark = look(ThemeName::Dark, true);
        pictures.add_drawn(&draw(&dark), &dark.theme);
        assert_eq!(other_looks("profiles", &mut { draw }), Vec::<String>::new());
    }
    pictures.compare("profiles");
}

/// The opening screen in each state a cluster can be in.
#[test]
fn every_state() {
    let states = [
        ("asking", ClusterSnapshot::empty()),
        ("healthy", samples::healthy()),
        ("no_quorum", samples::no_quorum()),
        ("nospace", samples::nospace()),
        ("etcd_3_4", samples::etcd_3_4()),
        ("nobody", samples::nobody()),
        ("unreachable", samples::unreachable()),
        ("never_started", samples::never_started()),
        ("nine_members", nine_members()),
    ];
    for (name, cluster) in states {
        let mut pictures = Pictures::default();
        for (width, height) in [(80, 24), (120, 40)] {
            pictures.add(&Story::of(cluster.clone(), width, height).app);
        }
        pictures.compare(&format!("state_{name}"));
    }
}

/// Nine members whose long names differ only in the middle.
fn nine_members() -> ClusterSnapshot {
    let mut cluster = samples::healthy();
    let model = cluster.members[1].clone();
    cluster.members = (1..=9)
        .map(|number| {
            let mut member = model.clone();
            member.id = quorate_cluster::model::MemberId(0x1000_0000_0000_0000 * number);
            member.name =
                format!("etcd-prod-eu-central-1-rack-{number}01-control-plane-example.internal");
            member
        })
        .collect();
    cluster
}

/// Values under `/registry/secrets/` are hidden until they are asked for, and again when the screen was left.
#[test]
fn secrets_are_hidden() {
    let shows = |story: &Story| rows(&draw(&story.app, 120, 40)).any(|row| row.contains("forward"));
    let open = ":key /registry/secrets/default/token\n";
    let story = Story::new(samples::healthy(), 120, 40).press(open);
    assert!(!shows(&story));
    // Neither another view nor the difference nor a copy shows them.
    let story = story.press("v\tC");
    assert!(!shows(&story));
    assert!(story.copied.is_empty(), "{:?}", story.copied);
    let story = story.press("\tx");
    assert!(shows(&story));
    let story = story.press("1").press(open);
    assert!(!shows(&story));
}

/// A finding that ends while it is read says so and stays until another is selected.
#[test]
fn a_finding_says_when_it_is_over() {
    let mut story = Story::of(samples::one_down(), 120, 40).press("2");
    story.app.world.now += std::time::Duration::from_secs(1);
    let round = story.app.world.cluster.round + 1;
    let at = story.app.world.now;
    let well = ClusterSnapshot { round, at, ..samples::healthy() };
    quorate_tui::app::update(
        &mut story.app,
        quorate_tui::app::Message::Picture(std::sync::Arc::new(well)),
    );
    let screen: Vec<String> = rows(&draw(&story.app, 120, 40)).collect();
    assert!(screen.iter().any(|row| row.contains("resolved at 03:12:08")), "{screen:#?}");
    assert!(screen[0].contains("healthy"), "{screen:#?}");
}

/// The smallest size shows all members; below it the verdict is left.
#[test]
fn small_terminals() {
    let mut pictures = Pictures::default();
    for (width, height) in [(60, 14), (30, 6)] {
        pictures.add(&Story::of(samples::one_down(), width, height).app);
    }
    pictures.compare("members_small");
}

/// All screens in all states, for what has to hold everywhere.
fn all_stories(theme: ThemeName) -> impl Iterator<Item = Story> {
    let clusters = [
        ClusterSnapshot::empty(),
        samples::healthy(),
        samples::one_down(),
        samples::no_quorum(),
        samples::nospace(),
        samples::etcd_3_4(),
        samples::nobody(),
    ];
    clusters.into_iter().flat_map(move |cluster| {
        BY_KEYS.map(|(_, keys)| {
            let mut story = Story::new(cluster.clone(), 120, 40);
            story.app.world.look = look(theme, true);
            story.press(keys)
        })
    })
}

/// Without colours no cell has one: under NO_COLOR crossterm would turn it into a reset of bold and dim.
#[test]
fn plain_theme_has_no_colour() {
    for story in all_stories(ThemeName::Plain) {
        for cell in draw(&story.app, 120, 40).content() {
            assert_eq!((cell.fg, cell.bg), (Color::Reset, Color::Reset), "{:?}", cell.symbol());
        }
    }
}

/// No size of terminal makes any screen panic.
#[test]
fn any_size_is_drawn() {
    for story in all_stories(ThemeName::Dark) {
        for (width, height) in [(1, 1), (59, 13), (60, 14), (61, 15), (79, 17), (97, 25), (250, 90)]
        {
            draw(&story.app, width, height);
        }
    }
}

/// Figures that change every second do not move anything else: the columns stay where they are.
#[test]
fn table_stands_still() {
    let headings = |cluster: ClusterSnapshot| {
        let buffer = draw(&Story::of(cluster, 80, 24).app, 80, 24);
        let mut rows = rows(&buffer);
        rows.find(|row| row.contains("MEMBER")).unwrap()
    };
    let mut changed = samples::no_quorum();
    changed.members[2].lag = Value::Known(123_456);
    assert_eq!(headings(samples::healthy()), headings(changed));
}

/// The manual's pictures are the real screens: `<!-- picture: NAME WIDTHxHEIGHT KEYS -->` before a block says which.
/// `QUORATE_UPDATE_SCREENS=1` draws them anew.
#[test]
fn the_manual_shows_the_real_screens() {
    let path = testbed::repository().join("docs/dashboard.md");
    let manual = std::fs::read_to_string(&path).expect("the manual is there");
    let mut drawn = String::new();
    let mut rest = manual.as_str();
    let mut n_pictures = 0;
    while let Some((before, after)) = rest.split_once("<!-- picture: ") {
        let (order, after) =
            after.split_once(" -->\n```\n").expect("a block follows the picture's line");
        let (_, after) = after.split_once("```\n").expect("the block ends");
        let mut words = order.splitn(3, ' ');
        let (_, size, keys) =
            (words.next(), words.next().unwrap_or(""), words.next().unwrap_or(""));
        let (width, height) = size.split_once('x').expect("a size as 100x30");
        let (width, height) = (width.parse().expect("columns"), height.parse().expect("lines"));
        let keys = keys.replace("\\n", "\n").replace("\\t", "\t");
        let story = Story::of(samples::one_down(), width, height).press(&keys);
        let mut picture: Vec<String> = rows(&draw(&story.app, width, height)).collect();
        // What is free on the screen is free of meaning on paper.
        picture.dedup_by(|line, before| line.is_empty() && before.is_empty());
        let picture = picture.join("\n");
        drawn += &format!("{before}<!-- picture: {order} -->\n```\n{}\n```\n", picture.trim_end());
        rest = after;
        n_pictures += 1;
    }
    drawn += rest;
    assert!(n_pictures > 0);
    if std::env::var_os("QUORATE_UPDATE_SCREENS").is_some() {
        std::fs::write(&path, &drawn).expect("the manual is writable");
        return;
    }
    assert!(drawn == manual, "the manual's pictures are old. Run with QUORATE_UPDATE_SCREENS=1.");
}
