//! The Election service. The first key in a name's queue is the leader, and observers see its value
//! (`etcd:server/etcdserver/api/v3election`).

use super::concurrency::{Caller, KeyWatch, QueueEntry, prefix, run_to_completion};
use super::context::SharedContext;
use bytes::Bytes;
use quorate_proto::etcdserverpb::ResponseHeader;
use quorate_proto::mvccpb::event::EventType;
use quorate_proto::mvccpb::{Event, KeyValue};
use quorate_proto::v3electionpb::election_server::Election;
use quorate_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use std::pin::Pin;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

/// Responses buffered per observer.
const OBSERVE_QUEUE: usize = 16;

/// Handlers of the Election service.
pub struct ElectionApi {
    context: SharedContext,
}

impl ElectionApi {
    pub fn new(context: SharedContext) -> ElectionApi {
        ElectionApi { context }
    }
}

fn not_leader() -> Status {
    Status::unknown("election: not leader")
}

fn missing_leader() -> Status {
    Status::unknown("\"leader\" field must be provided")
}

/// Enqueues the candidate's key and waits until it is first. The key is deleted if the wait fails or is cancelled, or
/// if this request created it and the client cancelled just as it won.
async fn campaign(
    caller: Caller,
    request: CampaignRequest,
    cancellation: CancellationToken,
) -> Result<CampaignResponse, Status> {
    let prefix = prefix(&request.name);
    let lease = caller.lease_or_grant(request.lease).await?;
    let entry = caller.enqueue(&prefix, lease, request.value.clone()).await?;
    let outcome = tokio::select! {
        outcome = wait(&caller, &prefix, &entry, lease, &request.value) => outcome,
        () = cancellation.cancelled() => Err(Status::cancelled("context canceled")),
    };
    let is_abandoned = cancellation.is_cancelled() && entry.found_value.is_none();
    match outcome {
        Ok(()) if !is_abandoned => {
            let (name, rev) = (request.name, entry.revision);
            let leader = Some(LeaderKey { name, key: entry.key, rev, lease });
            Ok(CampaignResponse { header: entry.header, leader })
        }
        Ok(()) => {
            caller.leave_with_retries(&entry).await;
            Err(Status::cancelled("context canceled"))
        }
        Err(status) => {
            caller.leave_with_retries(&entry).await;
            Err(status)
        }
    }
}

/// Updates the candidate's value if necessary, then waits until it is first in the queue.
async fn wait(
    caller: &Caller,
    prefix: &Bytes,
    entry: &QueueEntry,
    lease: i64,
    value: &Bytes,
) -> Result<(), Status> {
    if entry.found_value.as_ref().is_some_and(|found| found != value) {
        let replaced = caller.replace(&entry.key, entry.revision, lease, value.clone()).await?;
        replaced.ok_or_else(not_leader)?;
    }
    caller.wait_until_first(prefix, entry.revision).await?;
    caller.still_holds(entry).await?.map(drop).ok_or_else(not_leader)
}

/// One observer of an election.
struct Observer {
    caller: Caller,
    prefix: Bytes,
    responses: mpsc::Sender<Result<LeaderResponse, Status>>,
}

/// Why an observer stops following the current leader.
enum Break {
    /// The keys must be read again.
    Reread,
    /// The stream has ended.
    Closed,
}

impl Observer {
    /// Streams leaders and their values until the client disconnects or the member stops.
    async fn run(self) {
        loop {
            match self.follow_leader().await {
                Ok(()) | Err(Break::Reread) => {}
                Err(Break::Closed) => return,
            }
        }
    }

    /// Sends the current leader and its updates until its key is deleted.
    async fn follow_leader(&self) -> Result<(), Break> {
        let oldest = self.or_close(self.caller.oldest(&self.prefix).await).await?;
        let (header, kv) = match oldest.kvs.into_iter().next() {
            Some(kv) => (oldest.header, kv),
            None => {
                let read_revision = oldest.header.map_or(0, |header| header.revision);
                let kv = self.first_put(read_revision).await?;
                (self.caller.header(kv.mod_revision), kv)
            }
        };
        let (key, read_revision) =
            (kv.key.clone(), header.as_ref().map_or(0, |header| header.revision));
        self.send(header, kv).await?;
        let watch = self.caller.watch(&key, &Bytes::new(), read_revision + 1, false).await;
        let mut watch = self.or_close(watch).await?;
        loop {
            for event in self.events(&mut watch).await? {
                let Some(kv) = put_pair(event) else { return Ok(()) };
                self.send(self.caller.header(kv.mod_revision), kv).await?;
            }
        }
    }

    /// Waits for the first put under the prefix, which makes a leader.
    async fn first_put(&self, read_revision: i64) -> Result<KeyValue, Break> {
        let mut watch =
            self.or_close(self.caller.watch_prefix(&self.prefix, read_revision).await).await?;
        loop {
            let events = self.events(&mut watch).await?;
            if let Some(kv) = events.into_iter().find_map(put_pair) {
                return Ok(kv);
            }
        }
    }

    async fn events(&self, watch: &mut KeyWatch) -> Result<Vec<Event>, Break> {
        self.or_close(watch.next().await).await?.ok_or(Break::Reread)
    }

    async fn send(&self, header: Option<ResponseHeader>, kv: KeyValue) -> Result<(), Break> {
        let response = LeaderResponse { header, kv: Some(kv) };
        self.responses.send(Ok(response)).await.map_err(|_| Break::Closed)
    }

    /// On any failure, ends the stream with etcd's error.
    async fn or_close<T, E>(&self, outcome: Result<T, E>) -> Result<T, Break> {
        if let Ok(value) = outcome {
            return Ok(value);
        }
        // The client may have disconnected already.
        let _ = self.responses.send(Err(Status::unknown("election: observe closed early"))).await;
        Err(Break::Closed)
    }
}

/// The key-value pair of a put event; `None` for a delete.
fn put_pair(event: Event) -> Option<KeyValue> {
    let is_put = event.r#type() == EventType::Put;
    event.kv.filter(|_| is_put)
}

#[tonic::async_trait]
impl Election for ElectionApi {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let caller = Caller::of(&self.context, &request);
        let response =
            run_to_completion(|cancellation| campaign(caller, request.into_inner(), cancellation))
                .await?;
        Ok(Response::new(response))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let caller = Caller::of(&self.context, &request);
        let ProclaimRequest { leader, value } = request.into_inner();
        let leader = leader.ok_or_else(missing_leader)?;
        let lease = caller.lease_or_grant(leader.lease).await?;
        let header = caller.replace(&leader.key, leader.rev, lease, value).await?;
        let header = header.ok_or_else(not_leader)?;
        Ok(Response::new(ProclaimResponse { header }))
    }

    async fn leader(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<LeaderResponse>, Status> {
        let caller = Caller::of(&self.context, &request);
        let oldest = caller.oldest(&prefix(&request.into_inner().name)).await?;
        match oldest.kvs.into_iter().next() {
            Some(kv) => Ok(Response::new(LeaderResponse { header: oldest.header, kv: Some(kv) })),
            None => Err(Status::unknown("election: no leader")),
        }
    }

    type ObserveStream =
        Pin<Box<dyn Stream<Item = Result<LeaderResponse, Status>> + Send + 'static>>;

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let caller = Caller::of(&self.context, &request);
        let prefix = prefix(&request.into_inner().name);
        let (sender, receiver) = mpsc::channel(OBSERVE_QUEUE);
        tokio::spawn(async move {
            let client = sender.clone();
            tokio::select! {
                () = Observer { caller, prefix, responses: sender }.run() => {}
                () = client.closed() => {}
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn resign(
        &self,
        request: Request<ResignRequest>,
    ) -> Result<Response<ResignResponse>, Status> {
        let caller = Caller::of(&self.context, &request);
        let leader = request.into_inner().leader.ok_or_else(missing_leader)?;
        let header = caller.leave(&leader.key, leader.rev).await?;
        Ok(Response::new(ResignResponse { header }))
    }
}
