//! Sends the requests that add and remove a member, and chooses the voter that receives them.

use std::time::Duration;

use quorate_client::{Client, ClientError, ClusterClient, EtcdError, MemberClient};
use quorate_proto::etcdserverpb::{MemberAddResponse, MemberRemoveResponse};

use crate::plan::{StepError, Target};
use quorate_observe::{ClusterSnapshot, MemberId, MemberState};

pub(crate) async fn add(
    client: &Client,
    cluster: &ClusterSnapshot,
    first: ClusterClient,
    peer_urls: &[String],
    is_learner: bool,
) -> Result<MemberAddResponse, ClientError> {
    let request = |member: ClusterClient| async move {
        match is_learner {
            true => member.member_add_learner(peer_urls.to_vec()).await,
            false => member.member_add(peer_urls.to_vec()).await,
        }
    };
    let send = || send_change(client, cluster, first.clone(), None, request);
    match send().await {
        // An ID derives from the peer URLs and the current second, so it can be that of a member
        // that was just removed.
        Err(error) if error.etcd() == Some(EtcdError::MemberNotFound) => {
            tokio::time::sleep(Duration::from_secs(1)).await;
            send().await
        }
        result => result,
    }
}

/// The request goes to another member, because one that removes itself stops before it responds.
pub(crate) async fn remove(
    client: &Client,
    cluster: &ClusterSnapshot,
    id: MemberId,
) -> Result<MemberRemoveResponse, StepError> {
    let first = leader_or_voter(client, cluster, Some(id)).await?.cluster();
    let request = |member: ClusterClient| async move { member.member_remove(id.0).await };
    Ok(send_change(client, cluster, first, Some(id), request).await?)
}

/// Sends a change to `first`, and to one voter after another if it responds with `unhealthy cluster`.
///
/// That response is only the receiving member's view of its connections. An etcd member can keep a restarted peer marked
/// inactive although the link works (etcd-io/etcd#14523), so repeating the request there would never succeed.
async fn send_change<T, F: Future<Output = Result<T, ClientError>>>(
    client: &Client,
    cluster: &ClusterSnapshot,
    first: ClusterClient,
    except: Option<MemberId>,
    request: impl Fn(ClusterClient) -> F,
) -> Result<T, ClientError> {
    let rejection = match request(first).await {
        Err(error) if error.etcd() == Some(EtcdError::UnhealthyCluster) => error,
        result => return result,
    };
    // The snapshot may have been taken as soon as the leader responded.
    let may_respond = |state: &MemberState| state.is_reached() || state.is_undecided();
    let others = cluster.voters().filter(|voter| Some(voter.id) != except);
    for voter in others.filter(|voter| may_respond(&voter.state)) {
        let Ok(voter) = Target::of(cluster, voter).connect(client).await else { continue };
        match request(voter.cluster()).await {
            // The reason may be this voter's alone. For example, etcd 3.5.1 rejects every token after it has joined.
            Err(error) if is_transient(&error) || !error.is_outcome_unknown() => {}
            result => return result,
        }
    }
    Err(rejection)
}

/// Connects to the leader, or to another voter if the leader is excluded or unreachable from here.
pub(super) async fn leader_or_voter(
    client: &Client,
    cluster: &ClusterSnapshot,
    except: Option<MemberId>,
) -> Result<MemberClient, StepError> {
    let leader = cluster.leader_member().map(|leader| leader.id);
    let usable =
        cluster.voters().filter(|voter| voter.state.is_reached() && Some(voter.id) != except);
    match usable.min_by_key(|voter| Some(voter.id) != leader) {
        Some(voter) => Target::of(cluster, voter).connect(client).await,
        None => Err(StepError::Refused(
            "no other voter can be reached from here. Add one to the endpoints".into(),
        )),
    }
}

/// Whether a request was rejected, without effect, because members have only just connected or a
/// learner is still catching up.
pub(crate) fn is_transient(error: &ClientError) -> bool {
    use EtcdError as E;
    matches!(
        error.etcd(),
        Some(E::UnhealthyCluster | E::MemberNotEnoughStarted | E::LearnerNotReady)
    )
}
