//! Creates and registers metrics. A duplicate or invalid name is a bug, and makes the server panic
//! at startup.

use prometheus::core::Collector;
use prometheus::{
    Gauge, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Opts, Registry, exponential_buckets,
};

/// Exponential histogram buckets: the first upper bound and the number of buckets. Each bound is
/// twice the previous one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Doubling(pub f64, pub usize);

impl Doubling {
    fn buckets(self) -> Vec<f64> {
        exponential_buckets(self.0, 2.0, self.1).expect("buckets are valid")
    }
}

/// From 0.1 ms, for in-memory work.
pub(super) const FAST: Doubling = Doubling(0.0001, 20);
/// From 1 ms, for a single disk or network operation.
pub(super) const DISK: Doubling = Doubling(0.001, 14);
/// From 100 ms, for whole snapshots.
pub(super) const TRANSFER: Doubling = Doubling(0.1, 10);

pub(super) struct Builder<'a>(pub &'a Registry);

impl Builder<'_> {
    fn register<C: Collector + Clone + 'static>(&self, metric: C) -> C {
        self.0.register(Box::new(metric.clone())).expect("metric names are unique");
        metric
    }

    pub(super) fn gauge(&self, name: &str, help: &str) -> IntGauge {
        self.register(IntGauge::new(name, help).expect("metric name is valid"))
    }

    pub(super) fn float_gauge(&self, name: &str, help: &str) -> Gauge {
        self.register(Gauge::new(name, help).expect("metric name is valid"))
    }

    pub(super) fn counter(&self, name: &str, help: &str) -> IntCounter {
        self.register(IntCounter::new(name, help).expect("metric name is valid"))
    }

    pub(super) fn gauges(&self, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
        let options = Opts::new(name, help);
        self.register(IntGaugeVec::new(options, labels).expect("metric name is valid"))
    }

    pub(super) fn counters(&self, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
        let options = Opts::new(name, help);
        self.register(IntCounterVec::new(options, labels).expect("metric name is valid"))
    }

    pub(super) fn histogram(&self, name: &str, help: &str, buckets: Doubling) -> Histogram {
        let options = HistogramOpts::new(name, help).buckets(buckets.buckets());
        self.register(Histogram::with_opts(options).expect("metric name is valid"))
    }

    pub(super) fn histograms(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: Vec<f64>,
    ) -> HistogramVec {
        let options = HistogramOpts::new(name, help).buckets(buckets);
        self.register(HistogramVec::new(options, labels).expect("metric name is valid"))
    }

    pub(super) fn doubling_histograms(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: Doubling,
    ) -> HistogramVec {
        self.histograms(name, help, labels, buckets.buckets())
    }
}
