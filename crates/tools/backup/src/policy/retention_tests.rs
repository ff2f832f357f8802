//! Tests of retention: worked examples, and properties over random histories.

use jiff::{SignedDuration, Timestamp};
use proptest::prelude::*;

use super::*;

fn at(text: &str) -> Timestamp {
    text.parse().expect("a timestamp")
}

fn backup(cluster_id: &str, taken_at: Timestamp, is_valid_backup: bool) -> RetentionCandidate {
    let id = format!("{cluster_id}-{taken_at}");
    let (cluster_id, series) = (cluster_id.to_owned(), cluster_id.to_owned());
    RetentionCandidate { id, cluster_id, series, taken_at, is_valid_backup, is_newest: false }
}

const NOW: &str = "2026-11-21T12:30:00Z";

fn decide(policy: &RetentionPolicy, history: &[RetentionCandidate]) -> Vec<Decision> {
    plan_retention(policy, history, at(NOW)).expect("a plan")
}

fn hourly_history(n: i64) -> Vec<RetentionCandidate> {
    let newest = at("2026-11-21T12:00:00Z");
    (0..n).map(|i| backup("c", newest - SignedDuration::from_hours(i), true)).collect()
}

#[test]
fn keeps_the_newest_of_each_period() {
    let history = hourly_history(48);
    let policy = RetentionPolicy { keep_hourly: 3, keep_daily: 2, ..Default::default() };
    let plan = decide(&policy, &history);
    let kept: Vec<_> = plan.iter().filter(|d| d.keep).map(|d| d.taken_at.to_string()).collect();
    let expected =
        ["21T12", "21T11", "21T10", "20T23"].map(|hour| format!("2026-11-{hour}:00:00Z"));
    assert_eq!(kept, expected);
    assert_eq!(plan[0].reasons.len(), 2, "{:?}", plan[0].reasons);
}

#[test]
fn an_empty_policy_is_rejected() {
    let plan = plan_retention(&RetentionPolicy::default(), &[], at(NOW));
    assert_eq!(plan.expect_err("refused").exit_code(), 7);
}

#[test]
fn retention_is_per_cluster() {
    let mut history = hourly_history(10);
    history.push(backup("other", at("2020-01-01T00:00:00Z"), true));
    let policy = RetentionPolicy { keep_last: 2, ..Default::default() };
    let plan = decide(&policy, &history);
    assert!(plan.iter().any(|d| d.cluster_id == "other" && d.keep));
    assert_eq!(plan.iter().filter(|d| d.cluster_id == "c" && d.keep).count(), 2);
}

/// Disputed backups fill no slot, and are deleted after `keep_disputed_days`.
#[test]
fn disputed_backups_are_evidence_only() {
    let history = [
        backup("c", at("2026-11-21T12:00:00Z"), false),
        backup("c", at("2026-11-20T12:00:00Z"), true),
        backup("c", at("2026-10-01T12:00:00Z"), false),
    ];
    let policy = RetentionPolicy { keep_last: 1, keep_disputed_days: 14, ..Default::default() };
    let plan = decide(&policy, &history);
    assert_eq!(plan[0].reasons, [Reason::Evidence]);
    assert_eq!(plan[1].reasons, [Reason::Last]);
    assert!(!plan[2].keep);
}

/// The host's clock was behind, so the backup with the highest revision has an old date.
#[test]
fn the_highest_revision_stays_whatever_its_date() {
    let mut history = hourly_history(3);
    history[2].is_newest = true;
    let policy = RetentionPolicy { keep_last: 1, ..Default::default() };
    let plan = decide(&policy, &history);
    assert_eq!(plan.iter().map(|d| d.keep).collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(plan[2].reasons, [Reason::Newest]);
}

fn any_history() -> impl Strategy<Value = Vec<RetentionCandidate>> {
    let one = (0u8..3, 0i64..2_000_000, prop::bool::weighted(0.85));
    prop::collection::vec(one, 0..60).prop_map(|rows| {
        let base = at("2026-10-30T00:00:00Z");
        rows.into_iter()
            .enumerate()
            .map(|(i, (cluster, seconds, valid))| {
                let taken_at = base + SignedDuration::from_secs(seconds);
                let mut row = backup(&format!("c{cluster}"), taken_at, valid);
                row.id.push_str(&format!("-{i}"));
                row
            })
            .collect()
    })
}

fn any_policy() -> impl Strategy<Value = RetentionPolicy> {
    let within = prop::option::of((0i64..100).prop_map(SignedDuration::from_hours));
    (0u32..6, 0u32..6, 0u32..6, 0u32..3, 0u32..3, within).prop_map(
        |(last, hourly, daily, weekly, monthly, within)| RetentionPolicy {
            keep_last: last,
            keep_hourly: hourly,
            keep_daily: daily,
            keep_weekly: weekly,
            keep_monthly: monthly,
            keep_within: within,
            keep_disputed_days: 7,
            ..RetentionPolicy::default()
        },
    )
}

proptest! {
    /// For any history: every decision has a reason, each cluster's newest valid backup is kept, no future-dated backup is deleted, and a
    /// second run deletes nothing.
    #[test]
    fn plans_are_safe(history in any_history(), policy in any_policy()) {
        prop_assume!(!policy.is_empty());
        let now = at(NOW);
        let plan = decide(&policy, &history);
        prop_assert_eq!(plan.len(), history.len());
        prop_assert!(plan.iter().all(|d| !d.reasons.is_empty()));

        let kept = |b: &RetentionCandidate| plan.iter().any(|d| d.id == b.id && d.keep);
        for cluster in ["c0", "c1", "c2"] {
            let valid: Vec<_> = history.iter()
                .filter(|b| b.cluster_id == cluster && b.is_valid_backup && b.taken_at <= now).collect();
            if let Some(newest) = valid.iter().max_by_key(|b| (b.taken_at, b.id.clone())) {
                prop_assert!(kept(newest));
            }
        }
        prop_assert!(history.iter().filter(|b| b.taken_at > now).all(kept));

        let left: Vec<_> = history.iter().filter(|b| kept(b)).cloned().collect();
        let again = decide(&policy, &left);
        prop_assert!(again.iter().all(|d| d.keep), "a second run must delete nothing");
    }

    #[test]
    fn a_larger_policy_keeps_a_superset(history in any_history(), policy in any_policy()) {
        prop_assume!(!policy.is_empty());
        let larger = RetentionPolicy {
            keep_last: policy.keep_last + 1, keep_daily: policy.keep_daily + 2, ..policy.clone()
        };
        let kept = |policy: &RetentionPolicy| -> Vec<String> {
            decide(policy, &history).into_iter().filter(|d| d.keep).map(|d| d.id).collect()
        };
        let (small, large) = (kept(&policy), kept(&larger));
        prop_assert!(small.iter().all(|id| large.contains(id)));
    }
}
