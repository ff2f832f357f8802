//! The events that sequences of snapshots produce.

use super::*;
use quorate_observe::samples;
use std::time::Duration;

fn at(second: i64) -> Timestamp {
    samples::moment() + SignedDuration::from_secs(second)
}

fn timeline_of(snapshots: Vec<ClusterSnapshot>) -> Timeline {
    let mut timeline = Timeline::new(Thresholds::default());
    for (second, mut snapshot) in snapshots.into_iter().enumerate() {
        snapshot.at = at(second as i64);
        timeline.note(&snapshot);
    }
    timeline
}

fn seen(timeline: &Timeline) -> Vec<String> {
    let seen = timeline.events().filter(|event| event.source == Source::Seen);
    seen.map(|event| event.line().1.into_owned()).collect()
}

/// A member that dies and recovers takes one line, and its finding is kept as resolved.
#[test]
fn member_failure_and_recovery() {
    let timeline = timeline_of(vec![samples::healthy(), samples::one_down(), samples::healthy()]);
    assert_eq!(seen(&timeline), ["n3 is dead (recovered after 13s)"]);
    let flap = timeline.events().next_back().unwrap();
    assert_eq!(flap.line_at(at(1)), (EventSeverity::Critical, "n3 is dead".into()));
    let markers = [(at(1), EventSeverity::Critical), (at(2), EventSeverity::Good)];
    assert_eq!(Vec::from_iter(flap.markers()), markers);
    assert!(timeline.report().findings.is_empty());
    let resolved = timeline.resolved().find(|finding| finding.rule.name() == "member-up").unwrap();
    assert_eq!(resolved.over_since, Some(at(2)));
    assert_eq!(resolved.since, at(1).checked_sub(Duration::from_secs(12)).ok());
}

#[test]
fn each_flap_takes_one_line() {
    let leaderless = ClusterSnapshot { leader: Value::Known(None), ..samples::healthy() };
    let filled = |mib: u64| {
        let mut cluster = samples::healthy();
        cluster.members[2].is_learner = true;
        cluster.members[2].db_size = Value::Known(mib << 20);
        cluster
    };
    let lines = |snapshots, part: &str| {
        let mut lines = seen(&timeline_of(snapshots));
        lines.retain(|line| line.contains(part));
        lines
    };
    let twice = |bad| [samples::healthy(), bad].into_iter().cycle().take(5).collect();
    let line = "no leader (for 1.0 s; leader available again)";
    assert_eq!(lines(twice(leaderless), "leader"), [line; 2]);
    let line = "alarm NOSPACE on n2 (cleared)";
    assert_eq!(lines(twice(samples::nospace()), "NOSPACE on n2"), [line; 2]);
    let line = "learner n3 has used 98 % of its quota (resolved after 2.0 s)";
    assert_eq!(lines([400, 1_750, 2_000, 400].map(filled).into(), "quota"), [line]);
}

#[test]
fn the_end_of_a_long_outage_is_a_new_event() {
    let mut timeline = timeline_of(vec![samples::healthy(), samples::one_down()]);
    timeline.note(&ClusterSnapshot { at: at(589), ..samples::healthy() });
    assert_eq!(seen(&timeline), ["n3 is dead", "n3 recovered after 10m (was: dead)"]);
}

/// A stable cluster creates no events, apart from those derived from its metrics.
#[test]
fn stable_cluster_has_no_events() {
    let timeline = timeline_of(vec![samples::healthy(), samples::healthy(), samples::healthy()]);
    assert_eq!(seen(&timeline), Vec::<&str>::new());
    assert_eq!(timeline.events().filter(|e| e.source == Source::Metrics).count(), 4);
}

#[test]
fn first_compaction_since_the_start_is_an_event() {
    let mut before = samples::healthy();
    for member in &mut before.members {
        member.compact_revision = Value::Known(1_199_000);
        member.last_compaction = Value::unknown("none since the member started");
    }
    let timeline = timeline_of(vec![before, samples::healthy()]);
    assert!(seen(&timeline).contains(&"history was compacted".into()));
}

#[test]
fn escalation_is_an_event() {
    let learner_of_size = |mib: u64| {
        let mut cluster = samples::healthy();
        cluster.members[2].is_learner = true;
        cluster.members[2].db_size = Value::Known(mib << 20);
        cluster
    };
    let timeline = timeline_of([1_750, 2_000].map(learner_of_size).into());
    assert!(seen(&timeline).contains(&"learner n3 has used 98 % of its quota".into()));
}

/// The quota rule has one finding for each severity.
#[test]
fn a_finding_that_changes_its_severity_is_not_resolved() {
    let filled = |mib: u64| {
        let mut cluster = samples::healthy();
        cluster.members[2].db_size = Value::Known(mib << 20);
        cluster
    };
    let is_quota = |finding: &&Finding| finding.rule == Rule::Quota;
    let quota_events = |timeline: &Timeline| {
        let events = timeline.events().filter(|event| event.text.contains("of its quota"));
        Vec::from_iter(events.map(|event| event.line().0))
    };
    let mut timeline = timeline_of([400, 1_750, 2_000, 1_750].map(filled).into());
    assert_eq!(quota_events(&timeline), [EventSeverity::Warning, EventSeverity::Critical]);
    assert_eq!(timeline.resolved().find(is_quota), None);
    let finding = timeline.report().findings.iter().find(is_quota).unwrap();
    assert_eq!(finding.since, Some(at(1)));

    timeline.note(&ClusterSnapshot { at: at(4), ..filled(400) });
    assert_eq!(quota_events(&timeline), [EventSeverity::Good]);
}

#[test]
fn a_database_that_fills_up_is_not_resolved() {
    let mut nearly_full = samples::healthy();
    nearly_full.members[1].db_size = Value::Known(2_000 << 20);
    let timeline = timeline_of(vec![samples::healthy(), nearly_full, samples::nospace()]);
    assert!(seen(&timeline).contains(&"n2 has used 98 % of its quota".into()));
    assert!(timeline.resolved().all(|finding| finding.rule != Rule::Quota));
}

/// Alarms and leader changes are each reported once, including the previous state.
#[test]
fn alarms_and_leaders() {
    let mut moved = samples::nospace();
    moved.leader = Value::Known(Some(samples::IDS[1]));
    moved.term = Value::Known(5);
    let timeline = timeline_of(vec![samples::healthy(), moved.clone(), moved]);
    let changes_found = seen(&timeline);
    assert!(changes_found.contains(&"alarm NOSPACE on n2".into()), "{changes_found:?}");
    assert!(changes_found.contains(&"leader n1 → n2, term 4 → 5".into()), "{changes_found:?}");
    let leaders = changes_found.iter().filter(|text| text.starts_with("leader")).count();
    assert_eq!(leaders, 1);
}
