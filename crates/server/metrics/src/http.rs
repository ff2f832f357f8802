//! HTTP metrics: health checks, scrapes, and the memory held by requests and responses.

use super::builder::Builder;
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

#[derive(Clone, Debug)]
pub struct HttpMetrics {
    pub health_successes: IntCounter,
    pub health_failures: IntCounter,
    pub check: IntGaugeVec,
    pub checks: IntCounterVec,
    pub scrapes: IntCounterVec,
    pub scrapes_in_flight: IntGauge,
    pub request_bytes: IntGauge,
    pub requests_refused: IntCounterVec,
    pub answer_bytes: IntGauge,
    pub answers_dropped: IntCounter,
}

impl HttpMetrics {
    pub(super) fn new(b: &Builder<'_>) -> HttpMetrics {
        let scrapes = b.counters(
            "promhttp_metric_handler_requests_total",
            "Scrapes, by HTTP status.",
            &["code"],
        );
        for code in ["200", "500", "503"] {
            scrapes.with_label_values(&[code]);
        }
        HttpMetrics {
            health_successes: b.counter("etcd_server_health_success", "Successful health checks."),
            health_failures: b.counter("etcd_server_health_failures", "Failed health checks."),
            check: b.gauges(
                "etcd_server_healthcheck",
                "Last result of each health check: 1 for success, 0 for failure.",
                &["type", "name"],
            ),
            checks: b.counters(
                "etcd_server_healthchecks_total",
                "Health checks by result.",
                &["type", "name", "status"],
            ),
            scrapes,
            request_bytes: b.gauge(
                "quorate_request_bytes_in_flight",
                "Bytes held by partly received requests and by large writes in progress.",
            ),
            requests_refused: b.counters(
                "quorate_requests_refused_total",
                "Requests rejected because request memory was exhausted (full), or because they stalled while it was scarce (stalled).",
                &["reason"],
            ),
            answer_bytes: b.gauge(
                "quorate_answer_bytes_in_flight",
                "Bytes held by responses that clients have not read yet.",
            ),
            answers_dropped: b.counter(
                "quorate_answers_dropped_total",
                "Responses dropped because the client did not read them while response memory was scarce.",
            ),
            scrapes_in_flight: b.gauge(
                "promhttp_metric_handler_requests_in_flight",
                "Scrapes in progress.",
            ),
        }
    }
}
