//! The cluster at one point in time, as plain data. It is the input of the screens, the rules and the JSON output.
//!
//! [`super::assemble`] builds these values. This module uses neither the network nor the clock.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use quorate_advice::Place;

use super::{
    Address, Audit, ClusterId, Failure, InactivePeer, MemberId, MemberLoad, MemberState,
    Misdirected, PeerReport, Progress, Quorum, Refusal, Totals, Value,
};
use quorate_advice::text::printable;

/// Everything known about a cluster at one moment.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterSnapshot {
    pub at: Timestamp,
    /// How this program reaches the cluster.
    pub access: Access,
    /// The number of polling rounds started so far.
    pub round: u64,
    /// The cluster ID from the response headers.
    pub cluster_id: Value<ClusterId>,
    /// The leader according to the members in the highest term. `Known(None)` if they report none.
    pub leader: Value<Option<MemberId>>,
    /// The highest term of any member.
    pub term: Value<u64>,
    /// The highest revision of any member.
    pub revision: Value<i64>,
    /// Voters, and how many of them are alive.
    pub quorum: Value<Quorum>,
    /// Whether a linearizable read succeeded on any member in the latest round.
    pub is_serving: Value<bool>,
    /// Whether log entries commit, as of the last minute.
    #[serde(default = "not_recorded")]
    pub is_committing: Value<bool>,
    pub alarms: Value<Vec<Alarm>>,
    /// Puts applied per second, from the leader's metrics.
    pub puts_per_second: Value<f64>,
    /// Revisions per second, from the response headers, so it is available without metrics.
    pub revisions_per_second: Value<f64>,
    /// Leader changes observed in this session, and for `--check` in its earlier runs.
    pub leader_changes: LeaderChanges,
    /// Sorted by name.
    pub members: Vec<MemberSnapshot>,
    /// Endpoints that match no member, because they are unreachable or belong to another cluster.
    pub unmatched_endpoints: Vec<UnmatchedEndpoint>,
    /// Whether the first probe of a configured endpoint has not ended. It may turn out to match no member.
    #[serde(skip)]
    pub has_pending_endpoint: bool,
    /// Endpoints whose member list differs from the one shown.
    pub dissenting_member_lists: Vec<String>,
    /// The latest results of the checks that do not run in every round.
    #[serde(default)]
    pub audit: Audit,
}

impl ClusterSnapshot {
    /// The snapshot before any response.
    pub fn empty() -> Self {
        Self::default()
    }

    pub fn member(&self, id: MemberId) -> Option<&MemberSnapshot> {
        self.members.iter().find(|member| member.id == id)
    }

    /// The member's [label](MemberSnapshot::label), or the ID if it is not in the member list.
    pub fn label_of(&self, id: MemberId) -> String {
        self.member(id).map_or_else(|| id.to_string(), MemberSnapshot::label)
    }

    /// The leader, if it is known and in the member list.
    pub fn leader_member(&self) -> Option<&MemberSnapshot> {
        self.leader.last().copied().flatten().and_then(|id| self.member(id))
    }

    /// Whether the responding members have a leader, or else whether the metrics of those that do not respond show one.
    pub fn has_leader(&self) -> Option<bool> {
        let by_metrics = || self.audit.ports.has_leader.values().max().copied();
        self.leader.known().map(Option::is_some).or_else(by_metrics)
    }

    /// The last known alarms of one kind.
    pub fn alarms_of(&self, kind: &AlarmKind) -> Vec<Alarm> {
        let alarms = self.alarms.last().into_iter().flatten();
        alarms.filter(|alarm| alarm.kind == *kind).cloned().collect()
    }

    pub fn place(&self) -> &Place {
        &self.access.place
    }

    pub fn has_alarm(&self, kind: &AlarmKind) -> bool {
        !self.alarms_of(kind).is_empty()
    }
}

/// Connection settings as `etcdctl` flags. Contains no password.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    pub endpoints: Vec<String>,
    /// `--cacert=…`, `--user=…` and the like, unquoted.
    pub flags: Vec<String>,
    /// The `ETCDCTL_*` and `QUORATECTL_*` variables set in this process, which are probably also set where a command will be pasted.
    #[serde(skip)]
    pub variables: Vec<String>,
    /// Where the operator types commands.
    #[serde(skip)]
    pub place: Place,
}

/// Leader changes seen while watching.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderChanges {
    pub count: u32,
    /// How long this session has been observing, capped at [`super::LEADER_CHANGE_WINDOW`].
    #[serde(rename = "window_seconds", with = "span")]
    pub window: Duration,
}

/// A member list entry joined with the member's own responses.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MemberSnapshot {
    pub id: MemberId,
    /// Empty until the member has started for the first time.
    pub name: String,
    /// From the member list.
    pub is_learner: bool,
    /// URLs for the other members.
    pub peer_urls: Vec<String>,
    /// URLs it advertises to clients.
    pub client_urls: Vec<String>,
    /// The URL that is polled, if any.
    pub endpoint: Option<String>,
    pub state: MemberState,
    /// Every address that was tried, responding ones first.
    pub addresses: Vec<Address>,
    /// An advertised URL at which another member responds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub misdirected: Option<Misdirected>,
    /// What the peers report about the member. While it responds, only lost connections are listed.
    pub peer_reports: Vec<PeerReport>,
    /// The members that it has no connection to, according to its metrics.
    #[serde(default = "not_recorded")]
    pub inactive_peers: Value<Vec<InactivePeer>>,
    /// How many of its other peers may be silent, although it reports them as active.
    #[serde(default)]
    pub n_unproven_peers: usize,
    /// How many peers' heartbeats have been seen to arrive. Only etcd counts those.
    #[serde(default)]
    pub n_sending_peers: usize,
    /// A peer reports that the member is running with the data of another cluster with the same ID.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_other_data: bool,
    pub role: Value<Role>,
    /// The leader this member follows; `Known(None)` when it has none.
    pub leader: Value<Option<MemberId>>,
    /// Server version, as in `3.7.4`.
    pub version: Value<String>,
    /// The server binary: `etcd` or `quorate-server`.
    #[serde(default = "not_recorded")]
    pub program: Value<String>,
    /// Storage version, etcd 3.6 and newer.
    pub storage_version: Value<String>,
    pub term: Value<u64>,
    /// Its commit index (`raftIndex` of Status).
    pub commit_index: Value<u64>,
    pub applied_index: Value<u64>,
    /// Entries behind the leader. Approximate, because members are not sampled at the same instant.
    pub lag: Value<u64>,
    pub revision: Value<i64>,
    /// Database file size in bytes.
    pub db_size: Value<u64>,
    /// Database bytes in use.
    pub db_in_use: Value<u64>,
    /// Database quota in bytes.
    pub db_quota: Value<u64>,
    /// The size of the live data: the file size after the last observed defragmentation, if almost no history was left.
    pub live_size: Value<u64>,
    pub alarms: Value<Vec<AlarmKind>>,
    /// p99 WAL fsync latency over [`MemberSnapshot::latency_window`].
    #[serde(rename = "fsync_p99_ms", with = "value_ms")]
    pub fsync_p99: Value<Duration>,
    /// p99 backend commit latency over [`MemberSnapshot::latency_window`].
    #[serde(rename = "commit_p99_ms", with = "value_ms")]
    pub commit_p99: Value<Duration>,
    pub puts_per_second: Value<f64>,
    #[serde(default = "super::load::not_recorded")]
    pub load: Value<MemberLoad>,
    /// Resident memory in bytes.
    pub memory: Value<u64>,
    /// Round-trip time of the Status request.
    #[serde(rename = "round_trip_ms", with = "value_ms")]
    pub round_trip: Value<Duration>,
    pub started: Value<Timestamp>,
    /// Open file descriptors, including sockets.
    pub open_files: Value<u64>,
    /// The file descriptor limit.
    pub files_limit: Value<u64>,
    /// Entries it applied slowly since it started.
    pub slow_applies: Value<u64>,
    /// Leader changes it has seen since it started.
    pub leader_changes_seen: Value<u64>,
    /// The revision of the last compaction.
    pub compact_revision: Value<i64>,
    pub last_compaction: Value<Timestamp>,
    /// The compaction whose hash the member has stored, if its release stores hashes.
    pub stored_hash_revision: Value<i64>,
    pub is_defragmenting: Value<bool>,
    /// When the server certificate expires.
    pub certificate_ends: Value<Timestamp>,
    /// Seconds that its clock is ahead of the local clock, accurate to one second.
    pub clock_ahead_seconds: Value<i64>,
    /// Latency of a linearizable read, which involves the leader and a quorum.
    #[serde(rename = "linearizable_read_ms", with = "value_ms")]
    pub linearizable_read: Value<Duration>,
    /// How much longer its fastest recent linearizable read took than its fastest Status request. On the leader, this is
    /// the round trip to a quorum. A follower adds its own round trip to the leader.
    #[serde(default = "not_recorded", rename = "consensus_delay_ms", with = "value_ms")]
    pub consensus_delay: Value<Duration>,
    /// The time that the percentiles cover: about a minute, or less early in a session and after a restart.
    #[serde(default, rename = "latency_window_seconds", with = "span")]
    pub latency_window: Duration,
    #[serde(skip)]
    pub recurring: super::Recurring,
    /// Where its metrics are read, or why they cannot be.
    #[serde(default = "not_recorded")]
    pub metrics_url: Value<String>,
    #[serde(default = "not_recorded")]
    pub progress: Value<Progress>,
    #[serde(default = "not_recorded")]
    pub since_start: Value<Totals>,
    /// The feature gates that are on. Empty before etcd 3.6.
    #[serde(default = "not_recorded")]
    pub features: Value<Vec<String>>,
}

impl ClusterSnapshot {
    /// Whether servers respond but all of them deny access.
    pub fn denies_access(&self) -> bool {
        let refuses =
            |member: &MemberSnapshot| matches!(member.state, MemberState::AccessDenied { .. });
        let is_rejected =
            |endpoint: &UnmatchedEndpoint| matches!(endpoint.state, UnmatchedState::Refused { .. });
        let mut reached = self.members.iter().filter(|member| member.state.is_reached()).peekable();
        match reached.peek() {
            Some(_) => reached.all(refuses),
            None => self.unmatched_endpoints.iter().any(is_rejected),
        }
    }
}

/// Whether the member is known to run Quorate rather than etcd.
pub fn runs_quorate(member: &MemberSnapshot) -> bool {
    member.program.last().is_some_and(|program| program == "quorate-server")
}

fn not_recorded<T>() -> Value<T> {
    Value::unknown("not recorded")
}

impl MemberSnapshot {
    /// The name, escaped for display, or the ID if the member has no name yet.
    pub fn label(&self) -> String {
        if self.name.is_empty() { self.id.to_string() } else { printable(self.name.as_bytes()) }
    }

    /// How long its process has been running at `now`.
    pub fn uptime(&self, now: Timestamp) -> Option<Duration> {
        // The start time is by the member's clock.
        let ahead = self.clock_ahead_seconds.known().copied().unwrap_or_default();
        let seconds = now.as_second() + ahead - self.started.known()?.as_second();
        Some(Duration::from_secs(seconds.max(0).unsigned_abs()))
    }
}

/// The Raft role, as far as Status reveals it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Leader,
    /// Votes and follows a leader.
    Follower,
    Learner,
    /// A voter without a leader, waiting for an election or campaigning.
    Leaderless,
}

impl Role {
    pub fn label(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
            Self::Leaderless => "no leader",
        }
    }
}

/// One alarm of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    /// 0 if the server did not name a member.
    pub member: MemberId,
    pub kind: AlarmKind,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum AlarmKind {
    /// The quota is exceeded, so writes are rejected.
    Nospace,
    /// The members' data differs.
    Corrupt,
    /// An alarm type that this release does not know.
    #[serde(untagged)]
    Other(String),
}

impl AlarmKind {
    /// etcd's name for the alarm.
    pub fn label(&self) -> &str {
        match self {
            Self::Nospace => "NOSPACE",
            Self::Corrupt => "CORRUPT",
            Self::Other(name) => name,
        }
    }
}

/// An endpoint that matches no member of the displayed cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnmatchedEndpoint {
    pub endpoint: String,
    pub state: UnmatchedState,
    /// How it fails, unless it responds.
    #[serde(default)]
    pub failure: Option<Failure>,
}

/// Why an endpoint matches no member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum UnmatchedState {
    /// It does not respond, so its member is unknown.
    #[serde(rename = "no_response")]
    Silent {
        /// A lower-case description of the problem.
        reason: String,
    },
    /// It responds but denies access.
    #[serde(rename = "no_access")]
    Refused {
        /// A lower-case description of the problem.
        reason: String,
        refusal: Refusal,
    },
    /// It belongs to another cluster.
    OtherCluster { cluster_id: ClusterId },
    /// It reports this cluster's ID but is not in the member list.
    NotListed {
        /// The member ID that it reports.
        member_id: MemberId,
        /// Whether it serves linearizable reads, which means that it has a quorum of its own.
        #[serde(default)]
        is_serving: bool,
    },
}

/// Serialises a duration as seconds with one decimal.
pub mod span {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer, de::Error as _};

    pub fn serialize<S: Serializer>(span: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64((span.as_secs_f64() * 10.0).round() / 10.0)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        Duration::try_from_secs_f64(f64::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// Serialises a duration as milliseconds, rounded to microseconds, the useful precision of a network measurement.
pub(super) mod value_ms {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Value;

    pub fn serialize<S: Serializer>(
        value: &Value<Duration>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        value.as_ref().map(|d| (d.as_secs_f64() * 1e6).round() / 1e3).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Value<Duration>, D::Error> {
        let ms = Value::<f64>::deserialize(from)?;
        Ok(ms.try_map(|ms| {
            Duration::try_from_secs_f64(ms / 1e3).map_err(|_| "not a duration".to_owned())
        }))
    }
}
