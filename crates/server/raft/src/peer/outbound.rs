//! openraft's network traits, implemented on a [`PeerTransport`]: pipelined append streams, and heartbeats on a
//! separate lane. [`super::snapshot_sender`] adds snapshots. The transport manages connections and addresses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use openraft::RaftNetworkFactory;
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, StreamAppendResult, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use quorate_proto::quoratepb as pb;
use tokio::time::Instant;

use crate::config::Observer;
use crate::log::LogStore;
use crate::peer::divergence::{disown, repeat_previous};
use crate::peer::lent_stream::lend;
use crate::peer::lost_log::Acknowledged;
use crate::peer::request_stream::RequestStream;
use crate::peer::transport::{Lane, PeerError, SharedTransport, until_failure};
use crate::peer::wire;
use crate::retention::Follower;
use crate::type_config::{LogId, TypeConfig, Vote};
use quorate_state::types::MemberId;

/// What the background tasks share with all links.
#[derive(Default)]
pub(crate) struct LinkControl {
    /// No heartbeats are sent while this is set. Reads trigger heartbeats too, so pausing the timer would not be enough.
    pub(crate) is_quiet: AtomicBool,
    followers: Mutex<BTreeMap<MemberId, Arc<Follower>>>,
}

impl LinkControl {
    pub(crate) fn follower(&self, id: MemberId) -> Arc<Follower> {
        self.followers.lock().entry(id).or_default().clone()
    }
}

/// Creates a [`Link`] for each peer.
pub(crate) struct Network {
    pub(crate) transport: SharedTransport,
    pub(crate) observer: Arc<dyn Observer>,
    /// Set when a peer reports that this member has been removed.
    pub(crate) removed: tokio::sync::watch::Sender<bool>,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) log: LogStore,
    pub(crate) election: Duration,
    pub(crate) control: Arc<LinkControl>,
    pub(crate) acknowledged: BTreeMap<MemberId, Acknowledged>,
}

impl Network {
    fn link(&mut self, target: MemberId, lane: Lane) -> Link {
        Link {
            acknowledged: self.acknowledged.entry(target).or_default().clone(),
            target,
            lane,
            log: self.log.clone(),
            transport: self.transport.clone(),
            observer: self.observer.clone(),
            removed: self.removed.clone(),
            follower: self.control.follower(target),
            election: self.election,
            control: self.control.clone(),
            heartbeats: None,
            heartbeat_interval: self.heartbeat_interval,
            last_heartbeat: None,
            last_response: None,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: MemberId, _: &openraft::EmptyNode) -> Link {
        let link = self.link(target, Lane::Bulk);
        link.acknowledged.clear();
        link
    }

    async fn new_heartbeat_client(&mut self, target: MemberId, _: &openraft::EmptyNode) -> Link {
        self.link(target, Lane::Control)
    }
}

/// openraft's client for one peer and one lane.
pub(crate) struct Link {
    pub(super) target: MemberId,
    lane: Lane,
    pub(super) log: LogStore,
    acknowledged: Acknowledged,
    pub(super) follower: Arc<Follower>,
    pub(super) transport: SharedTransport,
    pub(super) observer: Arc<dyn Observer>,
    pub(super) removed: tokio::sync::watch::Sender<bool>,
    pub(super) election: Duration,
    control: Arc<LinkControl>,
    heartbeats: Option<RequestStream>,
    pub(super) heartbeat_interval: Duration,
    last_heartbeat: Option<Instant>,
    /// When the previous heartbeat was answered, if it was.
    last_response: Option<Instant>,
}

type AppendResults<'s> =
    BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>;

impl Link {
    fn error(&self, error: &PeerError) -> RPCError<TypeConfig> {
        note_removal(&self.removed, error);
        rpc_error(error)
    }

    /// Opens an append stream. It ends with an error if the follower is cut off. `previous` is what `first` followed
    /// when openraft built it.
    fn append(
        &self,
        first: AppendEntriesRequest<TypeConfig>,
        rest: AppendRequests,
        previous: Option<LogId>,
    ) -> AppendResults<'static> {
        let (vote, sent_previous) = (first.vote, first.prev_log_id);
        let requests = until_purged(stream::iter([first]).chain(rest).boxed(), self.log.clone());
        let (known, log) = (self.acknowledged.clone(), self.log.clone());
        let requests =
            requests.map(move |request| wire::append_to(&request, known.under(&request.vote)));
        let (owner, requests) = lend(requests.boxed());
        let opening = self.transport.append(self.target, Lane::Bulk, requests);
        let responses = until_failure(
            stream::once(opening).try_flatten().boxed(),
            wait_for_cut_off(&self.follower),
        );
        let (removed, acknowledged) = (self.removed.clone(), self.acknowledged.clone());
        let responses = responses.map(move |response| {
            let _lives_as_long_as_the_responses = &owner;
            let response = response.map_err(|error| {
                note_removal(&removed, &error);
                rpc_error(&error)
            })?;
            let mut result = append_result(&log, &vote, response);
            match &mut result {
                Ok(Some(stored)) => acknowledged.note(&vote, stored),
                // openraft expects a conflict at the entry that it asked about.
                Err(StreamAppendError::Conflict(id)) if Some(*id) == sent_previous => {
                    *id = previous.unwrap_or(*id);
                }
                _ => {}
            }
            Ok(result)
        });
        responses.boxed()
    }

    async fn heartbeat(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<StreamAppendResult<TypeConfig>, PeerError> {
        self.warn_if_late();
        if self.control.is_quiet.load(Ordering::Relaxed) {
            return Err(PeerError::Timeout);
        }
        // Take the stream, so that it is discarded if this future is cancelled midway.
        let heartbeats = match self.heartbeats.take() {
            Some(heartbeats) => heartbeats,
            None => RequestStream::open(&self.transport, self.target).await?,
        };
        let now = Instant::now();
        if let Some(last) = self.last_heartbeat.replace(now) {
            self.observer.heartbeat_sent(now - last);
        }
        let vote = request.vote;
        let request = wire::append_to(&request, self.acknowledged.under(&vote));
        let (heartbeats, response) = heartbeats.round_trip(request).await?;
        self.heartbeats = Some(heartbeats);
        self.last_response = Some(Instant::now());
        Ok(append_result(&self.log, &vote, response))
    }

    async fn request_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
        is_pre_vote: bool,
        limit: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let response = self.transport.vote(self.target, wire::vote_to(request, is_pre_vote), limit);
        let response = response.await.map_err(|error| self.error(&error))?;
        let mut response = wire::vote_response_from(response);
        if !response.vote_granted {
            response.vote = disown(&self.log, &request.vote, response.vote);
        }
        Ok(response)
    }

    /// Logs a warning if this heartbeat is late. The delay is measured from the previous response, so that a slow or
    /// dead peer is not blamed on this member.
    fn warn_if_late(&mut self) {
        let expected = 2 * self.heartbeat_interval;
        let idle = self.last_response.take().map(|at| at.elapsed());
        if let Some(idle) = idle.filter(|idle| *idle > expected) {
            tracing::warn!(
                to = format_args!("{:x}", self.target),
                heartbeat_interval = ?self.heartbeat_interval,
                expected_duration = ?expected,
                exceeded_duration = ?(idle - expected),
                "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
            );
        }
    }
}

/// Decodes the response to an append that was sent under `vote`.
fn append_result(
    log: &LogStore,
    vote: &Vote,
    response: pb::AppendResponse,
) -> StreamAppendResult<TypeConfig> {
    wire::append_response_from(response).map_err(|error| match error {
        StreamAppendError::HigherVote(higher) => {
            StreamAppendError::HigherVote(disown(log, vote, higher))
        }
        conflict => conflict,
    })
}

/// Completes when [`crate::retention`] gives up on the follower.
pub(super) fn wait_for_cut_off(follower: &Follower) -> BoxFuture<'static, PeerError> {
    let error =
        |()| PeerError::Unreachable("the member is too slow or makes no progress".to_owned());
    follower.cut_off.clone().notified_owned().map(error).boxed()
}

pub(crate) fn note_removal(removed: &tokio::sync::watch::Sender<bool>, error: &PeerError) {
    if *error == PeerError::Removed {
        removed.send_if_modified(|removed| !std::mem::replace(removed, true));
    }
}

fn rpc_error(error: &PeerError) -> RPCError<TypeConfig> {
    match error {
        // The connection exists, so an immediate retry is worthwhile.
        PeerError::Refused(_) | PeerError::Timeout => RPCError::Network(NetworkError::new(error)),
        _ => RPCError::Unreachable(Unreachable::new(error)),
    }
}

impl NetBackoff<TypeConfig> for Link {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetStreamAppend<TypeConfig> for Link {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        if self.lane == Lane::Control {
            return Box::pin(async move {
                let Some(request) = input.next().await else {
                    return Ok(stream::empty().boxed());
                };
                let response = self.heartbeat(request).await.map_err(|error| self.error(&error));
                Ok(stream::once(std::future::ready(response)).boxed())
            });
        }
        Box::pin(async move {
            // Wait for the first request before opening the stream. This is the only place where openraft backs off
            // after an error; otherwise a member that is down would be retried in a tight loop.
            let Some(mut first) = input.next().await else {
                return Ok(stream::empty().boxed());
            };
            if let Some(probe) = empty_probe(&first) {
                let previous = probe.prev_log_id;
                match self.append(probe, stream::empty().boxed(), previous).next().await {
                    Some(Ok(Err(StreamAppendError::Conflict(_)))) => {}
                    response => return Ok(stream::iter(response).boxed()),
                }
            }
            // A follower that has acknowledged one of this leader's own entries has compared the ones before it.
            let (vote, previous) = (first.vote, first.prev_log_id);
            let compared = self.acknowledged.under(&vote);
            if compared.filter(|last| last.leader_id == vote.leader_id) < previous {
                repeat_previous(&self.log, &mut first).await;
            }
            // Box before adding adapters: openraft's concrete type in every layer adds minutes of compile time.
            Ok(self.append(first, input.boxed(), previous))
        })
    }
}

/// An empty append that asks whether the follower already has the entries in `request` that earlier leaders wrote.
/// `None` if there are no such entries. This speeds up a new leader's first commit, which waits until openraft has
/// found the end of the followers' logs by bisection, with a full batch in every probe.
fn empty_probe(
    request: &AppendEntriesRequest<TypeConfig>,
) -> Option<AppendEntriesRequest<TypeConfig>> {
    let AppendEntriesRequest { vote, leader_commit, .. } = *request;
    let mut log_ids = request.entries.iter().map(|entry| entry.log_id);
    let prev_log_id = Some(log_ids.rfind(|id| id.leader_id.term < vote.leader_id.term)?);
    Some(AppendEntriesRequest { vote, prev_log_id, entries: Vec::new(), leader_commit })
}

type AppendRequests = BoxStream<'static, AppendEntriesRequest<TypeConfig>>;

/// Ends the stream after an empty request whose previous entry is purged. openraft can resume an outdated stream, and
/// would send empty requests forever without noticing that a snapshot has since advanced the follower.
fn until_purged(requests: AppendRequests, log: LogStore) -> AppendRequests {
    let next = |open: Option<(AppendRequests, LogStore)>| async {
        let (mut requests, log) = open?;
        let request = requests.next().await?;
        let previous = request.prev_log_id.map_or(0, |log_id| log_id.index);
        let is_outdated = request.entries.is_empty() && previous < log.purged_index();
        Some((request, (!is_outdated).then_some((requests, log))))
    };
    stream::unfold(Some((requests, log)), next).boxed()
}

impl NetVote<TypeConfig> for Link {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(&request, false, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(&request, true, option.hard_ttl()).await
    }
}

impl NetTransferLeader<TypeConfig> for Link {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = wire::transfer_to(&request);
        let response =
            self.transport.transfer_leader(self.target, message, option.hard_ttl()).await;
        let response = response.map_err(|error| self.error(&error))?;
        if response.accepted {
            return Ok(Ok(()));
        }
        tracing::warn!(
            target_member = self.target,
            reason = response.reason,
            "leadership transfer rejected"
        );
        let expected = request.last_log_id().copied();
        Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual: None }))
    }
}
