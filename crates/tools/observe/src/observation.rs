//! The result of one probe of one endpoint, converted to the model's types.
//!
//! Wire conventions (0 for "absent", numeric IDs, alarms as text in `errors`) do not leak past this module.

use std::time::Duration;

use quorate_proto::etcdserverpb as pb;
use serde::{Deserialize, Serialize};

use super::{Alarm, AlarmKind, ClusterId, Failure, MemberId, Refusal, Scrape};

/// The kinds of probe. None changes anything, and only the last two involve other members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ProbeKind {
    /// Maintenance.Status.
    Status,
    /// The member's local member list (`linearizable = false`), which works without quorum.
    Members,
    /// `GET /metrics`.
    Metrics,
    /// A linearizable read of one absent key, like `etcdctl endpoint health`.
    Read,
    /// A [log probe](super::commits). It is sent rarely, and to one endpoint.
    Commit,
}

impl ProbeKind {
    /// The probes of a full round.
    pub(super) const ALL: [Self; 4] = [Self::Status, Self::Members, Self::Metrics, Self::Read];

    /// The probes that detect a failure. The others are more expensive, and run less often while all members are
    /// healthy.
    pub(super) const URGENT: [Self; 2] = [Self::Status, Self::Read];
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ProbeResponse {
    /// The Status response and its round-trip time.
    Status(StatusReply, Duration),
    Members(MemberListReply),
    Metrics(Box<Scrape>),
    /// How long the linearizable read took.
    Read(Duration),
    Commit,
}

/// The outcome of one probe.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Observation {
    /// The endpoint's URL, as the collector spells it.
    pub endpoint: String,
    pub round: u64,
    pub question: ProbeKind,
    /// When the result arrived, as monotonic time since the session began.
    pub at: Duration,
    pub result: Result<ProbeResponse, ProbeError>,
}

/// Why a probe failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub(super) struct ProbeError {
    pub failure: Failure,
    /// A lower-case, human-readable description.
    pub reason: String,
}

impl ProbeError {
    /// Whether the member responded with an authentication or permission error.
    pub(super) fn is_denial(&self) -> bool {
        let refusals = [Refusal::LoginNeeded, Refusal::WrongPassword, Refusal::NotAllowed];
        matches!(self.failure, Failure::Refused(refusal) if refusals.contains(&refusal))
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct StatusReply {
    pub cluster_id: ClusterId,
    pub member_id: MemberId,
    pub revision: i64,
    pub version: String,
    pub storage_version: Option<String>,
    pub leader: Option<MemberId>,
    pub term: u64,
    pub commit_index: u64,
    pub applied_index: Option<u64>,
    pub db_size: u64,
    pub db_in_use: Option<u64>,
    pub db_quota: Option<u64>,
    pub is_learner: bool,
    pub alarms: Vec<Alarm>,
    /// If so, `alarms` is empty because they are unknown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_alarms: bool,
    /// Only Quorate reports this.
    #[serde(default)]
    pub is_disk_stalled: bool,
}

impl From<pb::StatusResponse> for StatusReply {
    fn from(wire: pb::StatusResponse) -> Self {
        let header = wire.header.unwrap_or_default();
        Self {
            cluster_id: ClusterId(header.cluster_id),
            member_id: MemberId(header.member_id),
            revision: header.revision,
            lacks_alarms: ["3.0.", "3.1.", "3.2.", "3.3."]
                .iter()
                .any(|old| wire.version.starts_with(old)),
            version: wire.version,
            storage_version: Some(wire.storage_version).filter(|version| !version.is_empty()),
            leader: present(wire.leader).map(MemberId),
            term: wire.raft_term,
            commit_index: wire.raft_index,
            // Absent before etcd 3.4.
            applied_index: present(wire.raft_applied_index),
            db_size: bytes(wire.db_size).unwrap_or_default(),
            // Absent before etcd 3.4.
            db_in_use: bytes(wire.db_size_in_use),
            // Absent before etcd 3.6.
            db_quota: bytes(wire.db_size_quota),
            is_learner: wire.is_learner,
            alarms: wire.errors.iter().filter_map(|text| alarm(text)).collect(),
            is_disk_stalled: wire.errors.iter().any(|text| text.starts_with("disk is stalled")),
        }
    }
}

fn present(number: u64) -> Option<u64> {
    (number != 0).then_some(number)
}

fn bytes(number: i64) -> Option<u64> {
    u64::try_from(number).ok().and_then(present)
}

/// Parses `memberID:<decimal> alarm:NOSPACE`. Go's protobuf text format deliberately varies the spacing.
pub(super) fn alarm(text: &str) -> Option<Alarm> {
    let field = |name: &str| text.split_whitespace().find_map(|word| word.strip_prefix(name));
    let kind = match field("alarm:")? {
        "NOSPACE" => AlarmKind::Nospace,
        "CORRUPT" => AlarmKind::Corrupt,
        other => AlarmKind::Other(other.to_owned()),
    };
    // The text omits a zero ID.
    let member = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or_default();
    Some(Alarm { member: MemberId(member), kind })
}

/// The member list as reported by one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MemberListReply {
    pub cluster_id: ClusterId,
    pub members: Vec<ListedMember>,
}

/// One entry of a member list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ListedMember {
    pub id: MemberId,
    pub name: String,
    pub is_learner: bool,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
}

impl From<pb::MemberListResponse> for MemberListReply {
    fn from(wire: pb::MemberListResponse) -> Self {
        let mut members: Vec<_> = wire
            .members
            .into_iter()
            .map(|member| ListedMember {
                id: MemberId(member.id),
                name: member.name,
                is_learner: member.is_learner,
                peer_urls: member.peer_ur_ls,
                client_urls: member.client_ur_ls,
            })
            .collect();
        // Sort by name, with members that never started last.
        members.sort_by(|a, b| {
            (a.name.is_empty(), &a.name, a.id).cmp(&(b.name.is_empty(), &b.name, b.id))
        });
        Self { cluster_id: ClusterId(wire.header.unwrap_or_default().cluster_id), members }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Alarms are parsed in both spacings of Go's text format, and other errors are ignored.
    #[test]
    fn alarms_are_read_from_the_errors_of_status() {
        let nospace = Alarm { member: MemberId(255), kind: AlarmKind::Nospace };
        assert_eq!(alarm("memberID:255 alarm:NOSPACE "), Some(nospace.clone()));
        assert_eq!(alarm("memberID:255  alarm:NOSPACE"), Some(nospace));
        let corrupt = Alarm { member: MemberId(0), kind: AlarmKind::Corrupt };
        assert_eq!(alarm("alarm:CORRUPT"), Some(corrupt));
        assert_eq!(alarm("etcdserver: no leader"), None);
    }

    #[test]
    fn a_stall_is_read_from_the_errors_of_status() {
        let errors = vec!["etcdserver: no leader".into(), "disk is stalled (WAL)".into()];
        assert!(
            StatusReply::from(pb::StatusResponse { errors, ..Default::default() }).is_disk_stalled
        );
    }

    /// A field that an older server does not send is absent, not 0.
    #[test]
    fn old_servers_leave_fields_absent() {
        let wire = pb::StatusResponse { db_size: 20480, ..Default::default() };
        let answer = StatusReply::from(wire);
        assert_eq!((answer.db_size, answer.db_in_use, answer.db_quota), (20480, None, None));
        assert_eq!((answer.leader, answer.storage_version), (None, None));
    }
}
