//! The Lock service. The first key in a name's queue holds the lock (`etcd:server/etcdserver/api/v3lock`).

use super::concurrency::{Caller, QueueEntry, prefix, run_to_completion};
use super::context::SharedContext;
use bytes::Bytes;
use quorate_proto::v3lockpb::lock_server::Lock;
use quorate_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

/// Handlers of the Lock service.
pub struct LockApi {
    context: SharedContext,
}

impl LockApi {
    pub fn new(context: SharedContext) -> LockApi {
        LockApi { context }
    }
}

/// Enqueues the caller's key and waits until it is first. If the wait fails or is cancelled, the key is deleted.
async fn lock(
    caller: Caller,
    request: LockRequest,
    cancellation: CancellationToken,
) -> Result<LockResponse, Status> {
    let prefix = prefix(&request.name);
    let lease = caller.lease_or_grant(request.lease).await?;
    let entry = caller.enqueue(&prefix, lease, Bytes::new()).await?;
    if entry.is_first() {
        if cancellation.is_cancelled() && entry.found_value.is_none() {
            caller.leave_with_retries(&entry).await;
        }
        return Ok(LockResponse { header: entry.header, key: entry.key });
    }
    let outcome = tokio::select! {
        // A caller that has cancelled must not be left holding the lock.
        biased;
        () = cancellation.cancelled() => Err(Status::cancelled("context canceled")),
        outcome = wait(&caller, &prefix, &entry) => outcome,
    };
    match outcome {
        Ok(Some(response)) => Ok(response),
        Ok(None) => Err(Status::unknown("mutex: session is expired")),
        Err(status) => {
            caller.leave_with_retries(&entry).await;
            Err(status)
        }
    }
}

/// Waits until the key is first in the queue. Returns `None` if the key was deleted meanwhile.
async fn wait(
    caller: &Caller,
    prefix: &Bytes,
    entry: &QueueEntry,
) -> Result<Option<LockResponse>, Status> {
    caller.wait_until_first(prefix, entry.revision).await?;
    let header = caller.still_holds(entry).await?;
    Ok(header.map(|header| LockResponse { header, key: entry.key.clone() }))
}

#[tonic::async_trait]
impl Lock for LockApi {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let caller = Caller::of(&self.context, &request);
        let response =
            run_to_completion(|cancellation| lock(caller, request.into_inner(), cancellation))
                .await?;
        Ok(Response::new(response))
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let caller = Caller::of(&self.context, &request);
        let header = caller.delete(request.into_inner().key).await?;
        Ok(Response::new(UnlockResponse { header }))
    }
}
