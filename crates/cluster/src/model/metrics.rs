//! Reads a member's `/metrics` text into the few figures the model shows.
//!
//! A reader for the Prometheus text format, version 0.0.4; not a general library: names that are not wanted are
//! skipped, and a line that cannot be read costs only itself.

use serde::{Deserialize, Serialize};

use super::{Histogram, MemberId};

/// What the model takes from one `/metrics` page; what the member does not export stays `None`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scrape {
    /// Duration of the log's fsync.
    pub fsync: Option<Histogram>,
    /// Duration of the engine's commit.
    pub commit: Option<Histogram>,
    /// The quota in bytes; 0 means that the member has switched the quota off.
    pub quota: Option<f64>,
    /// Puts applied by this member since it started.
    pub puts: Option<f64>,
    /// Resident memory in bytes.
    pub memory: Option<f64>,
    /// When the process started, in Unix seconds.
    pub started: Option<f64>,
    /// Open files and sockets.
    pub open_files: Option<f64>,
    /// How many may be open.
    pub files_limit: Option<f64>,
    /// Entries applied slowly since the start.
    pub slow_applies: Option<f64>,
    /// Leader changes seen since the start.
    pub leader_changes: Option<f64>,
    /// The revision up to which history is gone.
    pub compact_revision: Option<f64>,
    /// When history was last dropped, in Unix seconds; 0 if never since the start.
    pub last_compaction: Option<f64>,
    /// 1 while a defragmentation runs.
    pub defragmenting: Option<f64>,
    /// Defragmentations since the start.
    pub defragmentations: Option<f64>,
    /// The other members, as this one hears them.
    pub peers: Vec<Peer>,
    /// When the certificate shown with the page ends, in Unix seconds.
    pub certificate_ends: Option<i64>,
    /// Seconds that the server's clock is ahead of ours, by the page's date.
    pub clock_ahead: Option<i64>,
    /// The page has figures that only `quorate-server` has.
    pub is_quorate: bool,
}

/// What a member's metrics tell about another member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Peer {
    /// The other member.
    pub id: MemberId,
    /// Bytes received from it since this one started.
    pub received: Option<f64>,
    /// Whether the connection to it counts as active. etcd goes on saying so for a while after a process was stopped.
    pub is_active: Option<bool>,
}

impl Scrape {
    /// Reads the page.
    pub fn parse(text: &str) -> Self {
        let mut scrape = Self::default();
        let mut fsync = Vec::new();
        let mut commit = Vec::new();
        let mut old_puts = None;
        for line in wanted_lines(text) {
            // Most lines are not wanted, so the rest of a line is read only behind a name that is.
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
                "etcd_disk_defrag_inflight" => scrape.defragmenting = value(),
                "etcd_disk_backend_defrag_duration_seconds_count" => {
                    scrape.defragmentations = value();
                }
                "quorate_request_bytes_in_flight" => scrape.is_quorate = true,
                "etcd_network_peer_received_bytes_total" => {
                    if let Some(peer) = scrape.peer(rest, "From=\"") {
                        peer.received = value();
                    }
                }
                "etcd_network_active_peers" => {
                    if let Some(peer) = scrape.peer(rest, "Remote=\"") {
                        peer.is_active = value().map(|value| value > 0.0);
                    }
                }
                _ => {}
            }
        }
        scrape.puts = scrape.puts.or(old_puts);
        scrape.fsync = (!fsync.is_empty()).then(|| Histogram::new(fsync));
        scrape.commit = (!commit.is_empty()).then(|| Histogram::new(commit));
        scrape
    }

    /// The entry of the member that the label names.
    fn peer(&mut self, labels: &str, name: &str) -> Option<&mut Peer> {
        let id = MemberId(u64::from_str_radix(label(labels, name)?, 16).ok()?);
        let at = match self.peers.iter().position(|peer| peer.id == id) {
            Some(at) => at,
            None => {
                self.peers.push(Peer { id, received: None, is_active: None });
                self.peers.len() - 1
            }
        };
        self.peers.get_mut(at)
    }
}

/// The lines that may hold a figure of ours. Most of a page is counters of gRPC calls and of Go's runtime, and the dashboard
/// reads a page of every member every second.
fn wanted_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut start = 0;
    let ends = memchr::memchr_iter(b'\n', text.as_bytes()).chain([text.len()]);
    let lines = ends.filter_map(move |end| text.get(std::mem::replace(&mut start, end + 1)..end));
    let is_wanted = |line: &&str| {
        ["etcd_", "process_", "quorate_request_"].iter().any(|start| line.starts_with(start))
    };
    lines.filter(is_wanted)
}

/// The figure behind a name and its labels. A label's value may hold braces and spaces.
fn value(rest: &str) -> Option<f64> {
    let start = memchr::memrchr(b'}', rest.as_bytes()).map_or(0, |end| end + 1);
    rest[start..].split_ascii_whitespace().next()?.parse().ok()
}

/// The `le` label of a bucket.
fn bound(labels: &str) -> Option<f64> {
    let text = label(labels, "le=\"")?;
    if text == "+Inf" { Some(f64::INFINITY) } else { text.parse().ok() }
}

/// The value behind a label's name and its quote. The few names asked for here end no other name's text.
fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    let start = labels.find(name)? + name.len();
    labels[start..].split('"').next()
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
"#;

    /// Buckets, gauges with exponents and labels with spaces and braces are read.
    #[test]
    fn page_is_read() {
        let scrape = Scrape::parse(PAGE);
        assert_eq!(scrape.quota, Some(2_147_483_648.0));
        assert_eq!(scrape.puts, Some(42.0), "the newer name wins");
        let fsync = scrape.fsync.unwrap();
        assert_eq!(fsync.count(), 10.0);
        let peer = Peer { id: MemberId(255), received: Some(1.5e6), is_active: Some(true) };
        assert_eq!(scrape.peers, [peer]);
    }

    /// What the page does not hold is missing, not 0; garbage costs nothing else.
    #[test]
    fn missing_is_none() {
        let scrape = Scrape::parse("garbage\n{}\n}{ 5\nprocess_resident_memory_bytes 7e6\nx{ 1");
        assert_eq!(scrape, Scrape { memory: Some(7e6), ..Scrape::default() });
    }
}
