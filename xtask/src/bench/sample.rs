//! The raw result of one phase, as the load generator reports it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Costs are totals for the phase, summed over the members. Fields that a phase does not measure are zero or `None`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Sample {
    pub operations: f64,
    pub seconds: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub cpu_seconds: f64,
    /// `read_bytes` in `/proc/PID/io`: what was not in the page cache.
    pub read_bytes: f64,
    /// `write_bytes` in `/proc/PID/io`.
    pub write_bytes: f64,
    /// WAL syncs and backend commits, from the servers' metrics.
    pub syncs: f64,
    pub device_bytes: f64,
    pub device_writes: f64,
    pub device_flushes: f64,
    pub peak_rss_bytes: f64,
    /// The largest member's `dbSize` at the end of the phase.
    pub database_bytes: f64,
    pub slowest_get_ms: f64,
    pub slowest_put_ms: f64,
    /// The longest time in which no put was acknowledged.
    pub longest_gap_ms: f64,
    pub failed_puts: f64,
    /// Snapshots that members sent to each other, including failed transfers.
    pub snapshots: f64,
    /// The CPU time of a backup or restore command, with its children.
    pub command_cpu_seconds: Option<f64>,
    /// Their `rchar` in `/proc/PID/io`, which includes reads from the page cache.
    pub command_read_bytes: Option<f64>,
    /// The command's peak RSS, without its children.
    pub command_rss_bytes: Option<f64>,
    /// The size of a backup in its store.
    pub stored_bytes: Option<f64>,
    /// The time until the cluster served again, by outage. It is infinite, and `null` in JSON, if the cluster did not.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub delay_seconds: BTreeMap<String, f64>,
    /// The p99 of a light client's requests beside the phase's load.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub light_p99_ms: BTreeMap<LightRequest, f64>,
    /// The part of a recovery from the server's start until the first write.
    pub startup_seconds: Option<f64>,
    /// The result of `PrepareCrash`, `FindFollower` or `FindLeader`.
    #[serde(skip_serializing)]
    pub member: usize,
}

/// What the light client in `xtask/load/light.go` times.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, strum::Display,
)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum LightRequest {
    Get,
    List,
    Put,
    /// From a put until its watch event.
    Event,
    Renewal,
}
