//! Records measurements from raft, apply and the peer transport as metrics.

use crate::api::{SlowApply, Summarize};
use crate::apply::{ApplyObserver, Outcome, Reply};
use crate::metrics::{Metrics, RequestKind};
use crate::raft::Observer;
use crate::raft::grpc::RoundTripObserver;
use crate::types::MemberId;
use prost::Message;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::InternalRaftRequest;
use std::time::{Duration, Instant};

/// Records raft's metrics.
pub(super) struct MetricsObserver {
    pub(super) metrics: Metrics,
    /// `--heartbeat-interval`.
    pub(super) heartbeat: Duration,
}

impl Observer for MetricsObserver {
    fn wal_synced(&self, took: Duration) {
        self.metrics.disk.wal_fsync.observe(took.as_secs_f64());
    }

    fn wal_written(&self, bytes: usize, took: Duration) {
        self.metrics.disk.wal_write.observe(took.as_secs_f64());
        self.metrics.disk.wal_write_bytes.add(bytes as i64);
    }

    fn proposal_started(&self) {
        self.metrics.server.proposals_pending.inc();
    }

    fn proposal_ended(&self, failed: bool) {
        self.metrics.server.proposals_pending.dec();
        if failed {
            self.metrics.server.proposals_failed.inc();
        }
    }

    fn read_index_slow(&self) {
        self.metrics.server.slow_read_indexes.inc();
    }

    fn read_index_failed(&self) {
        self.metrics.server.read_indexes_failed.inc();
    }

    fn heartbeat_sent(&self, since_last: Duration) {
        // etcd's criterion for an overloaded leader.
        if since_last > 2 * self.heartbeat {
            self.metrics.server.heartbeat_send_failures.inc();
        }
    }

    fn snapshot_sending(&self, to: MemberId) {
        let snapshots = &self.metrics.network.snapshot_send;
        snapshots.in_flight.with_label_values(&[hex(to)]).inc();
    }

    fn snapshot_sent(&self, to: MemberId, took: Duration, failed: bool) {
        let snapshots = &self.metrics.network.snapshot_send;
        snapshots.in_flight.with_label_values(&[hex(to)]).dec();
        if failed {
            return snapshots.failures.with_label_values(&[hex(to)]).inc();
        }
        snapshots.successes.with_label_values(&[hex(to)]).inc();
        snapshots.times.with_label_values(&[hex(to)]).observe(took.as_secs_f64());
    }

    fn snapshot_receiving(&self, from: MemberId) {
        let snapshots = &self.metrics.network.snapshot_receive;
        snapshots.in_flight.with_label_values(&[hex(from)]).inc();
    }

    fn snapshot_saved(&self, took: Duration, sync: Duration) {
        self.metrics.disk.snapshot_save.observe(took.as_secs_f64());
        self.metrics.disk.snapshot_fsync.observe(sync.as_secs_f64());
    }

    fn snapshot_received(&self, from: MemberId, took: Duration, failed: bool) {
        let snapshots = &self.metrics.network.snapshot_receive;
        snapshots.in_flight.with_label_values(&[hex(from)]).dec();
        if failed {
            return snapshots.failures.with_label_values(&[hex(from)]).inc();
        }
        snapshots.successes.with_label_values(&[hex(from)]).inc();
        snapshots.times.with_label_values(&[hex(from)]).observe(took.as_secs_f64());
    }
}

/// A member ID as a label value.
fn hex(id: MemberId) -> String {
    format!("{id:x}")
}

/// Records peer round-trip times. Samples are rare, so looking up the label each time is cheap enough.
pub(super) fn round_trip_observer(metrics: &Metrics) -> RoundTripObserver {
    let times = metrics.network.peer_round_trip.clone();
    Box::new(move |peer, took| {
        times.with_label_values(&[hex(peer)]).observe(took.as_secs_f64());
    })
}

/// Times applied entries. The state machine must be deterministic and cannot read the clock itself.
pub(super) struct ApplyTimes {
    metrics: Metrics,
    /// `--warning-apply-duration`.
    slow_threshold: Duration,
    started: Instant,
}

impl ApplyTimes {
    pub(super) fn new(metrics: Metrics, slow_threshold: Duration) -> ApplyTimes {
        ApplyTimes { metrics, slow_threshold, started: Instant::now() }
    }

    fn count_leases(&self, kind: RequestKind, outcome: &Outcome) {
        match (kind, outcome) {
            (_, Ok(Reply::LeaseGrant { ttl, .. })) => {
                self.metrics.lease.granted.inc();
                self.metrics.lease.ttl.observe(*ttl as f64);
            }
            (RequestKind::LeaseRevoke, Ok(_)) => self.metrics.lease.revoked.inc(),
            _ => {}
        }
    }
}

/// The `response` field of a slow apply. Only KV responses can be large enough for their size to matter.
fn describe(reply: &Reply) -> String {
    let size = match reply {
        Reply::Put(response) => response.encoded_len(),
        Reply::DeleteRange(response) => response.encoded_len(),
        Reply::Txn(response) => response.encoded_len(),
        _ => return String::new(),
    };
    format!("size:{size}")
}

impl ApplyObserver for ApplyTimes {
    fn on_apply_start(&mut self) {
        self.started = Instant::now();
    }

    fn applied(&mut self, request: &InternalRaftRequest, outcome: &Outcome) {
        let took = self.started.elapsed();
        let kind = RequestKind::of(request);
        // As in etcd, a "compacted" error counts as a success.
        let is_success = matches!(outcome, Ok(_) | Err(EtcdError::Compacted));
        self.metrics.server.apply_times.observe(kind, is_success, took);
        self.count_leases(kind, outcome);
        if took > self.slow_threshold && !self.slow_threshold.is_zero() {
            self.metrics.server.slow_apply.inc();
            let outcome = outcome.as_ref().map(describe).map_err(|error| error.text());
            let request = &request.summary();
            SlowApply { took, expected: self.slow_threshold, prefix: "", request, outcome }.log();
        }
    }

    fn on_snapshot_install(&mut self, is_under_way: bool) {
        let gauge = &self.metrics.server.snapshot_apply_in_progress;
        if is_under_way { gauge.inc() } else { gauge.dec() }
    }
}
