//! Checks Quorate and etcd for everything that etcd's dashboard and alert rules use (`etcd:contrib/mixin` in v3.7.4): each
//! metric with its type, the labels that expressions refer to, and the label values that they compare with.

use super::raw::{ask, post, send};
use super::scrape::Scrape;
use testbed::wait::{Polling, block_until, require};
use testbed::{Cluster, both_servers};

/// A metric, its type, its required labels, and required label values.
type RequiredMetric =
    (&'static str, &'static str, &'static [&'static str], &'static [(&'static str, &'static str)]);

/// Every metric of the mixin. `job`, `instance` and `up` are Prometheus' own.
const REQUIRED: &[RequiredMetric] = &[
    ("etcd_server_has_leader", "gauge", &[], &[]),
    ("etcd_server_leader_changes_seen_total", "counter", &[], &[]),
    ("etcd_server_proposals_failed_total", "counter", &[], &[]),
    ("etcd_server_proposals_pending", "gauge", &[], &[]),
    ("etcd_server_proposals_committed_total", "gauge", &[], &[]),
    ("etcd_server_proposals_applied_total", "gauge", &[], &[]),
    ("etcd_server_quota_backend_bytes", "gauge", &[], &[]),
    ("etcd_mvcc_db_total_size_in_bytes", "gauge", &[], &[]),
    ("etcd_mvcc_db_total_size_in_use_in_bytes", "gauge", &[], &[]),
    ("etcd_disk_wal_fsync_duration_seconds", "histogram", &[], &[]),
    ("etcd_disk_backend_commit_duration_seconds", "histogram", &[], &[]),
    ("etcd_network_client_grpc_received_bytes_total", "counter", &[], &[]),
    ("etcd_network_client_grpc_sent_bytes_total", "counter", &[], &[]),
    ("etcd_network_peer_received_bytes_total", "counter", &["From"], &[]),
    ("etcd_network_peer_sent_bytes_total", "counter", &["To"], &[]),
    ("etcd_network_peer_sent_failures_total", "counter", &["To"], &[]),
    ("etcd_network_peer_round_trip_time_seconds", "histogram", &["To"], &[]),
    ("process_resident_memory_bytes", "gauge", &[], &[]),
    ("grpc_server_started_total", "counter", METHOD, &[("grpc_type", "unary")]),
    ("grpc_server_started_total", "counter", METHOD, WATCH),
    ("grpc_server_started_total", "counter", METHOD, LEASE),
    ("grpc_server_handled_total", "counter", CODED, &[("grpc_type", "unary")]),
    ("grpc_server_handled_total", "counter", CODED, &[("grpc_code", "FailedPrecondition")]),
    ("grpc_server_handled_total", "counter", CODED, WATCH),
    ("grpc_server_handled_total", "counter", CODED, LEASE),
    ("grpc_server_handling_seconds", "histogram", METHOD, &[]),
];
const METHOD: &[&str] = &["grpc_type", "grpc_service", "grpc_method"];
const CODED: &[&str] = &["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
const WATCH: &[(&str, &str)] =
    &[("grpc_service", "etcdserverpb.Watch"), ("grpc_type", "bidi_stream")];
const LEASE: &[(&str, &str)] =
    &[("grpc_service", "etcdserverpb.Lease"), ("grpc_type", "bidi_stream")];

/// Describes what a scrape lacks.
fn missing(scrape: &Scrape) -> Vec<String> {
    let mut missing = Vec::new();
    for (name, kind, labels, values) in REQUIRED {
        match scrape.kinds.get(*name) {
            None => missing.push(format!("{name} is missing")),
            Some(found) => {
                if found.kind != *kind {
                    missing.push(format!("{name} is a {}", found.kind));
                }
                for label in *labels {
                    if !found.labels.contains(*label) {
                        missing.push(format!("{name} has no {label}: {:?}", found.labels));
                    }
                }
                if !values.is_empty() && scrape.value(name, values) == 0.0 {
                    missing.push(format!("{name} is zero for {values:?}"));
                }
            }
        }
    }
    missing
}

/// After some requests and the loss of one member, every metric is present. So no panel is empty and no alert lacks its metric.
#[test]
fn metrics_for_etcds_dashboard_and_alerts_exist() {
    let dir = tempfile::tempdir().unwrap();
    for (kind, program) in both_servers() {
        let mut cluster =
            Cluster::launch(&program, &dir.path().join(kind), 3, &["--metrics=extensive"]);
        let url = cluster.members[0].client_url.clone();
        for (path, body) in [
            ("/v3/kv/put", r#"{"key":"Zm9v"}"#),
            // A finished stream. The open streams panel subtracts finished from started streams.
            ("/v3/lease/keepalive", r#"{"ID":1}"#),
            // FailedPrecondition: one of the codes that count as a failure.
            ("/v3/auth/enable", "{}"),
        ] {
            ask(&url, &post(path, body));
        }
        // A stream that the client abandons.
        drop(send(&url, &post("/v3/watch", r#"{"create_request":{"key":"Zm9v"}}"#)));
        cluster.members[2].process.kill().unwrap();
        block_until("the dashboard's metrics", Polling::secs(60).every_ms(200), || {
            let missing = missing(&Scrape::of(&url));
            require(missing.is_empty(), format!("{kind}: {missing:#?}"))
        });
    }
}
