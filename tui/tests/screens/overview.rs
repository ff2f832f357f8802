//! The overview with different cluster sizes, on different terminal sizes.

use std::time::Duration;

use quorate_observe::{ClusterSnapshot, MemberState, Quorum, Value, samples};
use quorate_tui::app::{Location, Message};

use super::golden_file::compare;
use super::session::{Session, healthy_with};

/// A cluster whose last member has this fsync p99.
fn with_fsync(n_members: usize, ms: u64) -> ClusterSnapshot {
    let mut cluster = healthy_with(n_members);
    cluster.members[n_members - 1].fsync_p99 = Value::Known(Duration::from_millis(ms));
    cluster
}

/// Five members with many problems, of which a nearly full database is the worst.
fn troubled() -> ClusterSnapshot {
    let mut cluster = with_fsync(5, 620);
    samples::mark_dead(&mut cluster.members[2], Duration::from_secs(12));
    cluster.quorum = Value::Known(Quorum { voters: 5, up: 4 });
    cluster.members[0].commit_p99 = Value::Known(Duration::from_millis(90));
    cluster.members[1].db_size = Value::Known(1990 << 20);
    cluster.members[3].lag = Value::Known(48_000);
    cluster
}

#[test]
#[ignore = "long"]
fn every_cluster_size() {
    let clusters = [
        ("one", healthy_with(1)),
        ("slow_disk", with_fsync(3, 482)),
        ("five", troubled()),
        ("seven", healthy_with(7)),
        ("nine", healthy_with(9)),
    ];
    let sizes = [(80, 24), (100, 30), (132, 40), (160, 45), (220, 60)];
    for (name, cluster) in clusters {
        let open = |width, height| Session::of(cluster.clone(), width, height).app;
        compare(&format!("overview_{name}"), &sizes, open);
    }
}

#[test]
fn the_worst_finding_and_its_fix_fit_on_a_small_terminal() {
    let session = Session::new(troubled(), 80, 24);
    let findings = &session.app.world.report.findings;
    assert!(findings.len() >= 5, "{findings:#?}");
    let text = session.text();
    for part in [&findings[0].title, &findings[0].advice, "n1", "n2", "n3", "n4", "n5"] {
        assert!(text.contains(part), "{part:?} is missing: {text}");
    }
}

#[test]
fn a_survivor_shows_the_recovery_on_a_small_terminal() {
    let mut cluster = samples::no_quorum();
    for member in &mut cluster.members[..2] {
        member.state = MemberState::Lost { since: Duration::from_secs(60) };
    }
    let session = Session::new(cluster, 80, 24).shows("Check that the other hosts are on");
    session.shows("gone for good").shows("sudo quorate recover");
}

/// With any number of members, a large terminal shows all of them, and leaves no row empty.
#[test]
fn a_large_terminal_is_filled() {
    for n_members in 1..=9 {
        let session = Session::new(healthy_with(n_members), 160, 45);
        let screen = session.rows();
        assert!(screen[2..43].iter().all(|row| row.chars().count() == 160), "{screen:#?}");
        let text = session.text();
        assert!((1..=n_members).all(|n| text.contains(&format!("● n{n} "))), "{screen:#?}");
    }
}

/// If there is a finding about a value, both the value and its member are marked with the finding's severity symbol, in
/// the table and in the panels.
#[test]
fn values_are_rated_by_the_rules() {
    for (width, height, gap) in [(80, 24, ""), (160, 45, " ")] {
        for (ms, shown) in [(482, "482 ms"), (620, "620 ms"), (1_500, "1.5 s")] {
            let session = Session::new(with_fsync(3, ms), width, height);
            let (world, text) = (&session.app.world, session.text());
            let finding =
                world.report.findings.iter().find(|finding| finding.rule.name() == "fsync");
            let sign = ["✖", "▲", "◆"][finding.expect("a finding").severity as usize];
            assert!(text.contains(&format!("{sign}{gap}{shown}")), "{text}");
            assert!(text.contains("● n2 ") && !text.contains("● n3 "), "{text}");
        }
    }
}

#[test]
fn skipped_checks_are_next_to_the_status_and_one_key_away() {
    let session = Session::new(samples::etcd_3_4(), 80, 24);
    let skipped = session.app.world.report.not_checked.clone();
    let screen = session.rows();
    assert!(screen[1].contains(" checks incomplete: press u"), "{screen:#?}");
    let text = Session::new(samples::etcd_3_4(), 160, 45).press("6u").text();
    for check in skipped {
        let parts = [check.rule.name(), &check.reason, &check.remedy];
        assert!(parts.iter().all(|part| text.contains(part)), "{check:?}: {text}");
    }
}

#[test]
fn panels_can_be_selected_and_exchanged_for_the_table() {
    let is_table = |session: &Session| session.text().contains("MEMBER STATE");
    let session = Session::new(samples::healthy(), 160, 45);
    assert!(!is_table(&session));
    let session = session.on_reply(Message::Click(150, 9));
    assert_eq!(session.app.world.member, Some(samples::IDS[2]));
    let session = session.press("h\n");
    assert_eq!(session.app.screen().location(), Location::Member(samples::IDS[1]));
    let session = session.press("1v");
    assert!(is_table(&session));
    let session = session.press("v");
    assert!(!is_table(&session));
    assert!(is_table(&session.press("s")), "sorting needs the columns");
}

#[test]
fn an_unknown_quota_is_not_a_scale() {
    Session::of(samples::etcd_3_4(), 80, 24).press(":charts database\n").shows("quota unknown");
}

#[test]
fn percentiles_name_their_true_window() {
    let mut cluster = samples::healthy();
    for (member, seconds) in cluster.members.iter_mut().zip([61, 61, 8]) {
        member.latency_window = Duration::from_secs(seconds);
    }
    Session::new(cluster, 160, 45).shows("p99 over 1m").shows("p99 over 8s").shows("over 8s to 1m");
}

/// Each sample member serves 1,361.9 requests per second.
#[test]
fn requests_are_summed_over_the_members() {
    let shows = |cluster, rate| Session::new(cluster, 80, 24).text().contains(rate);
    assert!(shows(samples::healthy(), "REQUESTS 4,086/s"));
    assert!(shows(samples::one_down(), "REQUESTS 2,724/s"));
    assert!(shows(samples::unreachable(), "REQUESTS >=2,724/s"));
    assert!(shows(samples::etcd_3_4(), "WRITES 1,310 rev/s"));
}

fn five_named(prefix: &str) -> ClusterSnapshot {
    let mut cluster = healthy_with(5);
    for (number, member) in cluster.members.iter_mut().enumerate() {
        member.name = format!("{prefix}-{number}");
    }
    cluster
}

#[test]
fn names_are_whole_while_there_is_room() {
    for prefix in ["controller", "etcd-prod-eu-central-1a"] {
        for (width, height) in [(80, 24), (160, 45)] {
            let session = Session::of(five_named(prefix), width, height);
            let text = session.text();
            assert!((0..5).all(|n| text.contains(&format!(" {prefix}-{n} "))), "{text}");
            let leader = &session.rows()[if height == 24 { 2 } else { 4 }];
            assert!(leader.contains(&format!("{prefix}-0 ")), "{text}");
        }
    }
}

/// This includes the legends of the charts, which wrap.
#[test]
fn a_large_terminal_cuts_no_name() {
    let text = Session::of(five_named("controller"), 160, 45).shows("━ controller-4").text();
    assert!(!text.split(' ').any(|word| word.contains('…') && word.ends_with("-0")), "{text}");
}

#[test]
#[ignore = "long"]
fn five_members_with_long_names() {
    let open =
        |width, height| Session::of(five_named("etcd-prod-eu-central-1a"), width, height).app;
    compare("overview_long_names", &[(80, 24), (160, 45)], open);
}
