//! Forwards requests that only the leader can serve, over raft's peer connections.

use super::context::{Context, SharedContext};
use super::renewals::{self, BatchRequest};
use super::{cluster, lease, status};
use crate::raft::{ForwardError, ForwardHandler};
use crate::types::MemberId;
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::{LeaseTimeToLiveRequest, MemberPromoteRequest};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// Pause before retrying the same leader.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The type of a forwarded request. The numbers are part of the peer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardKind {
    LeaseKeepAlive = 1,
    LeaseTimeToLive = 2,
    /// Only the leader knows whether a learner has caught up.
    MemberPromote = 3,
    /// A no-op. A member of 0.4.0 sends it to all others before the cluster's first v2 write, and needs their responses.
    KnowsV2 = 4,
}

impl ForwardKind {
    fn from_wire(number: u32) -> Option<ForwardKind> {
        let all = [
            ForwardKind::LeaseKeepAlive,
            ForwardKind::LeaseTimeToLive,
            ForwardKind::MemberPromote,
            ForwardKind::KnowsV2,
        ];
        all.into_iter().find(|kind| *kind as u32 == number)
    }
}

/// Runs an idempotent request on the leader, which may be this member. Waits for a leader and follows leader changes until
/// the request timeout.
///
/// # Errors
/// The leader rejected the request, or none served it in time.
pub async fn to_leader(
    context: &Context,
    kind: ForwardKind,
    body: Vec<u8>,
) -> Result<Bytes, Status> {
    let body = Bytes::from(body);
    let mut leadership = context.raft.watch_leader();
    let served = async {
        loop {
            let leader = leadership.borrow_and_update().leader;
            let attempt = async {
                let result = send_request(context, leader, kind, body.clone()).await;
                if result.as_ref().is_err_and(is_transient) {
                    sleep(RETRY_PAUSE).await;
                    return None;
                }
                Some(result)
            };
            tokio::select! {
                biased;
                result = attempt => if let Some(result) = result { return result },
                // A dead or partitioned leader never responds, so abandon the attempt when the leader changes.
                Ok(()) = leadership.changed() => {}
            }
        }
    };
    match timeout(context.limits.request_timeout, served).await {
        Ok(result) => result,
        Err(_) if context.raft.leader().is_none() => Err(EtcdError::NoLeader.into()),
        Err(_) => Err(EtcdError::Timeout.into()),
    }
}

async fn send_request(
    context: &Context,
    leader: Option<MemberId>,
    kind: ForwardKind,
    body: Bytes,
) -> Result<Bytes, Status> {
    if *context.stop.borrow() {
        return Err(EtcdError::Stopped.into());
    }
    let leader = leader.ok_or(EtcdError::NoLeader)?;
    if leader == context.state.cluster.local_id() {
        return serve_forwarded(context, kind, body).await;
    }
    match context.raft.forward(leader, kind as u32, body, context.limits.request_timeout).await {
        Ok(response) => Ok(response),
        Err(ForwardError::Refused(refusal)) => match decode_status(&refusal) {
            // The leader is stopping, not this member, so the request should be retried.
            status if status.message() == EtcdError::Stopped.text() => {
                Err(EtcdError::NotLeader.into())
            }
            status => Err(status),
        },
        Err(ForwardError::Unreachable(reason)) => {
            tracing::debug!(%reason, leader = format_args!("{leader:x}"), "leader cannot be reached");
            Err(EtcdError::TimeoutDueToConnectionLost.into())
        }
    }
}

/// Whether an error is about leadership rather than about the request.
pub(super) fn is_transient(status: &Status) -> bool {
    use EtcdError::{
        LeaderChanged, NoLeader, NotLeader, Timeout, TimeoutDueToConnectionLost,
        TimeoutDueToLeaderFail,
    };
    [
        NoLeader,
        NotLeader,
        LeaderChanged,
        Timeout,
        TimeoutDueToLeaderFail,
        TimeoutDueToConnectionLost,
    ]
    .iter()
    .any(|error| error.text() == status.message())
}

/// Encodes a status for the peer protocol: the code, a zero byte, then the message.
fn encode_status(status: &Status) -> Bytes {
    let mut bytes = vec![i32::from(status.code()) as u8, 0];
    bytes.extend_from_slice(status.message().as_bytes());
    bytes.into()
}

fn decode_status(bytes: &[u8]) -> Status {
    match bytes {
        [code, 0, text @ ..] => {
            Status::new(Code::from(i32::from(*code)), String::from_utf8_lossy(text).into_owned())
        }
        _ => Status::internal("etcdserver: malformed response from the leader"),
    }
}

async fn serve_forwarded(
    context: &Context,
    kind: ForwardKind,
    body: Bytes,
) -> Result<Bytes, Status> {
    let malformed = |error| status::from_decode(&error);
    match kind {
        ForwardKind::LeaseKeepAlive => {
            let request = BatchRequest::decode(body).map_err(malformed)?;
            Ok(renewals::renew_on_leader(context, request).await?.encode_to_vec().into())
        }
        ForwardKind::LeaseTimeToLive => {
            let request = LeaseTimeToLiveRequest::decode(body).map_err(malformed)?;
            Ok(lease::time_to_live_on_leader(context, &request).await?.encode_to_vec().into())
        }
        ForwardKind::MemberPromote => {
            let request = MemberPromoteRequest::decode(body).map_err(malformed)?;
            // Boxed, so that this large future does not enlarge every renewal's.
            Box::pin(cluster::promote_on_leader(context, request.id)).await?;
            Ok(Bytes::new())
        }
        ForwardKind::KnowsV2 => Ok(Bytes::new()),
    }
}

/// Serves the requests that followers forward.
pub struct Forwarded {
    context: SharedContext,
}

impl Forwarded {
    pub fn new(context: SharedContext) -> Forwarded {
        Forwarded { context }
    }
}

impl ForwardHandler for Forwarded {
    fn handle(
        &self,
        _from: MemberId,
        kind: u32,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Bytes>> {
        let context = self.context.clone();
        let served = async move {
            let unknown = || Status::unimplemented("etcdserver: unknown forwarded request");
            let kind = ForwardKind::from_wire(kind).ok_or_else(unknown)?;
            let served =
                timeout(context.limits.request_timeout, serve_forwarded(&context, kind, body));
            served.await.map_err(|_| EtcdError::Timeout)?
        };
        Box::pin(async move { served.await.map_err(|status| encode_status(&status)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_round_trip() {
        let status = Status::from(EtcdError::LeaseNotFound);
        let back = decode_status(&encode_status(&status));
        assert_eq!((back.code(), back.message()), (status.code(), status.message()));
        assert_eq!(decode_status(b"").code(), Code::Internal);
    }
}
