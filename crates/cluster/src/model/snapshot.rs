//! The cluster at one moment, as plain data: what the dashboard draws, the findings judge and JSON shows.
//!
//! No network and no clock here; [`super::assemble`] makes these values.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::value::NO_ANSWER_YET;
use super::{Address, ClusterId, MemberId, MemberState, PeerReport, Refusal, Value};
use crate::text::printable;

/// Everything known about a cluster at one moment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ClusterSnapshot {
    /// When the picture was made.
    pub at: Timestamp,
    /// How this program reaches the cluster.
    pub access: Access,
    /// Rounds of questions begun so far; 0 before the first.
    pub round: u64,
    /// The id in the answers' headers.
    pub cluster_id: Value<ClusterId>,
    /// The leader by the members of the highest term; `Known(None)` when they say there is none.
    pub leader: Value<Option<MemberId>>,
    /// The highest term.
    pub term: Value<u64>,
    /// The highest revision.
    pub revision: Value<i64>,
    /// Voters, and how many of them are alive.
    pub quorum: Value<Quorum>,
    /// Whether a linearizable read got through on any member in the newest round.
    pub is_serving: Value<bool>,
    /// Alarms of all members.
    pub alarms: Value<Vec<Alarm>>,
    /// Puts applied per second, by the leader's metrics.
    pub puts_per_second: Value<f64>,
    /// Revisions per second, by the answers' headers: known without metrics.
    pub revisions_per_second: Value<f64>,
    /// Leader changes seen by this program.
    pub leader_changes: LeaderChanges,
    /// The cluster's members, by name.
    pub members: Vec<MemberSnapshot>,
    /// Endpoints that answer for no member of this cluster: unreachable, or of another cluster.
    pub strangers: Vec<StrangerEndpoint>,
    /// Endpoints whose member list differs from the one shown.
    pub dissenting_member_lists: Vec<String>,
}

impl ClusterSnapshot {
    /// The snapshot before any answer.
    pub fn empty() -> Self {
        fn waiting<T>() -> Value<T> {
            Value::unknown(NO_ANSWER_YET)
        }
        Self {
            at: Timestamp::UNIX_EPOCH,
            access: Access::default(),
            round: 0,
            cluster_id: waiting(),
            leader: waiting(),
            term: waiting(),
            revision: waiting(),
            quorum: waiting(),
            is_serving: waiting(),
            alarms: waiting(),
            puts_per_second: waiting(),
            revisions_per_second: waiting(),
            leader_changes: LeaderChanges::default(),
            members: Vec::new(),
            strangers: Vec::new(),
            dissenting_member_lists: Vec::new(),
        }
    }

    /// The member with this id.
    pub fn member(&self, id: MemberId) -> Option<&MemberSnapshot> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Whether the voters that are dead or hung alone leave no majority. Silence does not count.
    pub fn is_majority_gone(&self) -> bool {
        let voters = || self.members.iter().filter(|member| !member.is_learner);
        let left = voters().filter(|member| !member.state.is_gone()).count();
        let n_voters = voters().count();
        n_voters > 0 && left < n_voters / 2 + 1
    }

    /// What may be said of the voters that [`Quorum::up`] counts: where nobody is reached and none was seen to die, none is called dead.
    pub fn votes_word(&self) -> &'static str {
        let is_reached = self.members.iter().any(|member| member.state.is_reached());
        if is_reached || self.is_majority_gone() { "alive" } else { "seen" }
    }

    /// The leader's row, if the leader is known and listed.
    pub fn leader_member(&self) -> Option<&MemberSnapshot> {
        self.leader.last().copied().flatten().and_then(|id| self.member(id))
    }
}

/// How the cluster was reached, as flags that `etcdctl` takes too. Holds no password.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The endpoints given.
    pub endpoints: Vec<String>,
    /// `--cacert=…`, `--user=…` and the like, unquoted.
    pub flags: Vec<String>,
    /// The names of `etcdctl`'s variables that are set here, and so most likely where a line is pasted.
    #[serde(skip)]
    pub variables: Vec<String>,
}

/// Voters and how many of them are alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum {
    /// Voting members.
    pub voters: usize,
    /// Voting members that this program reaches or that another member hears.
    pub up: usize,
}

impl Quorum {
    /// How many voters have to be up: more than half.
    pub fn needed(self) -> usize {
        self.voters / 2 + 1
    }

    /// How many more voters may go down; `None` when there are already too few.
    pub fn margin(self) -> Option<usize> {
        self.up.checked_sub(self.needed())
    }
}

/// Leader changes seen while watching.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderChanges {
    /// Changes inside the window.
    pub count: u32,
    /// How far back this program has looked, at most [`super::LEADER_CHANGE_WINDOW`].
    #[serde(rename = "window_seconds", with = "span")]
    pub window: Duration,
}

/// One member: its entry in the member list joined with its own answers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MemberSnapshot {
    /// Member id.
    pub id: MemberId,
    /// Empty until the member has started for the first time.
    pub name: String,
    /// Whether the member has no vote, by the member list.
    pub is_learner: bool,
    /// URLs for the other members.
    pub peer_urls: Vec<String>,
    /// URLs it advertises to clients.
    pub client_urls: Vec<String>,
    /// The URL this program asks; `None` when there is none to ask.
    pub endpoint: Option<String>,
    /// Whether it lives, as far as anybody can tell.
    pub state: MemberState,
    /// Every address that was tried, the one that answers first.
    pub addresses: Vec<Address>,
    /// What the other members say about it, asked when it does not answer.
    pub peer_reports: Vec<PeerReport>,
    /// The verdict in the words of earlier releases; [`MemberSnapshot::state`] tells more.
    pub health: Health,
    /// Raft role.
    pub role: Value<Role>,
    /// The leader this member follows; `Known(None)` when it has none.
    pub leader: Value<Option<MemberId>>,
    /// Server version, as in `3.7.4`.
    pub version: Value<String>,
    /// What it runs: `etcd` or `quorate-server`.
    #[serde(default = "unknown_program")]
    pub program: Value<String>,
    /// Storage version, etcd 3.6 and newer.
    pub storage_version: Value<String>,
    /// Its term.
    pub term: Value<u64>,
    /// Its commit index (`raftIndex` of Status).
    pub commit_index: Value<u64>,
    /// Its applied index.
    pub applied_index: Value<u64>,
    /// Entries behind the leader. Approximate: the answers are not of one instant.
    pub lag: Value<u64>,
    /// Its revision.
    pub revision: Value<i64>,
    /// Bytes of the database file.
    pub db_size: Value<u64>,
    /// Bytes of it that hold data.
    pub db_in_use: Value<u64>,
    /// Bytes the database may grow to.
    pub db_quota: Value<u64>,
    /// Bytes of the file after the last defragmentation that was seen, if hardly any history was left then: live data.
    pub live_size: Value<u64>,
    /// Its own alarms.
    pub alarms: Value<Vec<AlarmKind>>,
    /// 99th percentile of the log's fsync over the last minute.
    #[serde(rename = "fsync_p99_ms", with = "value_ms")]
    pub fsync_p99: Value<Duration>,
    /// 99th percentile of the engine's commit over the last minute.
    #[serde(rename = "commit_p99_ms", with = "value_ms")]
    pub commit_p99: Value<Duration>,
    /// Puts applied per second.
    pub puts_per_second: Value<f64>,
    /// Resident memory in bytes.
    pub memory: Value<u64>,
    /// Duration of the Status call.
    #[serde(rename = "round_trip_ms", with = "value_ms")]
    pub round_trip: Value<Duration>,
    /// When its process started.
    pub started: Value<Timestamp>,
    /// Files and sockets it has open.
    pub open_files: Value<u64>,
    /// Files and sockets it may open.
    pub files_limit: Value<u64>,
    /// Entries it applied slowly since it started.
    pub slow_applies: Value<u64>,
    /// Leader changes it has seen since it started.
    pub leader_changes_seen: Value<u64>,
    /// The revision up to which history is gone.
    pub compact_revision: Value<i64>,
    /// When history was last dropped.
    pub last_compaction: Value<Timestamp>,
    /// Whether it is being defragmented.
    pub is_defragmenting: Value<bool>,
    /// When its server certificate ends.
    pub certificate_ends: Value<Timestamp>,
    /// Seconds that its clock is ahead of ours; exact to one second.
    pub clock_ahead_seconds: Value<i64>,
    /// Duration of a linearizable read: reaches the leader and a majority.
    #[serde(rename = "linearizable_read_ms", with = "value_ms")]
    pub linearizable_read: Value<Duration>,
}

impl ClusterSnapshot {
    /// Whether too few voters are known to be alive.
    pub fn is_quorum_lost(&self) -> bool {
        self.quorum.last().is_some_and(|quorum| quorum.margin().is_none())
    }

    /// Whether somebody answers, but nobody us.
    pub fn refuses_us(&self) -> bool {
        let refuses =
            |member: &MemberSnapshot| matches!(member.state, MemberState::RefusesUs { .. });
        let is_stranger = |it: &StrangerEndpoint| matches!(it.state, StrangerState::Refused { .. });
        let mut reached = self.members.iter().filter(|member| member.state.is_reached()).peekable();
        match reached.peek() {
            Some(_) => reached.all(refuses),
            None => self.strangers.iter().any(is_stranger),
        }
    }
}

fn unknown_program() -> Value<String> {
    Value::unknown("not recorded")
}

impl MemberSnapshot {
    /// The name as it may be shown, or the id of a member that has none yet.
    pub fn label(&self) -> String {
        if self.name.is_empty() { self.id.to_string() } else { printable(self.name.as_bytes()) }
    }
}

/// The verdict on one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum Health {
    /// Asked, not answered yet.
    Checking,
    /// Answers, has a leader, reads get through.
    Up,
    /// Answers, but something is wrong.
    Impaired {
        /// What is wrong, a lower-case fragment.
        reason: String,
    },
    /// Does not answer.
    Down {
        /// The error, a lower-case fragment.
        reason: String,
        /// The time since the first failed attempt.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// In the member list, never started: no name and no client URL.
    NotStarted,
}

impl Health {
    /// Whether the member's process answers.
    pub fn answers(&self) -> bool {
        matches!(self, Self::Up | Self::Impaired { .. })
    }
}

/// Raft role as far as Status tells it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Leads.
    Leader,
    /// Votes and follows a leader.
    Follower,
    /// Follows without a vote.
    Learner,
    /// A voter that knows no leader: waiting for an election or campaigning.
    Leaderless,
}

impl Role {
    /// The word shown.
    pub fn word(self) -> &'static str {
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
    /// The member; 0 when the servers could not say which.
    pub member: MemberId,
    /// Which alarm.
    pub kind: AlarmKind,
}

/// Which alarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum AlarmKind {
    /// The quota is exceeded; writes are refused.
    Nospace,
    /// The members' data differ.
    Corrupt,
    /// One that this program does not know.
    #[serde(untagged)]
    Other(String),
}

impl AlarmKind {
    /// The word on the wire.
    pub fn word(&self) -> &str {
        match self {
            Self::Nospace => "NOSPACE",
            Self::Corrupt => "CORRUPT",
            Self::Other(word) => word,
        }
    }
}

/// An endpoint that answers for no member of the cluster shown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrangerEndpoint {
    /// Its URL.
    pub endpoint: String,
    /// Why it belongs to no row.
    pub state: StrangerState,
}

/// Why an endpoint belongs to no member row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum StrangerState {
    /// No answer, so its member is not known.
    Silent {
        /// The error, a lower-case fragment.
        reason: String,
    },
    /// It answers, but not to us.
    Refused {
        /// The error, a lower-case fragment.
        reason: String,
        /// Why.
        refusal: Refusal,
    },
    /// It answers for another cluster.
    OtherCluster {
        /// The other cluster's id.
        cluster_id: ClusterId,
    },
    /// It answers for this cluster but is not in its member list.
    NotListed {
        /// The id it answers with.
        member_id: MemberId,
    },
}

/// A duration as seconds with one digit behind the point.
pub(crate) mod span {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer, de::Error as _};

    pub fn serialize<S: Serializer>(span: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64((span.as_secs_f64() * 10.0).round() / 10.0)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        Duration::try_from_secs_f64(f64::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// A measured duration as milliseconds; microseconds are as fine as a network measurement gets.
mod value_ms {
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
