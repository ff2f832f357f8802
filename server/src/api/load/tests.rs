//! Tests the tracker with a clock that the test controls.

use super::sketch::{CAPACITY, REQUEST_WEIGHT};
use super::{Call, Client, LoadTracker, Text};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

fn range(key: &str, response_bytes: usize, ended: Instant) -> Call {
    Call {
        client: Client { remote: "10.0.0.7:4711".parse().ok(), user: Text::new(b"alice") },
        method: "/etcdserverpb.KV/Range",
        key: Text::new(key.as_bytes()),
        is_request: true,
        has_failed: false,
        request_bytes: 0,
        response_bytes,
        ended,
        took: Some(Duration::from_micros(response_bytes as u64)),
    }
}

#[test]
fn keys_are_grouped_by_prefix() {
    let long = "x".repeat(1000);
    for (key, prefix) in [
        ("/registry/pods/default/web-1", "/registry/pods/"),
        ("/registry/pods/", "/registry/pods/"),
        ("/big/17", "/big/"),
        ("app/config/a/b", "app/config/"),
        ("session:1234", "session:"),
        ("/colour", "/colour"),
        (&long, &long[..64]),
    ] {
        assert_eq!(Text::new(key.as_bytes()).prefix().as_bytes(), prefix.as_bytes());
    }
}

#[test]
fn the_threads_counts_are_merged() {
    let now = Instant::now();
    let tracker = LoadTracker::new(now);
    std::thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| (0..50).for_each(|_| tracker.record(&range("/a/1", 7, now))));
        }
    });
    let report = tracker.report(now);
    for list in [&report.clients, &report.prefixes, &report.flows, &report.methods] {
        let counts: Vec<_> =
            list.iter().map(|r| (r.requests, r.response_bytes, r.max_missed_bytes)).collect();
        assert_eq!(counts, [(1000, 7000, 0)]);
    }
}

#[test]
fn old_requests_leave_the_window() {
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let tracker = LoadTracker::new(start);
    let seen = |seconds| {
        let report = tracker.report(at(seconds));
        let requests: u64 = report.clients.iter().map(|row| row.requests).sum();
        (report.window_seconds, requests, report.slowest.len())
    };
    tracker.record(&range("a", 1, at(1)));
    assert_eq!(seen(2), (2.0, 1, 1));
    tracker.record(&range("a", 1, at(6)));
    assert_eq!([9, 11, 16, 61].map(seen), [(9.0, 2, 2), (6.0, 1, 2), (6.0, 0, 2), (6.0, 0, 0)]);
}

#[test]
fn the_slowest_requests_are_kept() {
    let now = Instant::now();
    let tracker = LoadTracker::new(now);
    (0..1000).map(|n| n * 7 % 1000).for_each(|n| tracker.record(&range("a", n, now)));
    tracker.record(&Call { took: None, ..range("lock", 5000, now) });
    let sizes: Vec<_> =
        tracker.report(now).slowest.iter().map(|call| call.response_bytes).collect();
    assert_eq!(sizes, (990..1000).rev().collect::<Vec<_>>());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    /// With far more prefixes than a table holds, the true counts lie within the reported bounds.
    #[test]
    fn the_reported_error_bounds_the_truth(calls in prop::collection::vec((0..1000_u32, 0..3000_usize), 3000)) {
        let start = Instant::now();
        let tracker = LoadTracker::new(start);
        let mut truth = BTreeMap::<String, (u64, u64)>::new();
        for (n, (group, bytes)) in calls.into_iter().enumerate() {
            let prefix = if n % 10 == 0 { "/hot/".to_owned() } else { format!("/{group}/") };
            tracker.record(&range(&prefix, bytes, start + Duration::from_millis(3 * n as u64)));
            let (requests, sum) = truth.entry(prefix).or_default();
            (*requests, *sum) = (*requests + 1, *sum + bytes as u64);
        }
        let total: u64 = truth.values().map(|(requests, bytes)| requests * REQUEST_WEIGHT + bytes).sum();
        let report = tracker.report(start + Duration::from_secs(9));
        prop_assert_eq!(&report.prefixes[0].prefix, "/hot/");
        prop_assert!(report.prefixes.iter().any(|row| row.max_missed_bytes > 0));
        for row in &report.prefixes {
            let (requests, bytes) = truth[&row.prefix];
            prop_assert!((row.requests..=row.requests + row.max_missed_requests).contains(&requests));
            prop_assert!((row.response_bytes..=row.response_bytes + row.max_missed_bytes).contains(&bytes));
            prop_assert!(row.max_missed_bytes <= total / CAPACITY as u64);
        }
    }
}
