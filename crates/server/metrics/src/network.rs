//! Network metrics: traffic with clients and with each peer.

use super::builder::{Builder, Doubling, TRANSFER};
use prometheus::{HistogramVec, IntCounter, IntCounterVec, IntGaugeVec};

/// Snapshot transfers in one direction.
#[derive(Clone, Debug)]
pub struct SnapshotMetrics {
    pub successes: IntCounterVec,
    pub failures: IntCounterVec,
    pub in_flight: IntGaugeVec,
    pub times: HistogramVec,
}

impl SnapshotMetrics {
    fn new(b: &Builder<'_>, direction: &str, peer_label: &str) -> SnapshotMetrics {
        let name = |what: &str| format!("etcd_network_snapshot_{direction}_{what}");
        SnapshotMetrics {
            successes: b.counters(
                &name("success"),
                "Successful snapshot transfers.",
                &[peer_label],
            ),
            failures: b.counters(&name("failures"), "Failed snapshot transfers.", &[peer_label]),
            in_flight: b.gauges(
                &name("inflights_total"),
                "Snapshot transfers in progress.",
                &[peer_label],
            ),
            times: b.doubling_histograms(
                &name("total_duration_seconds"),
                "Duration of snapshot transfers.",
                &[peer_label],
                TRANSFER,
            ),
        }
    }
}

/// `etcd_network_*`.
#[derive(Clone, Debug)]
pub struct NetworkMetrics {
    pub client_received_bytes: IntCounter,
    pub client_sent_bytes: IntCounter,
    pub known_peers: IntGaugeVec,
    pub active_peers: IntGaugeVec,
    pub peer_is_tunnelled: IntGaugeVec,
    pub peer_has_other_data: IntGaugeVec,
    pub disconnected_peers: IntCounterVec,
    pub peer_sent_bytes: IntCounterVec,
    pub peer_received_bytes: IntCounterVec,
    pub peer_sent_failures: IntCounterVec,
    pub peer_received_failures: IntCounterVec,
    pub peer_round_trip: HistogramVec,
    pub snapshot_send: SnapshotMetrics,
    pub snapshot_receive: SnapshotMetrics,
}

impl NetworkMetrics {
    pub(super) fn new(b: &Builder<'_>) -> NetworkMetrics {
        let peer = |name: &str, help: &str, label: &str| {
            b.counters(&format!("etcd_network_peer_{name}_total"), help, &[label])
        };
        let link_labels = ["Local", "Remote"];
        NetworkMetrics {
            client_received_bytes: b.counter(
                "etcd_network_client_grpc_received_bytes_total",
                "Bytes received from gRPC clients.",
            ),
            client_sent_bytes: b.counter(
                "etcd_network_client_grpc_sent_bytes_total",
                "Bytes sent to gRPC clients.",
            ),
            known_peers: b.gauges(
                "etcd_network_known_peers",
                "1 for a known member.",
                &link_labels,
            ),
            active_peers: b.gauges(
                "etcd_network_active_peers",
                "1 while a peer is reachable.",
                &link_labels,
            ),
            peer_is_tunnelled: b.gauges(
                "quorate_peer_is_tunnelled",
                "1 while a peer is reachable only through the connections that it has opened.",
                &link_labels,
            ),
            peer_has_other_data: b.gauges(
                "quorate_peer_has_other_data",
                "1 while a peer holds the data of another cluster with the same ID.",
                &link_labels,
            ),
            disconnected_peers: b.counters(
                "etcd_network_disconnected_peers_total",
                "Times that a peer became unreachable.",
                &link_labels,
            ),
            peer_sent_bytes: peer("sent_bytes", "Bytes sent to peers.", "To"),
            peer_received_bytes: peer("received_bytes", "Bytes received from peers.", "From"),
            peer_sent_failures: peer("sent_failures", "Failed sends to peers.", "To"),
            peer_received_failures: peer("received_failures", "Failed streams from peers.", "From"),
            peer_round_trip: b.doubling_histograms(
                "etcd_network_peer_round_trip_time_seconds",
                "Round-trip time to peers.",
                &["To"],
                Doubling(0.0001, 16),
            ),
            snapshot_send: SnapshotMetrics::new(b, "send", "To"),
            snapshot_receive: SnapshotMetrics::new(b, "receive", "From"),
        }
    }
}
