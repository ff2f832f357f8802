//! The Cluster service: lists and changes members.

use crate::call::{Client, Method};
use crate::error::Result;
use quorate_proto::etcdserverpb as pb;

/// Client for the Cluster service.
#[derive(Clone)]
pub struct ClusterClient(Client);

impl Client {
    /// Returns a client for the Cluster service.
    pub fn cluster(&self) -> ClusterClient {
        ClusterClient(self.clone())
    }
}

impl ClusterClient {
    /// Lists the members with a linearizable read.
    pub async fn member_list(&self) -> Result<pb::MemberListResponse> {
        self.list(true).await
    }

    /// Lists the members from the contacted member's local state. Works without a quorum.
    pub async fn member_list_local(&self) -> Result<pb::MemberListResponse> {
        self.list(false).await
    }

    async fn list(&self, linearizable: bool) -> Result<pb::MemberListResponse> {
        let method = Method::read("/etcdserverpb.Cluster/MemberList");
        self.0.unary(method, pb::MemberListRequest { linearizable }).await
    }

    /// Adds a voter.
    pub async fn member_add(&self, peer_urls: Vec<String>) -> Result<pb::MemberAddResponse> {
        self.add(peer_urls, false).await
    }

    /// Adds a learner.
    pub async fn member_add_learner(
        &self,
        peer_urls: Vec<String>,
    ) -> Result<pb::MemberAddResponse> {
        self.add(peer_urls, true).await
    }

    async fn add(
        &self,
        peer_ur_ls: Vec<String>,
        is_learner: bool,
    ) -> Result<pb::MemberAddResponse> {
        let method = Method::write("/etcdserverpb.Cluster/MemberAdd");
        self.0.unary(method, pb::MemberAddRequest { peer_ur_ls, is_learner }).await
    }

    /// Permanently removes a member.
    pub async fn member_remove(&self, id: u64) -> Result<pb::MemberRemoveResponse> {
        let method = Method::write("/etcdserverpb.Cluster/MemberRemove");
        self.0.unary(method, pb::MemberRemoveRequest { id }).await
    }

    /// Replaces a member's peer URLs.
    pub async fn member_update(
        &self,
        id: u64,
        peer_urls: Vec<String>,
    ) -> Result<pb::MemberUpdateResponse> {
        let method = Method::write("/etcdserverpb.Cluster/MemberUpdate");
        self.0.unary(method, pb::MemberUpdateRequest { id, peer_ur_ls: peer_urls }).await
    }

    /// Promotes a learner to a voter.
    pub async fn member_promote(&self, id: u64) -> Result<pb::MemberPromoteResponse> {
        let method = Method::write("/etcdserverpb.Cluster/MemberPromote");
        self.0.unary(method, pb::MemberPromoteRequest { id }).await
    }
}
