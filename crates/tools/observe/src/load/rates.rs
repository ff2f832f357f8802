//! A member's load over the last few seconds, as plain data. A value that the member does not export is `None`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Top;
use crate::{MemberId, Value, span};

/// The load on one member. The per-method rates exclude this process's own requests, and the methods that only inspect.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberLoad {
    /// The time that the rates cover. It is shorter than usual right after this program or the member has started.
    #[serde(rename = "window_seconds", with = "span")]
    pub window: Duration,
    /// The methods that were called in the window, by name.
    pub methods: BTreeMap<String, MethodLoad>,
    pub client_sent_bytes_per_second: Option<f64>,
    pub client_received_bytes_per_second: Option<f64>,
    /// The bytes sent to clients, without the estimated size of watch events and snapshots.
    pub response_bytes_per_second: Option<f64>,
    pub peer_sent_bytes_per_second: f64,
    pub peer_received_bytes_per_second: f64,
    pub peer_round_trips: Vec<PeerRoundTrip>,
    /// Puts and deletes applied. Every member applies all writes of the cluster.
    pub writes_per_second: Option<f64>,
    /// The size of the keys and values that were put.
    pub written_bytes_per_second: Option<f64>,
    /// The highest rate of responses or writes in the last minute. The disk latency percentiles cover the same minute.
    pub peak_bytes_per_second: f64,
    pub keys: Option<u64>,
    pub watchers: Option<u64>,
    pub slow_watchers: Option<u64>,
    /// How long slow watchers have been present without interruption.
    #[serde(rename = "slow_watchers_seconds", with = "span")]
    pub slow_watchers_for: Duration,
    pub pending_events: Option<u64>,
    pub events_per_second: Option<f64>,
    /// The mean of the samples in the window.
    pub pending_proposals: Option<f64>,
    pub failed_proposals_per_second: Option<f64>,
    /// CPU time per second. 1.0 is one fully used core.
    pub cpu_cores: Option<f64>,
    pub leases: Option<LeaseLoad>,
    /// Quorate's request statistics, or why they could not be read. `None` on etcd.
    pub top: Option<Value<Top>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MethodLoad {
    /// Completed calls of a unary method, or messages received on a stream.
    pub per_second: f64,
    /// By gRPC status code.
    pub errors_per_second: BTreeMap<String, f64>,
    /// `None` if the member does not time this method.
    pub p50_seconds: Option<f64>,
    pub p99_seconds: Option<f64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct PeerRoundTrip {
    pub peer: MemberId,
    /// The mean of the latest probes, which etcd sends every 30 s.
    pub seconds: f64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseLoad {
    pub granted_per_second: f64,
    /// Revoked or expired.
    pub ended_per_second: f64,
    /// Only the leader renews leases.
    pub renewed_per_second: f64,
    /// Leases granted minus leases ended since the member started. No metric reports the total number of leases.
    pub added_since_start: u64,
    /// The mean granted TTL. It is computed both for the window and since the member started, and the higher value is
    /// used.
    pub mean_ttl_seconds: Option<f64>,
}

impl MemberLoad {
    pub fn requests_per_second(&self) -> f64 {
        self.methods.values().fold(0.0, |sum, method| sum + method.per_second)
    }

    pub fn errors_per_second(&self) -> f64 {
        self.methods.values().fold(0.0, |sum, method| sum + method.failed_per_second())
    }

    /// Quorate's request statistics, if they could be read.
    pub fn known_top(&self) -> Option<&Top> {
        self.top.as_ref()?.known()
    }
}

impl MethodLoad {
    pub fn failed_per_second(&self) -> f64 {
        self.errors_per_second.values().fold(0.0, |sum, rate| sum + rate)
    }
}

/// The default for data from earlier releases, which did not record the load.
pub fn not_recorded() -> Value<MemberLoad> {
    Value::unknown("not recorded by the release that made this recording")
}
