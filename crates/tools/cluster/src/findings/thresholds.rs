//! The limits that depend on the members' Raft timeouts. `limits.rs` has the others.

use std::time::Duration;

use quorate_observe::ClusterSnapshot;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Thresholds {
    /// The members' `--heartbeat-interval`, which they do not reveal. `None` takes that of this host's member, or else the default.
    pub heartbeat_interval: Option<Duration>,
    /// The members' `--election-timeout`, which they do not reveal. `None` takes that of this host's member, or else the default.
    pub election_timeout: Option<Duration>,
}

impl Thresholds {
    pub fn for_timeouts(heartbeat: Option<Duration>, election: Option<Duration>) -> Self {
        Self { heartbeat_interval: heartbeat, election_timeout: election }
    }

    /// Fills in the timeouts that the operator has not given.
    pub(super) fn with_timeouts_of(&self, cluster: &ClusterSnapshot) -> Self {
        let mut members = cluster.local_members().filter(|local| local.id.is_some());
        let Some(found) = members.find_map(|local| local.examined.raft_timeouts_ms) else {
            return self.clone();
        };
        let [heartbeat, election] = found.map(|ms| Some(Duration::from_millis(ms)));
        Self::for_timeouts(
            self.heartbeat_interval.or(heartbeat),
            self.election_timeout.or(election),
        )
    }

    pub(super) fn heartbeat(&self) -> Duration {
        self.heartbeat_interval.unwrap_or(Duration::from_millis(100))
    }

    pub(super) fn election(&self) -> Duration {
        self.election_timeout.unwrap_or(Duration::from_secs(1))
    }

    /// With the default timeout, this is the fsync p99 that etcd's alert rules warn about.
    pub(super) fn fsync_warning(&self) -> Duration {
        self.election() / 2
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
