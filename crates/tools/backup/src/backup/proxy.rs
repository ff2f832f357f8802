//! Recognizes `etcd grpc-proxy`, which picks a member for each request.
//!
//! If the members can be reached only through it, the source of a snapshot is unknown. The snapshot then stays unconfirmed, because
//! a HashKV could come from that same member.

use std::time::Duration;

use futures::future::join_all;
use quorate_client::proto::etcdserverpb::StatusResponse;
use quorate_client::{Client, MaintenanceClient};
use quorate_host::installation::Server;
use quorate_observe::ClusterId;

use super::survey::{MemberState, STATUS_TIMEOUT};

/// Enough for the proxy's rotation to reach every member.
const STATUS_REQUESTS: usize = 7;
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

/// The combined state of the members behind `endpoint`, or `None` if it is not a gRPC proxy.
pub(super) async fn proxy_state(client: &Client, endpoint: &str) -> Option<MemberState> {
    let proxy = client.at(endpoint).ok()?.with_timeout(Some(STATUS_TIMEOUT));
    let statuses = statuses(&proxy.maintenance()).await;
    let newest = statuses.iter().max_by_key(|status| status.raft_applied_index)?;
    let header = newest.header?;
    let mut headers = statuses.iter().filter_map(|status| status.header);
    // Responses from several members prove a proxy. Otherwise, check the member list.
    if headers.all(|other| other.member_id == header.member_id) {
        // A proxy with an advertised URL lists itself, without an ID, in place of the members.
        let members = proxy.cluster().member_list_local().await.ok()?.members;
        members.first().filter(|member| member.id == 0)?;
    }
    Some(MemberState {
        endpoint: endpoint.to_owned(),
        cluster_id: ClusterId(header.cluster_id),
        member_id: 0,
        is_leader: false,
        has_leader: statuses.iter().any(|status| status.leader != 0),
        is_learner: false,
        // The proxy may pick the corrupt member.
        is_corrupt: newest.errors.iter().any(|error| error.contains("alarm:CORRUPT")),
        revision: header.revision,
        applied_index: newest.raft_applied_index,
        size_bytes: u64::try_from(newest.db_size).unwrap_or_default(),
        quota_bytes: u64::try_from(newest.db_size_quota).ok().filter(|bytes| *bytes > 0),
        server: Server::Unknown,
        version: newest.version.clone(),
        storage_version: newest.storage_version.clone(),
    })
}

/// Gives all members some time to apply `revision`, because the proxy may pick any of them for the snapshot.
pub(super) async fn await_members(proxy: &MaintenanceClient, revision: i64) {
    let caught_up = async {
        let lags = |status: &StatusResponse| status.header.is_some_and(|at| at.revision < revision);
        while statuses(proxy).await.iter().any(lags) {
            tokio::time::sleep(CATCH_UP_PAUSE).await;
        }
    };
    // The snapshot's own revision is checked afterwards.
    let _ = tokio::time::timeout(STATUS_TIMEOUT, caught_up).await;
}

async fn statuses(proxy: &MaintenanceClient) -> Vec<StatusResponse> {
    join_all((0..STATUS_REQUESTS).map(|_| proxy.status())).await.into_iter().flatten().collect()
}
