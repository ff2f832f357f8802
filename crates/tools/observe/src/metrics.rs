//! Extracts the few values that the model needs from a member's `/metrics` page.
//!
//! This is a minimal parser for the Prometheus text format 0.0.4. It skips unknown metrics and malformed lines.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::load::LoadCounters;
use super::{Histogram, MemberId};

/// The values from one scrape. Metrics that the member does not export are `None`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scrape {
    /// The member that the page is about.
    pub member_id: Option<MemberId>,
    /// Where the page was read, unless that is the member's endpoint.
    pub url: Option<String>,
    pub has_leader: Option<bool>,
    pub pending_proposals: Option<f64>,
    /// Proposals that failed since the start.
    pub failed_proposals: Option<f64>,
    /// The feature gates that are on.
    pub features: Vec<String>,
    /// WAL fsync duration.
    pub fsync: Option<Histogram>,
    /// Backend commit duration.
    pub commit: Option<Histogram>,
    /// The quota in bytes. 0 means that the quota is disabled.
    pub quota: Option<f64>,
    /// Puts applied by this member since it started.
    pub puts: Option<f64>,
    /// Resident memory in bytes.
    pub memory: Option<f64>,
    /// When the process started, in Unix seconds.
    pub started: Option<f64>,
    pub open_files: Option<f64>,
    /// The open file limit.
    pub files_limit: Option<f64>,
    /// Entries applied slowly since the start.
    pub slow_applies: Option<f64>,
    /// Leader changes seen since the start.
    pub leader_changes: Option<f64>,
    /// The revision of the last compaction.
    pub compact_revision: Option<f64>,
    /// When the last compaction ran, in Unix seconds. 0 if there was none since the start.
    pub last_compaction: Option<f64>,
    /// Compactions since the start that have processed the index, which is their first phase.
    pub compactions_begun: Option<f64>,
    pub compactions_finished: Option<f64>,
    /// 1 while a defragmentation runs.
    pub defragmenting: Option<f64>,
    pub defragmentations: Option<f64>,
    /// This member's view of its peers.
    pub peers: Vec<Peer>,
    /// The peers that hold the data of another cluster with the same ID. Only Quorate detects that.
    pub peers_with_other_data: Vec<MemberId>,
    /// When the server's TLS certificate expires, in Unix seconds.
    pub certificate_ends: Option<i64>,
    /// Seconds that the server's clock is ahead of the local clock, from the Date header.
    pub clock_ahead: Option<i64>,
    /// How long the scrape took. Its values can be that much older than its arrival.
    pub took: Duration,
    /// Whether the page has metrics that only `quorate-server` exports.
    #[serde(alias = "is_quorate")]
    pub runs_quorate: bool,
    /// `None` in the recordings of earlier releases.
    pub load: Option<Box<LoadCounters>>,
}

/// What a member's metrics report about one peer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Peer {
    pub id: MemberId,
    /// Bytes received from the peer since this member started.
    pub received: Option<f64>,
    /// Whether the connection is reported as active. etcd keeps reporting that for a while after the peer stops.
    pub is_active: Option<bool>,
    /// How often the connection was lost. `None` if it never was, and in the recordings of earlier releases.
    pub disconnects: Option<f64>,
}

impl Scrape {
    pub fn parse(text: &str) -> Self {
        let mut scrape = Self::default();
        let mut fsync = Vec::new();
        let mut commit = Vec::new();
        let mut old_puts = None;
        for line in relevant_lines(text) {
            // Most lines are irrelevant, so match the name before parsing the rest.
            let Some(end) = memchr::memchr2(b'{', b' ', line.as_bytes()) else { continue };
            let (name, rest) = line.split_at(end);
            let value = || value(rest);
            match name {
                "etcd_disk_wal_fsync_duration_seconds_bucket" => {
                    fsync.extend(bound(rest).zip(value()));
                }
                "etcd_disk_backend_commit_duration_seconds_bucket" => {
                    commit.extend(bound(rest).zip(value()));
                }
                "etcd_server_quota_backend_bytes" => scrape.quota = value(),
                "etcd_mvcc_put_total" => scrape.puts = value(),
                // Its name before etcd 3.4.
                "etcd_debugging_mvcc_put_total" => old_puts = value(),
                "process_resident_memory_bytes" => scrape.memory = value(),
                "process_start_time_seconds" => scrape.started = value(),
                "process_open_fds" => scrape.open_files = value(),
                "process_max_fds" => scrape.files_limit = value(),
                "etcd_server_slow_apply_total" => scrape.slow_applies = value(),
                "etcd_server_leader_changes_seen_total" => scrape.leader_changes = value(),
                "etcd_debugging_mvcc_compact_revision" => scrape.compact_revision = value(),
                "etcd_debugging_mvcc_db_compaction_last" => scrape.last_compaction = value(),
                "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds_count" => {
                    scrape.compactions_begun = value();
                }
                "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count" => {
                    scrape.compactions_finished = value();
                }
                "etcd_disk_defrag_inflight" => scrape.defragmenting = value(),
                "etcd_disk_backend_defrag_duration_seconds_count" => {
                    scrape.defragmentations = value();
                }
                "quorate_request_bytes_in_flight" => scrape.runs_quorate = true,
                "etcd_server_proposals_pending" => scrape.pending_proposals = value(),
                "etcd_server_proposals_failed_total" => scrape.failed_proposals = value(),
                _ => scrape.read_labelled(name, rest),
            }
        }
        scrape.puts = scrape.puts.or(old_puts);
        scrape.fsync = (!fsync.is_empty()).then(|| Histogram::new(fsync));
        scrape.commit = (!commit.is_empty()).then(|| Histogram::new(commit));
        scrape
    }

    /// Reads the metrics whose labels matter.
    fn read_labelled(&mut self, name: &str, rest: &str) {
        let is_set = || value(rest).map(|value| value > 0.0);
        match name {
            "etcd_server_id" if is_set() == Some(true) => {
                self.member_id = member_label(rest, "server_id=\"");
            }
            "etcd_server_has_leader" => self.has_leader = is_set(),
            "etcd_server_feature_enabled" if is_set() == Some(true) => {
                self.features.extend(label(rest, "name=\"").map(str::to_owned));
            }
            "etcd_network_peer_received_bytes_total" => {
                if let Some(peer) = self.peer(rest, "From=\"") {
                    peer.received = value(rest);
                }
            }
            "quorate_peer_has_other_data" if is_set() == Some(true) => {
                self.peers_with_other_data.extend(member_label(rest, "Remote=\""));
            }
            "etcd_network_active_peers" => {
                if let Some(peer) = self.peer(rest, "Remote=\"") {
                    peer.is_active = is_set();
                }
            }
            "etcd_network_disconnected_peers_total" => {
                if let Some(peer) = self.peer(rest, "Remote=\"") {
                    peer.disconnects = value(rest);
                }
            }
            _ => {}
        }
    }

    /// Finds or creates the entry for the peer that the label names.
    fn peer(&mut self, labels: &str, name: &str) -> Option<&mut Peer> {
        let id = member_label(labels, name)?;
        let at = match self.peers.iter().position(|peer| peer.id == id) {
            Some(at) => at,
            None => {
                self.peers.push(Peer { id, received: None, is_active: None, disconnects: None });
                self.peers.len() - 1
            }
        };
        self.peers.get_mut(at)
    }
}

/// Cheap prefilter. Most of a page is gRPC and Go runtime metrics, and the dashboard scrapes every member every second.
fn relevant_lines(text: &str) -> impl Iterator<Item = &str> {
    let is_wanted =
        |line: &&str| ["etcd_", "process_", "quorate_"].iter().any(|start| line.starts_with(start));
    lines(text).filter(is_wanted)
}

pub(super) fn lines(text: &str) -> impl Iterator<Item = &str> {
    let mut start = 0;
    let ends = memchr::memchr_iter(b'\n', text.as_bytes()).chain([text.len()]);
    ends.filter_map(move |end| text.get(std::mem::replace(&mut start, end + 1)..end))
}

/// The value after the name and labels. Label values may contain braces and spaces.
pub(super) fn value(rest: &str) -> Option<f64> {
    let start = memchr::memrchr(b'}', rest.as_bytes()).map_or(0, |end| end + 1);
    rest[start..].split_ascii_whitespace().next()?.parse().ok()
}

/// The `le` label of a bucket.
pub(super) fn bound(labels: &str) -> Option<f64> {
    let text = label(labels, "le=\"")?;
    if text == "+Inf" { Some(f64::INFINITY) } else { text.parse().ok() }
}

/// The value of a label. `name` includes the `=` and the opening quote. A substring search is enough, because none of
/// the names used here is a suffix of another.
pub(super) fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    let start = labels.find(name)? + name.len();
    labels[start..].split('"').next()
}

fn member_label(labels: &str, name: &str) -> Option<MemberId> {
    label(labels, name)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = r#"# HELP etcd_disk_wal_fsync_duration_seconds The latency distributions of fsync called by WAL.
# TYPE etcd_disk_wal_fsync_duration_seconds histogram
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.001"} 3
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.002"} 9
etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 10
etcd_disk_wal_fsync_duration_seconds_sum 0.0123
etcd_disk_wal_fsync_duration_seconds_count 10
etcd_server_quota_backend_bytes 2.147483648e+09
etcd_debugging_mvcc_put_total 41
etcd_mvcc_put_total 42
grpc_server_handled_total{grpc_code="OK",grpc_method="Put {odd} name"} 5
etcd_network_active_peers{Local="8e9e05c52164694d",Remote="ff"} 1
etcd_network_peer_received_bytes_total{From="ff"} 1.5e+06
etcd_server_id{server_id="a1"} 1
etcd_server_feature_enabled{name="Off",stage="BETA"} 0
etcd_server_feature_enabled{name="On",stage="BETA"} 1
"#;

    /// Buckets, gauges with exponents and labels with spaces and braces are read.
    #[test]
    fn page_is_read() {
        let scrape = Scrape::parse(PAGE);
        assert_eq!(scrape.quota, Some(2_147_483_648.0));
        assert_eq!(scrape.puts, Some(42.0), "the newer name wins");
        let fsync = scrape.fsync.unwrap();
        assert_eq!(fsync.count(), 10.0);
        let peer = Peer {
            id: MemberId(255),
            received: Some(1.5e6),
            is_active: Some(true),
            disconnects: None,
        };
        assert_eq!((scrape.member_id, scrape.features), (Some(MemberId(0xa1)), vec!["On".into()]));
        assert_eq!(scrape.peers, [peer]);
    }

    /// Absent metrics are `None` rather than 0, and malformed lines do not affect the others.
    #[test]
    fn missing_is_none() {
        let scrape = Scrape::parse("garbage\n{}\n}{ 5\nprocess_resident_memory_bytes 7e6\nx{ 1");
        assert_eq!(scrape, Scrape { memory: Some(7e6), ..Scrape::default() });
    }
}
