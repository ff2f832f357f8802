//! Extracts the cumulative load counters from a `/metrics` page.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Top;
use super::own::OwnRequests;
use crate::Histogram;
use crate::metrics::{bound, label, lines, value};

/// The load metrics of one scrape. Metrics that the member does not export are `None`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadCounters {
    /// The gRPC methods that were called since the start.
    pub methods: BTreeMap<String, MethodCounters>,
    /// This process's share of them.
    pub own: BTreeMap<String, OwnRequests>,
    /// The chunks of database snapshots that were sent to clients.
    pub snapshot_chunks: f64,
    pub client_sent: Option<f64>,
    pub client_received: Option<f64>,
    /// Summed over all peers.
    pub peer_sent: f64,
    pub peer_received: f64,
    /// The sum in seconds and the count of the round trips to each peer, by its hexadecimal ID.
    pub round_trips: BTreeMap<String, (f64, f64)>,
    pub puts: Option<f64>,
    pub deletes: Option<f64>,
    /// The size of all keys and values that were put.
    pub put_bytes: Option<f64>,
    pub keys: Option<f64>,
    pub watchers: Option<f64>,
    pub slow_watchers: Option<f64>,
    pub events: Option<f64>,
    pub pending_events: Option<f64>,
    pub pending_proposals: Option<f64>,
    pub failed_proposals: Option<f64>,
    pub leases_granted: Option<f64>,
    /// Includes the leases that expired.
    pub leases_revoked: Option<f64>,
    pub leases_renewed: Option<f64>,
    /// The sum of the granted TTLs, in seconds.
    pub lease_ttls: Option<f64>,
    pub cpu_seconds: Option<f64>,
    /// Quorate's request statistics, or why they could not be read. `None` on etcd.
    pub top: Option<Result<Top, String>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MethodCounters {
    /// Completed calls of a unary method, or messages received on a stream.
    pub requests: f64,
    /// Failed unary calls by status code. Streams are left out, because etcd counts their normal end as an error.
    pub errors: BTreeMap<String, f64>,
    pub latency: Option<Histogram>,
}

/// Histogram buckets by method, as (upper bound, cumulative count).
type Buckets<'a> = BTreeMap<&'a str, Vec<(f64, f64)>>;

impl LoadCounters {
    pub fn parse(page: &str) -> Self {
        let mut counters = Self::default();
        let (mut grpc_buckets, mut etcd_buckets) = (Buckets::new(), Buckets::new());
        for line in lines(page) {
            if let Some(rest) = line.strip_prefix("grpc_server_") {
                if let Some(labels) = rest.strip_prefix("handling_seconds_bucket") {
                    add_bucket(&mut grpc_buckets, unary_method(labels), labels);
                } else if !line.ends_with(" 0") {
                    // Zero counters are skipped: half of a page is status codes that never occurred.
                    counters.add_rpc(rest);
                }
            } else if let Some(labels) =
                line.strip_prefix("etcd_server_request_duration_seconds_bucket")
            {
                add_bucket(&mut etcd_buckets, successful_request(labels), labels);
            } else if line.starts_with("etcd_") || line.starts_with("process_cpu") {
                counters.add(line);
            }
        }
        // Prefer the request histograms of etcd 3.7 and Quorate. They cover the main methods even without
        // `--metrics=extensive`, and have finer buckets.
        grpc_buckets.extend(etcd_buckets);
        for (name, buckets) in grpc_buckets {
            if let Some(method) = counters.methods.get_mut(name) {
                method.latency = Some(Histogram::new(buckets));
            }
        }
        counters
    }

    fn add_rpc(&mut self, line: &str) -> Option<()> {
        let (name, labels) = line.split_once('{')?;
        let (method, count) = (label(labels, "grpc_method=\"")?, finite(labels)?);
        match (name, unary_method(labels).is_some()) {
            ("handled_total", true) => {
                let code = label(labels, "grpc_code=\"")?;
                let method = self.methods.entry(method.to_owned()).or_default();
                method.requests += count;
                if code != "OK" {
                    method.errors.insert(code.to_owned(), count);
                }
            }
            ("msg_received_total", false) => {
                self.methods.entry(method.to_owned()).or_default().requests += count;
            }
            ("msg_sent_total", false) if method == "Snapshot" => self.snapshot_chunks = count,
            _ => {}
        }
        Some(())
    }

    fn add(&mut self, line: &str) -> Option<()> {
        let (name, rest) = line.split_at(memchr::memchr2(b'{', b' ', line.as_bytes())?);
        let field = match name {
            "etcd_network_client_grpc_sent_bytes_total" => &mut self.client_sent,
            "etcd_network_client_grpc_received_bytes_total" => &mut self.client_received,
            "etcd_mvcc_put_total" => &mut self.puts,
            "etcd_mvcc_delete_total" => &mut self.deletes,
            "etcd_debugging_mvcc_total_put_size_in_bytes" => &mut self.put_bytes,
            "etcd_debugging_mvcc_keys_total" => &mut self.keys,
            "etcd_debugging_mvcc_watcher_total" => &mut self.watchers,
            "etcd_debugging_mvcc_slow_watcher_total" => &mut self.slow_watchers,
            "etcd_debugging_mvcc_events_total" => &mut self.events,
            "etcd_debugging_mvcc_pending_events_total" => &mut self.pending_events,
            "etcd_server_proposals_pending" => &mut self.pending_proposals,
            "etcd_server_proposals_failed_total" => &mut self.failed_proposals,
            "etcd_debugging_lease_granted_total" => &mut self.leases_granted,
            "etcd_debugging_lease_revoked_total" => &mut self.leases_revoked,
            "etcd_debugging_lease_renewed_total" => &mut self.leases_renewed,
            "etcd_debugging_lease_ttl_total_sum" => &mut self.lease_ttls,
            "process_cpu_seconds_total" => &mut self.cpu_seconds,
            _ => return self.add_peer(name.strip_prefix("etcd_network_peer_")?, rest),
        };
        *field = finite(rest);
        Some(())
    }

    fn add_peer(&mut self, name: &str, rest: &str) -> Option<()> {
        let peer = || label(rest, "To=\"").map(str::to_owned);
        let total = match name {
            "sent_bytes_total" => &mut self.peer_sent,
            "received_bytes_total" => &mut self.peer_received,
            "round_trip_time_seconds_sum" => &mut self.round_trips.entry(peer()?).or_default().0,
            "round_trip_time_seconds_count" => &mut self.round_trips.entry(peer()?).or_default().1,
            _ => return None,
        };
        *total += finite(rest)?;
        Some(())
    }
}

/// JSON, and so a recording, cannot hold NaN or infinity.
fn finite(rest: &str) -> Option<f64> {
    value(rest).filter(|value| value.is_finite())
}

fn unary_method(labels: &str) -> Option<&str> {
    label(labels, "grpc_method=\"").filter(|_| labels.contains("grpc_type=\"unary\""))
}

/// The gRPC method that a series of `etcd_server_request_duration_seconds` belongs to.
fn successful_request(labels: &str) -> Option<&str> {
    match label(labels, "type=\"").filter(|_| labels.contains("success=\"true\""))? {
        "ReadonlyTxn" => Some("Txn"),
        "Compaction" => Some("Compact"),
        method => Some(method),
    }
}

/// Series of the same method are summed.
fn add_bucket<'a>(all: &mut Buckets<'a>, method: Option<&'a str>, labels: &str) -> Option<()> {
    let buckets = all.entry(method?).or_default();
    let (bound, count) = (bound(labels)?, finite(labels)?);
    match buckets.iter_mut().find(|(other, _)| *other == bound) {
        Some((_, sum)) => *sum += count,
        None => buckets.push((bound, count)),
    }
    Some(())
}
