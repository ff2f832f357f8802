//! The thresholds of the rules, and where each comes from.

use std::time::Duration;

use super::LoadLimits;
use quorate_observe::ClusterSnapshot;

/// [`Thresholds::default`] follows etcd's own recommendations.
#[derive(Debug, Clone, PartialEq)]
pub struct Thresholds {
    /// Entries that a member may lag behind the leader. Half of etcd's default snapshot count.
    pub lag_entries: u64,
    /// Quota usage that triggers a warning (etcd-diagnosis).
    pub quota_warning: f64,
    /// Quota usage that is critical (etcd's alert rules).
    pub quota_critical: f64,
    /// A file is fragmented if less than this fraction is in use (etcd's alert rules).
    pub in_use_share: f64,
    /// Smaller files are never reported as fragmented (etcd's alert rules).
    pub fragmentation_min_bytes: u64,
    /// Fsync p99 that etcd's FAQ still calls good.
    pub fsync_good: Duration,
    /// Fsync p99 that etcd's alert rules warn about.
    pub fsync_warning: Duration,
    /// Fsync p99 that etcd's alert rules call critical.
    pub fsync_critical: Duration,
    /// Backend commit p99 that etcd's FAQ still calls good.
    pub commit_good: Duration,
    /// Backend commit p99 that etcd's alert rules warn about.
    pub commit_warning: Duration,
    /// A linearizable read slower than this is reported: half of etcd's default election timeout.
    pub linearizable_read: Duration,
    /// Leader changes inside the window (etcd's alert rules: 4 in 15 minutes).
    pub leader_changes: u32,
    /// A certificate that expires sooner than this triggers a warning.
    pub certificate_warning: Duration,
    /// A certificate that expires sooner than this is critical.
    pub certificate_critical: Duration,
    /// Allowed clock skew. etcd warns above one second, and the Date header is only accurate to one second.
    pub clock_seconds: u64,
    /// Fraction of the open file limit that triggers a warning.
    pub files_share: f64,
    pub load: LoadLimits,
    /// The members' `--heartbeat-interval`, which they do not reveal. `None` takes that of this host's member, or else the default.
    pub heartbeat_interval: Option<Duration>,
    /// The members' `--election-timeout`, which they do not reveal. `None` takes that of this host's member, or else the default.
    pub election_timeout: Option<Duration>,
}

impl Thresholds {
    /// The defaults for a cluster with these Raft timeouts. An fsync that outlasts the election timeout is critical.
    pub fn for_timeouts(heartbeat: Option<Duration>, election: Option<Duration>) -> Self {
        let base =
            Self { heartbeat_interval: heartbeat, election_timeout: election, ..Self::default() };
        let election = base.election();
        Self { fsync_warning: election / 2, fsync_critical: election, ..base }
    }

    /// Fills in the timeouts that the operator has not given. A limit that the operator has set stays.
    pub(super) fn with_timeouts_of(&self, cluster: &ClusterSnapshot) -> Self {
        let mut members = cluster.local_members().filter(|local| local.id.is_some());
        let Some(found) = members.find_map(|local| local.examined.raft_timeouts_ms) else {
            return self.clone();
        };
        let [heartbeat, election] = found.map(|ms| Some(Duration::from_millis(ms)));
        let before = Self::for_timeouts(self.heartbeat_interval, self.election_timeout);
        let after = Self::for_timeouts(
            self.heartbeat_interval.or(heartbeat),
            self.election_timeout.or(election),
        );
        let derived = |limit: fn(&Self) -> Duration| {
            limit(if limit(self) == limit(&before) { &after } else { self })
        };
        Self {
            heartbeat_interval: after.heartbeat_interval,
            election_timeout: after.election_timeout,
            fsync_warning: derived(|it| it.fsync_warning),
            fsync_critical: derived(|it| it.fsync_critical),
            ..self.clone()
        }
    }

    pub(super) fn heartbeat(&self) -> Duration {
        self.heartbeat_interval.unwrap_or(Duration::from_millis(100))
    }

    pub(super) fn election(&self) -> Duration {
        self.election_timeout.unwrap_or(Duration::from_secs(1))
    }

    /// Names both timeouts, and says which are assumed.
    pub(super) fn describe_timeouts(&self) -> String {
        let note = |known: Option<Duration>| if known.is_some() { "" } else { " (assumed)" };
        format!(
            "the heartbeat interval is {} ms{} and the election timeout {} ms{}",
            self.heartbeat().as_millis(),
            note(self.heartbeat_interval),
            self.election().as_millis(),
            note(self.election_timeout)
        )
    }
}

impl Default for Thresholds {
    fn default() -> Self {
        Self {
            lag_entries: 5_000,
            quota_warning: 0.80,
            quota_critical: 0.95,
            in_use_share: 0.5,
            fragmentation_min_bytes: 100 << 20,
            fsync_good: Duration::from_millis(10),
            fsync_warning: Duration::from_millis(500),
            fsync_critical: Duration::from_secs(1),
            commit_good: Duration::from_millis(25),
            commit_warning: Duration::from_millis(250),
            linearizable_read: Duration::from_millis(500),
            leader_changes: 4,
            certificate_warning: Duration::from_secs(30 * 86_400),
            certificate_critical: Duration::from_secs(86_400),
            clock_seconds: 2,
            files_share: 0.80,
            load: LoadLimits::default(),
            heartbeat_interval: None,
            election_timeout: None,
        }
    }
}
