//! Checks each load rule against load that must trigger it, and against similar load that must not.

use std::time::Duration;

use super::needs_longer_observation;
use crate::audit::{Dated, LeaseCount};
use crate::findings::{Finding, Severity, Thresholds, evaluate};
use quorate_observe::{
    ClusterSnapshot, LeaseLoad, MemberLoad, MethodLoad, Source, Top, Usage, Value, samples,
};

const MIB: f64 = 1024.0 * 1024.0;

/// A healthy cluster with a changed load on its leader, `n1`.
fn cluster(change: impl FnOnce(&mut MemberLoad)) -> ClusterSnapshot {
    let mut cluster = samples::healthy();
    let mut load = samples::load();
    change(&mut load);
    cluster.members[0].load = Value::Known(load);
    cluster
}

fn findings(cluster: &ClusterSnapshot) -> Vec<Finding> {
    evaluate(cluster, &Thresholds::default()).findings
}

fn found(cluster: &ClusterSnapshot) -> Vec<String> {
    findings(cluster).iter().map(|f| format!("{} {}", f.severity.label(), f.rule.name())).collect()
}

fn reads(per_second: f64, bytes: f64) -> impl FnOnce(&mut MemberLoad) {
    move |load| {
        load.methods = [("Range".into(), MethodLoad { per_second, ..Default::default() })].into();
        load.response_bytes_per_second = Some(per_second * bytes);
    }
}

fn writes(per_second: f64, bytes: f64, pending: f64) -> ClusterSnapshot {
    cluster(|load| {
        load.writes_per_second = Some(per_second);
        load.written_bytes_per_second = Some(per_second * bytes);
        load.pending_proposals = Some(pending);
    })
}

#[test]
fn reads_are_judged_by_size() {
    assert_eq!(found(&cluster(reads(0.5, 24.0 * MIB))), ["warning large-reads"]);
    assert_eq!(found(&cluster(reads(200.0, 0.2 * MIB))), ["warning large-reads"]);
    let diluted = cluster(reads(8.0, 1.5 * MIB));
    assert_eq!(found(&diluted), ["warning large-reads"], "one list among 7 gets");
    assert_eq!(found(&cluster(reads(30_000.0, 4096.0))), [""; 0], "many small reads");
    let once = cluster(reads(0.1, 24.0 * MIB));
    assert_eq!(found(&once), ["info large-reads"]);
    assert!(!needs_longer_observation(&once, &Thresholds::default()));
    let once = cluster(|load| {
        reads(0.5, 24.0 * MIB)(load);
        load.window = Duration::from_secs(2);
    });
    assert!(needs_longer_observation(&once, &Thresholds::default()));
}

#[test]
fn small_reads_do_not_hide_large_ones() {
    let mixed = |top| {
        cluster(|load| {
            reads(1_350.0, 61.0 * 1024.0)(load);
            load.top = top;
        })
    };
    let on_etcd = evaluate(&mixed(None), &Thresholds::default());
    assert_eq!(on_etcd.not_checked[0].rule.name(), "large-reads");
    let list = Usage {
        method: "Range".into(),
        requests: 30,
        response_bytes: 2400 << 20,
        ..Default::default()
    };
    let top = Top { window_seconds: 30.0, flows: vec![list], ..Default::default() };
    assert_eq!(found(&mixed(Some(Value::Known(top)))), ["warning large-reads"]);
}

#[test]
fn writes_are_a_storm_only_if_they_do_harm() {
    assert_eq!(found(&writes(10_000.0, 128.0, 20.0)), [""; 0]);
    assert_eq!(found(&writes(200.0, 2048.0, 300.0)), [""; 0], "a backlog of a slow disk");
    assert_eq!(found(&writes(10_000.0, 128.0, 300.0)), ["warning write-storm"]);
    let storm = findings(&writes(100.0, 0.1 * MIB, 1.0));
    assert!(storm[0].evidence.ends_with("the quota is full within 3 min"), "{storm:?}");
}

#[test]
fn the_disk_is_blamed_only_where_load_is_no_explanation() {
    let slow = |mut cluster: ClusterSnapshot, member: usize, millis| {
        cluster.members[member].fsync_p99 = Value::Known(Duration::from_millis(millis));
        cluster
    };
    let reading = || cluster(reads(2.0, 24.0 * MIB));
    assert_eq!(found(&slow(reading(), 0, 90)), ["warning large-reads"]);
    assert!(findings(&slow(reading(), 0, 90))[0].evidence.contains("n1 90 ms"));
    assert_eq!(evaluate(&slow(reading(), 0, 90), &Thresholds::default()).explained.len(), 1);
    assert_eq!(found(&slow(reading(), 0, 600)), ["warning large-reads", "warning fsync"]);
    let once = cluster(reads(0.1, 24.0 * MIB));
    assert_eq!(found(&slow(once, 0, 90)), ["info large-reads", "info fsync"]);
    assert_eq!(found(&slow(reading(), 1, 600)), ["warning large-reads", "warning fsync"]);
    assert_eq!(found(&slow(reading(), 0, 1500)), ["critical fsync", "warning large-reads"]);
    let one_slow = slow(writes(100.0, 0.1 * MIB, 1.0), 0, 600);
    assert_eq!(found(&one_slow), ["warning write-storm", "warning fsync"]);
    assert_eq!(found(&slow(one_slow, 1, 600)), ["warning write-storm"]);
    let ended = slow(cluster(|load| load.peak_bytes_per_second = 48.0 * MIB), 0, 600);
    assert!(findings(&ended)[0].advice.starts_with("Heavy client load"));
}

#[test]
fn leases_leak_if_they_pile_up_unused() {
    let leases = |granted, ended, renewed, keys| {
        let cluster = cluster(|load| {
            load.keys = Some(keys);
            load.leases = Some(LeaseLoad {
                granted_per_second: granted,
                ended_per_second: ended,
                renewed_per_second: renewed,
                added_since_start: 5000,
                mean_ttl_seconds: Some(600.0),
            });
        });
        let baseline = "5000 more leases than when the leader's process started";
        assert!(findings(&cluster).iter().all(|finding| finding.evidence.starts_with(baseline)));
        found(&cluster)
    };
    assert_eq!(leases(50.0, 0.0, 0.0, 90_000), ["warning lease-leak"], "growing");
    assert_eq!(leases(0.0, 0.0, 0.0, 10), ["warning lease-leak"], "left behind");
    assert_eq!(leases(50.0, 48.0, 0.0, 90_000), [""; 0], "keys with a TTL");
    assert_eq!(leases(50.0, 0.0, 25.0, 10), [""; 0], "sessions that are kept alive");
}

#[test]
fn renewals_do_not_hide_overdue_leases() {
    let with_overdue = |estimated_overdue| {
        let leases = LeaseLoad {
            renewed_per_second: 500.0,
            added_since_start: 5000,
            mean_ttl_seconds: Some(600.0),
            ..LeaseLoad::default()
        };
        let mut cluster = cluster(|load| load.leases = Some(leases));
        let count = LeaseCount {
            total: 5000,
            estimated_without_keys: 4000,
            estimated_overdue,
            mean_ttl_seconds: 600,
        };
        cluster.audit.leases = Some(Dated { at: cluster.at, result: Ok(count) });
        found(&cluster)
    };
    assert_eq!(with_overdue(0), [""; 0]);
    assert_eq!(with_overdue(2000), ["warning lease-leak"]);
}

#[test]
fn watchers_are_slow_only_if_they_stay_behind() {
    let behind_for = |seconds| {
        found(&cluster(|load| {
            (load.slow_watchers, load.slow_watchers_for) = (Some(2), Duration::from_secs(seconds));
        }))
    };
    assert_eq!(behind_for(0), [""; 0]);
    assert_eq!(behind_for(4), ["warning slow-watchers"]);
}

#[test]
fn errors_are_judged_by_method() {
    let failing = |per_second, code: &str, rate| {
        let errors_per_second = [(code.to_owned(), rate)].into();
        let method = MethodLoad { per_second, errors_per_second, ..Default::default() };
        cluster(|load| drop(load.methods.insert("DeleteRange".into(), method)))
    };
    let denied = findings(&failing(20.0, "PermissionDenied", 20.0));
    assert_eq!(denied[0].title, "DeleteRange requests fail with PermissionDenied");
    assert_eq!(found(&failing(2000.0, "PermissionDenied", 20.0)), [""; 0]);
    let mut full = failing(20.0, "ResourceExhausted", 20.0);
    assert_eq!(found(&full), ["warning error-rate"]);
    full.alarms = samples::nospace().alarms;
    assert!(findings(&full).iter().all(|finding| finding.rule.name() != "error-rate"));
}

/// Text from clients is escaped, and a client with a minor share is not accused.
#[test]
fn the_majority_client_and_prefix_are_named() {
    let title = |share: u64| {
        let client =
            Source { address: "10.0.0.7".into(), port: Some(4711), user: "\x1b[2J".into() };
        let total = Usage { method: "Range".into(), response_bytes: 100, ..Default::default() };
        let flow = Usage { client, prefix: "/a\n/".into(), response_bytes: share, ..total.clone() };
        let top = Top { flows: vec![flow], methods: vec![total], ..Default::default() };
        let found = findings(&cluster(|load| {
            reads(2.0, 24.0 * MIB)(load);
            load.top = Some(Value::Known(top));
        }));
        assert_eq!(found[0].severity, Severity::Warning);
        found[0].title.clone()
    };
    assert_eq!(title(90), r"large range reads on n1: \x1b[2J@10.0.0.7 on /a\n/");
    assert_eq!(title(30), "large range reads on n1");
}
