//! Lease renewals. The requests that wait on a keep-alive stream go to the leader together, and one confirmation of its
//! leadership serves them all.

use super::auth_caller::Credentials;
use super::context::{Context, SharedContext};
use super::forward::{self, ForwardKind};
use super::status;
use crate::apply::Authorizer;
use crate::lease::{Renewal, checkpoint_request};
use crate::raft::Rounds;
use futures::FutureExt as _;
use prost::Message;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use std::iter::once;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

/// Renewals of one stream that are in progress at a time.
const IN_PROGRESS_MAX: usize = 1024;
/// How long a member waits to apply committed entries before it concludes that a lease does not exist.
const APPLIED_WAIT: Duration = Duration::from_secs(1);
/// How often a renewal checks whether a revocation or checkpoint has been applied.
const PENDING_POLL: Duration = Duration::from_millis(10);

/// A `LeaseKeepAliveRequest` with further leases.
#[derive(Message)]
pub(super) struct BatchRequest {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, repeated, tag = "15")]
    more_ids: Vec<i64>,
}

/// A `LeaseKeepAliveResponse` with the TTLs of the further leases.
#[derive(Message)]
pub(super) struct BatchResponse {
    #[prost(int64, tag = "3")]
    ttl: i64,
    #[prost(int64, repeated, tag = "15")]
    more_ttls: Vec<i64>,
}

/// What a keep-alive stream delivers: a request, its end, or an error.
type Received = Result<Option<LeaseKeepAliveRequest>, Status>;

/// Responds to the requests of a keep-alive stream in their order, until either side ends it or a request fails.
pub(super) async fn serve_stream(
    context: SharedContext,
    credentials: Credentials,
    mut requests: Streaming<LeaseKeepAliveRequest>,
    responses: mpsc::Sender<Result<LeaseKeepAliveResponse, Status>>,
) {
    let (mut rounds, mut n_in_progress) = (Rounds::default(), 0);
    let mut next: Option<Received> = None;
    // What ends the stream takes effect after the requests before it.
    let mut end = Ok(());
    let mut is_open = true;
    while is_open || !rounds.is_empty() {
        let (turn, room) = (rounds.turn(), IN_PROGRESS_MAX - n_in_progress);
        let is_reading = is_open && next.is_none();
        tokio::select! {
            biased;
            Some(renewed) = rounds.finished() => for response in renewed {
                n_in_progress -= 1;
                let has_failed = Result::is_err(&response);
                if responses.send(response).await.is_err() || has_failed {
                    return;
                }
            },
            () = turn, if next.is_some() && room > 0 => {
                let (mut ids, last) = take_waiting(next.take(), &mut requests, room);
                let authorized = authorize(&context, &credentials, &mut ids).await;
                if let Some(last) = authorized.err().map(Err).or(last) {
                    (is_open, end) = (false, last);
                }
                n_in_progress += ids.len();
                rounds.start(renew(&context, ids));
            }
            () = context.stopped(), if is_reading => next = Some(Err(EtcdError::Stopped.into())),
            request = requests.message(), if is_reading => next = Some(request),
            () = responses.closed() => return,
        }
    }
    if let Err(status) = end {
        // The client may be gone.
        let _ = responses.send(Err(status)).await;
    }
}

/// Returns the leases of `next` and of the requests that wait behind it, at most `n_max`. Also returns the stream's end,
/// if that follows them.
fn take_waiting(
    mut next: Option<Received>,
    requests: &mut Streaming<LeaseKeepAliveRequest>,
    n_max: usize,
) -> (Vec<i64>, Option<Result<(), Status>>) {
    let mut ids = Vec::new();
    while let Some(Ok(Some(LeaseKeepAliveRequest { id }))) = next {
        ids.push(id);
        next = (ids.len() < n_max).then(|| requests.message().now_or_never()).flatten();
    }
    (ids, next.map(|end| end.map(drop)))
}

/// Returns a response for each lease, or one error.
async fn renew(context: &Context, ids: Vec<i64>) -> Vec<Result<LeaseKeepAliveResponse, Status>> {
    let [id, more_ids @ ..] = &ids[..] else { return Vec::new() };
    // etcd takes the header before the renewal.
    let header = context.current_header();
    let request = BatchRequest { id: *id, more_ids: more_ids.to_vec() }.encode_to_vec();
    let decode = |bytes| BatchResponse::decode(bytes).map_err(|error| status::from_decode(&error));
    let renewed = forward::to_leader(context, ForwardKind::LeaseKeepAlive, request).await;
    match renewed.and_then(decode) {
        Ok(BatchResponse { ttl, more_ttls }) if more_ttls.len() == more_ids.len() => {
            let ttls = once(ttl).chain(more_ttls).zip(&ids);
            ttls.map(|(ttl, &id)| Ok(LeaseKeepAliveResponse { header, id, ttl })).collect()
        }
        Ok(_) => vec![Err(Status::internal("etcdserver: malformed response from the leader"))],
        Err(status) => vec![Err(status)],
    }
}

/// Renews leases on this member, which a quorum must confirm as the leader first. A lease that does not exist has TTL 0.
///
/// The confirmation begins after all of these requests have arrived. Any later leader is elected after that, and every
/// new leader restarts all TTLs. Each lease therefore lives for at least its full TTL, counted from when the client sent
/// the request.
pub(super) async fn renew_on_leader(
    context: &Context,
    request: BatchRequest,
) -> Result<BatchResponse, Status> {
    let lessor = &context.state.lessor;
    let mut pending: Vec<_> = once(request.id).chain(request.more_ids).enumerate().collect();
    let mut ttls = vec![0; pending.len()];
    // Extend the deadlines first, so that no lease expires while its renewal waits for the quorum. This is safe even if
    // the confirmation fails, because the client has not been told that the lease was renewed.
    if let Some(term) = lessor.term() {
        for (_, id) in &pending {
            lessor.renew(term, *id);
        }
    }
    let term = context.confirm_leadership().await?;
    loop {
        let mut checkpointed = Vec::new();
        for (position, id) in std::mem::take(&mut pending) {
            match lessor.renew(term, id) {
                Renewal::Renewed(ttl) => {
                    context.metrics.lease.renewed.inc();
                    ttls[position] = ttl;
                }
                Renewal::NotFound => {}
                Renewal::NotLeading => return Err(EtcdError::NotLeader.into()),
                Renewal::Pending => pending.push((position, id)),
                Renewal::Checkpointed => {
                    pending.push((position, id));
                    checkpointed.push((id, 0));
                }
            }
        }
        if pending.is_empty() {
            return Ok(BatchResponse { ttl: ttls.remove(0), more_ttls: ttls });
        }
        if checkpointed.is_empty() {
            tokio::time::sleep(PENDING_POLL).await;
        } else {
            let clear_checkpoints = checkpoint_request(&checkpointed).into();
            let cleared = context.raft.propose_as_leader(term, clear_checkpoints).await;
            cleared.map_err(|error| status::from_propose(&error))??;
        }
    }
}

/// Renewing a lease requires write permission on all of its keys (`etcd:server/etcdserver/v3_server.go`,
/// checkLeaseRenew). On failure, `ids` keeps the leases before the one that was rejected.
///
/// The token is checked once for all leases, because verifying a JWT costs far more than a renewal.
async fn authorize(
    context: &Context,
    credentials: &Credentials,
    ids: &mut Vec<i64>,
) -> Result<(), Status> {
    let state = &context.state;
    if ids.is_empty() || !state.auth.is_enabled() {
        return Ok(());
    }
    let mut unchecked = std::mem::take(ids);
    // A grant may be committed but not yet applied on this member. Wait for it, so that the lease's keys are checked.
    if !unchecked.iter().all(|id| state.lessor.exists(*id)) {
        let wait = context.raft.wait_applied(context.raft.commit_index());
        if tokio::time::timeout(APPLIED_WAIT, wait).await.is_err() {
            return Err(EtcdError::TimeoutWaitAppliedIndex.into());
        }
    }
    let n_keys = unchecked.iter().map(|id| state.lessor.n_keys(*id)).sum();
    let (caller, state) = (context.caller(credentials).await?, state.clone());
    let check = move || {
        let view = state.auth.view();
        let authorizer = Authorizer { view: &view, lessor: &state.lessor, caller: &caller };
        let rejection = |(position, id): (usize, &i64)| {
            let checked = view.check_authenticated(&caller).and_then(|()| authorizer.lease(*id));
            Some((position, checked.err()?))
        };
        let (n_permitted, error) = unchecked.iter().enumerate().find_map(rejection).unzip();
        unchecked.truncate(n_permitted.unwrap_or(usize::MAX));
        (unchecked, error)
    };
    let error;
    (*ids, error) = context.visit(n_keys, check).await?;
    error.map_or(Ok(()), |error| Err(error.into()))
}
