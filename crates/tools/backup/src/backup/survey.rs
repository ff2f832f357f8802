//! Defines `StatusSurvey`: the member statuses, the member list and the alarms just before a backup. `poll` collects them,
//! and `select` uses them to choose the member that provides the snapshot.

use std::time::Duration;

use quorate_host::installation::Server;
use quorate_observe::{ClusterId, MemberId};

use crate::format::manifest::MemberFacts;

/// Timeout of one status request.
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(4);

/// One member's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberState {
    pub endpoint: String,
    pub cluster_id: ClusterId,
    /// Zero for a gRPC proxy.
    pub member_id: u64,
    pub is_leader: bool,
    pub has_leader: bool,
    pub is_learner: bool,
    /// True when a CORRUPT alarm names it.
    pub is_corrupt: bool,
    /// Newest revision it has applied.
    pub revision: i64,
    pub applied_index: u64,
    /// Database size in bytes.
    pub size_bytes: u64,
    /// `None` if the quota is disabled, or the member does not report it.
    pub quota_bytes: Option<u64>,
    /// From its metrics.
    pub server: Server,
    pub version: String,
    /// Storage version, empty before 3.6.
    pub storage_version: String,
}

impl MemberState {
    pub fn is_proxy(&self) -> bool {
        self.member_id == 0
    }

    #[cfg(test)]
    pub(super) fn follower(endpoint: &str, applied_index: u64, revision: i64) -> Self {
        Self {
            endpoint: endpoint.into(),
            cluster_id: ClusterId(1),
            member_id: applied_index,
            is_leader: false,
            has_leader: true,
            is_learner: false,
            is_corrupt: false,
            revision,
            applied_index,
            size_bytes: 0,
            quota_bytes: None,
            server: Server::Unknown,
            version: String::new(),
            storage_version: String::new(),
        }
    }
}

/// The cluster's state before a backup.
#[derive(Clone, Debug, Default)]
pub struct StatusSurvey {
    /// Members that answered, each once, in the order of the endpoints.
    pub states: Vec<MemberState>,
    /// Endpoints that did not answer, with the reason.
    pub silent: Vec<(String, String)>,
    /// The member list, as reported by one member.
    pub members: Vec<MemberFacts>,
    /// Alarms, as `NOSPACE member 8e9e05c52164694d`.
    pub alarms: Vec<String>,
}

impl StatusSurvey {
    pub fn n_voters(&self) -> usize {
        self.members.iter().filter(|member| !member.is_learner).count()
    }

    /// The member with this id, as the member list names it.
    pub fn member(&self, id: u64) -> Option<&MemberFacts> {
        let id = MemberId(id).to_string();
        self.members.iter().find(|member| member.id == id)
    }
}
