//! Counts client RPCs by method and status code, in the same way as etcd's gRPC interceptor.

use super::builder::Builder;
use arc_swap::ArcSwap;
use prometheus::{HistogramVec, IntCounter, IntCounterVec};
use std::sync::{Arc, OnceLock};

/// Maximum number of distinct client versions. Clients choose the version string, so the label's
/// cardinality must be limited.
const VERSIONS_MAX: usize = 32;
/// Longer version strings are counted as `unknown`.
const VERSION_BYTES_MAX: usize = 32;

/// `grpc_server_*`. Labels: type, service, method, and code where there is one.
#[derive(Clone, Debug)]
pub struct GrpcMetrics {
    pub started: IntCounterVec,
    pub handled: IntCounterVec,
    pub received: IntCounterVec,
    pub sent: IntCounterVec,
    /// Only with `--metrics=extensive`.
    pub times: Option<HistogramVec>,
    pub versions: ClientVersions,
}

impl GrpcMetrics {
    pub(super) fn new(b: &Builder<'_>, is_extensive: bool) -> GrpcMetrics {
        let labels = ["grpc_type", "grpc_service", "grpc_method"];
        let labels_with_code = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
        let times = || {
            let buckets = prometheus::DEFAULT_BUCKETS.to_vec();
            b.histograms("grpc_server_handling_seconds", "Latency of RPCs.", &labels, buckets)
        };
        GrpcMetrics {
            started: b.counters("grpc_server_started_total", "RPCs started.", &labels),
            handled: b.counters(
                "grpc_server_handled_total",
                "RPCs completed, by status code.",
                &labels_with_code,
            ),
            received: b.counters("grpc_server_msg_received_total", "Messages received.", &labels),
            sent: b.counters("grpc_server_msg_sent_total", "Messages sent.", &labels),
            times: is_extensive.then(times),
            versions: ClientVersions::new(b),
        }
    }
}

/// `etcd_server_client_requests_total`: RPCs by the API version that the client reports.
#[derive(Clone, Debug)]
pub struct ClientVersions {
    vec: IntCounterVec,
    unknown: Arc<[OnceLock<IntCounter>; 2]>,
    known: Arc<ArcSwap<Vec<Version>>>,
}

/// A version string, with its unary and stream counters.
type Version = (Box<[u8]>, [IntCounter; 2]);

impl ClientVersions {
    fn new(b: &Builder<'_>) -> ClientVersions {
        let vec = b.counters(
            "etcd_server_client_requests_total",
            "Client requests by type (unary or stream) and client API version.",
            &["type", "client_api_version"],
        );
        ClientVersions { vec, unknown: Arc::default(), known: Arc::default() }
    }

    /// Counts one RPC. Each version has a pair of counters, indexed by `shape`: 0 for unary, 1 for
    /// stream.
    pub fn count(&self, is_stream: bool, version: Option<&[u8]>) {
        let shape = usize::from(is_stream);
        let Some(version) = version else { return self.count_unknown(shape) };
        match self.known.load().iter().find(|(name, _)| **name == *version) {
            Some((_, counters)) => counters[shape].inc(),
            None => self.count_new(shape, version),
        }
    }

    fn count_unknown(&self, shape: usize) {
        self.unknown[shape].get_or_init(|| self.counter(shape, "unknown")).inc();
    }

    fn counter(&self, shape: usize, version: &str) -> IntCounter {
        self.vec.with_label_values(&[["unary", "stream"][shape], version])
    }

    fn count_new(&self, shape: usize, version: &[u8]) {
        let text = std::str::from_utf8(version).unwrap_or_default();
        let is_full = self.known.load().len() >= VERSIONS_MAX;
        if is_full || text.is_empty() || text.len() > VERSION_BYTES_MAX {
            return self.count_unknown(shape);
        }
        let counters = [self.counter(0, text), self.counter(1, text)];
        counters[shape].inc();
        self.known.rcu(|known| {
            let mut known = Vec::clone(known);
            known.push((version.into(), counters.clone()));
            known
        });
    }
}
