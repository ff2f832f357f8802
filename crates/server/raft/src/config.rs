//! Raft's startup configuration, its fixed limits and its metrics hooks.

use std::path::PathBuf;
use std::time::Duration;

use quorate_etcd_files::wal;
use quorate_state::types::MemberId;

/// Maximum number of entries passed to the state machine in one batch.
pub const APPLY_MAX: usize = 200;
/// A batch for the state machine is full once its entries reach this many bytes.
pub const APPLY_BYTES_MAX: usize = 4 << 20;
/// Proposals are rejected when the commit index is this far ahead of the applied index (etcd's
/// maxGapBetweenApplyAndCommitIndex).
pub const APPLY_GAP_MAX: u64 = 5000;
/// Capacity of the proposal queue to raft's thread, and of the relay queue to the leader.
pub const PROPOSE_QUEUE: usize = 8192;
/// Maximum number of pending proposals on this member. Further proposals are rejected.
pub const PROPOSALS_MAX: usize = 65_536;
/// Delay before a proposal that the leader rejected is retried. A leader change ends the delay early.
pub const REJECTED_PAUSE: Duration = Duration::from_millis(25);
/// Maximum number of reads queued for a read index.
pub const READ_QUEUE: usize = 16_384;
/// An unanswered read index request is retried after this time (etcd's readIndexRetryTime).
pub const READ_RETRY: Duration = Duration::from_millis(500);
/// Maximum size of a snapshot chunk on the wire, in bytes. Small, so that even a slow link shows progress.
pub const SNAPSHOT_CHUNK: usize = 64 << 10;
/// Maximum number of snapshot chunks that wait for the network, or for the receiver's disk.
pub const SNAPSHOT_CHUNKS: usize = 32;

/// Receives raft's measurements, which the `metrics` crate exports under etcd's names. Methods must not block.
pub trait Observer: Send + Sync + 'static {
    /// The log was synced (`etcd_disk_wal_fsync_duration_seconds`).
    fn wal_synced(&self, _took: Duration) {}
    /// A proposal was submitted (`etcd_server_proposals_pending` goes up).
    fn proposal_started(&self) {}
    /// A proposal finished (`pending` goes down; on failure, `etcd_server_proposals_failed_total` goes up).
    fn proposal_ended(&self, _failed: bool) {}
    /// A read index was not confirmed in time (`etcd_server_slow_read_indexes_total`).
    fn read_index_slow(&self) {}
    /// A read index request failed (`etcd_server_read_indexes_failed_total`).
    fn read_index_failed(&self) {}
    /// Log records were handed to the operating system (`etcd_disk_wal_write_*`).
    fn wal_written(&self, _bytes: usize, _took: Duration) {}
    /// A heartbeat is being sent to a peer.
    fn heartbeat_sent(&self, _since_last: Duration) {}
    fn snapshot_sending(&self, _to: MemberId) {}
    fn snapshot_sent(&self, _to: MemberId, _took: Duration, _failed: bool) {}
    fn snapshot_receiving(&self, _from: MemberId) {}
    /// A received snapshot is completely on disk. `sync` is the duration of its final sync.
    fn snapshot_saved(&self, _took: Duration, _sync: Duration) {}
    fn snapshot_received(&self, _from: MemberId, _took: Duration, _failed: bool) {}
}

/// An [`Observer`] that discards everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoObserver;

impl Observer for NoObserver {}

/// WAL size limits that have no flag. The simulator lowers them so that it reaches them with little data.
#[derive(Clone, Copy, Debug)]
pub struct WalLimits {
    pub segments: wal::Options,
    /// New entries are rejected while this many bytes wait for the disk.
    pub unsynced_bytes_max: usize,
    /// A leader holds at most this many bytes of entries for a lagging follower, beyond those that it keeps anyway.
    pub held_bytes_max: u64,
}

impl Default for WalLimits {
    fn default() -> WalLimits {
        WalLimits {
            segments: wal::Options::default(),
            unsynced_bytes_max: 32 << 20,
            held_bytes_max: 2 << 30,
        }
    }
}

/// Settings of one member.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    pub member_id: MemberId,
    /// Peers with a different cluster ID are rejected.
    pub cluster_id: u64,
    /// `--heartbeat-interval`.
    pub heartbeat: Duration,
    /// `--election-timeout`.
    pub election: Duration,
    /// `--initial-election-tick-advance`: a starting member may campaign early, without waiting for a full election timeout.
    pub initial_election_tick_advance: bool,
    /// `--pre-vote`.
    pub pre_vote: bool,
    /// `--snapshot-count`: applied entries between two attempts to purge the log.
    pub snapshot_count: u64,
    /// `--snapshot-catchup-entries`: entries kept below the durable index for lagging followers.
    pub snapshot_catchup_entries: u64,
    /// `--max-wals`: number of WAL segments to retain even if their entries are purged; 0 retains all.
    pub max_wals: usize,
    /// Segment and queue sizes.
    pub wal_limits: WalLimits,
    /// `member/wal`. Must contain a WAL, either freshly bootstrapped (`quorate_etcd_files`) or from an earlier run.
    pub wal_dir: PathBuf,
    /// `member/snap`: received snapshots are written here as `tmp*`.
    pub snap_dir: PathBuf,
    /// Largest encoded request, in bytes (`--max-request-bytes`).
    pub max_request_bytes: usize,
    /// `--unsafe-no-fsync`.
    pub unsafe_no_fsync: bool,
}

impl RaftConfig {
    /// How long a proposal may take: 5 s for the disk plus two elections (etcd's ReqTimeout).
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election
    }

    /// How long a follower or a snapshot transfer may make no progress. By default, this equals etcd's
    /// releaseDelayAfterSnapshot.
    pub(crate) fn progress_timeout(&self) -> Duration {
        30 * self.election
    }
}
