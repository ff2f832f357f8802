//! What arrives from peers: decoded, handed to openraft or to the leader's side, and answered.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use openraft::raft::{StreamAppendError, StreamAppendResult};
use quorate_etcd_files::disk::Disk;
use quorate_proto::quoratepb as pb;
use quorate_threads::{Interrupted, spawn_blocking};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::batching;
use crate::config::{Observer, PROPOSALS_MAX};
use crate::disk_health::{DISK_REPORT, DiskReport};
use crate::error::Fatal;
use crate::leadership::leader_ops::{Leading, Refusal};
use crate::leadership::tracker::Heard;
use crate::log::LogStore;
use crate::membership::StoredMembership;
use crate::peer::lost_log::Claimed;
use crate::peer::snapshot_file::Incoming;
use crate::peer::transport::{Answers, Call, ForwardHandler, PeerError, PeerHandler};
use crate::peer::wire;
use crate::proposal::dispatch::{Origin, Submission};
use crate::read::quorum_check;
use crate::state_machine::apply_thread::{Image, Progress};
use crate::state_machine::interface::Command;
use crate::type_config::{
    Core, CoreSnapshot, CoreSnapshotMeta, LeaderId, Setback, SetbackSink, TypeConfig,
    core_stored_membership,
};
use quorate_state::types::MemberId;

/// Answers to a relaying follower that wait to be sent: as many as it may have proposals under way, so that none is lost.
const RELAY_ANSWERS: usize = PROPOSALS_MAX;

/// How long an append waits for room in the log before its stream is ended, and how often it checks.
const ROOM_WAIT: Duration = Duration::from_secs(1);
const ROOM_POLL: Duration = Duration::from_millis(10);

/// Tells whether a member has been removed from the cluster.
pub type IsRemoved = Arc<dyn Fn(MemberId) -> bool + Send + Sync>;

/// The receiving end of a member.
pub(crate) struct Inbound {
    pub(crate) core: Core,
    pub(crate) intake: batching::Sender<Submission>,
    pub(crate) log: LogStore,
    pub(crate) heard: Arc<Heard>,
    pub(crate) leading: Arc<Leading>,
    pub(crate) is_removed: IsRemoved,
    pub(crate) forward: Arc<OnceLock<Arc<dyn ForwardHandler>>>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) snap_dir: PathBuf,
    pub(crate) observer: Arc<dyn Observer>,
    /// Where is told that this member must end.
    pub(crate) progress: Arc<Progress>,
}

fn stopped() -> PeerError {
    PeerError::Refused("the member is stopping".to_owned())
}

impl PeerHandler for Inbound {
    fn admit(&self, from: MemberId) -> Result<(), PeerError> {
        if (self.is_removed)(from) { Err(PeerError::Removed) } else { Ok(()) }
    }

    fn append(
        &self,
        from: MemberId,
        requests: BoxStream<'static, pb::AppendRequest>,
    ) -> Answers<pb::AppendResponse> {
        let log = self.log.clone();
        let (core, heard, progress) =
            (self.core.clone(), self.heard.clone(), self.progress.clone());
        let answers = async move {
            let (Some(first), rest) = requests.into_future().await else {
                return stream::empty().boxed();
            };
            let only_asks = first.only_asks;
            let requests = stream::once(ready(first)).chain(rest).boxed();
            if only_asks {
                return quorum_check::answers(log, requests);
            }
            append(core, from, heard, progress, admitted(log, requests))
        };
        answers.flatten_stream().boxed()
    }

    fn vote(&self, request: pb::VoteRequest) -> Call<pb::VoteResponse> {
        let core = self.core.clone();
        Box::pin(async move {
            let is_pre_vote = request.is_pre_vote;
            let request = wire::vote_from(request);
            let answer =
                if is_pre_vote { core.pre_vote(request).await } else { core.vote(request).await };
            answer.map(|answer| wire::voted_to(&answer)).map_err(|_| stopped())
        })
    }

    fn transfer_leader(
        &self,
        request: pb::TransferLeaderRequest,
    ) -> Call<pb::TransferLeaderResponse> {
        let core = self.core.clone();
        Box::pin(async move {
            match core.handle_transfer_leader(wire::transfer_from(request)).await {
                Ok(Ok(())) => {
                    Ok(pb::TransferLeaderResponse { accepted: true, ..Default::default() })
                }
                Ok(Err(error)) => {
                    Ok(pb::TransferLeaderResponse { accepted: false, reason: error.to_string() })
                }
                Err(_) => Err(stopped()),
            }
        })
    }

    fn install_snapshot(
        &self,
        chunks: BoxStream<'static, Result<pb::SnapshotChunk, PeerError>>,
    ) -> Call<pb::SnapshotResponse> {
        let (core, disk, dir) = (self.core.clone(), self.disk.clone(), self.snap_dir.clone());
        let (observer, heard) = (self.observer.clone(), self.heard.clone());
        Box::pin(async move {
            let result = receive(&core, disk, &dir, &heard, &*observer, chunks).await;
            if let Err(error) = &result {
                tracing::warn!(%error, "could not receive a snapshot");
            }
            result
        })
    }

    fn relay(
        &self,
        from: MemberId,
        mut requests: BoxStream<'static, pb::RelayRequest>,
    ) -> Answers<pb::RelayResponse> {
        let (answers, receiver) = mpsc::channel(RELAY_ANSWERS);
        let (intake, leading) = (self.intake.clone(), self.leading.clone());
        let sink: Arc<dyn SetbackSink> = Arc::new(FollowerSink(answers.clone()));
        tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                let ids = request.request_ids.iter().copied();
                for (id, bytes) in ids.zip(request.proposals) {
                    let command = Command::encoded(bytes);
                    if let Err(error) = command.prepare() {
                        tracing::error!(from = format_args!("{from:x}"), %error, "no request was relayed");
                        sink.setback(id, Setback::Discarded);
                        continue;
                    }
                    let (command, origin) = (Arc::new(command), Origin::Follower(sink.clone()));
                    if intake.send(Submission { request_id: id, command, origin }).await.is_err() {
                        sink.setback(id, Setback::Rejected);
                    }
                }
                if let Some(number) = request.read {
                    let followed = request.ballot.map(|_| wire::ballot_from(request.ballot));
                    let asking = followed.map(|vote| (from, vote.leader_id));
                    let (leading, answers) = (leading.clone(), answers.clone());
                    tokio::spawn(answer_read(leading, number, asking, answers));
                }
                if let Some(change) = request.conf_change {
                    tokio::spawn(answer_change(leading.clone(), change, answers.clone()));
                }
            }
            tracing::debug!(from = format_args!("{from:x}"), "a follower's line has ended");
        });
        ReceiverStream::new(receiver).map(Ok).boxed()
    }

    fn forward(&self, from: MemberId, request: pb::ForwardRequest) -> Call<pb::ForwardResponse> {
        if request.kind == DISK_REPORT {
            let body = DiskReport::of(&self.log).encode();
            return Box::pin(ready(Ok(pb::ForwardResponse { body, is_refusal: false })));
        }
        let handler = self.forward.get().cloned();
        Box::pin(async move {
            let handler = handler
                .ok_or_else(|| PeerError::Refused("the member is still starting".to_owned()))?;
            let answer = handler.handle(from, request.kind, request.body).await;
            let is_refusal = answer.is_err();
            let body = answer.unwrap_or_else(|refusal| refusal);
            Ok(pb::ForwardResponse { body, is_refusal })
        })
    }
}

/// Holds entries back while the log has no room. If that lasts, the stream ends and the leader retries with a backoff.
fn admitted(
    log: LogStore,
    requests: BoxStream<'static, pb::AppendRequest>,
) -> BoxStream<'static, pb::AppendRequest> {
    let next = |(log, mut requests): (LogStore, BoxStream<'static, pb::AppendRequest>)| async {
        let request = requests.next().await?;
        let mut waited = Duration::ZERO;
        while !request.entries.is_empty() && !log.has_room() {
            if waited >= ROOM_WAIT {
                return None;
            }
            tokio::time::sleep(ROOM_POLL).await;
            waited += ROOM_POLL;
        }
        Some((request, (log, requests)))
    };
    stream::unfold((log, requests), next).boxed()
}

/// Hands a leader's entries and heartbeats to openraft.
fn append(
    core: Core,
    from: MemberId,
    heard: Arc<Heard>,
    progress: Arc<Progress>,
    requests: BoxStream<'static, pb::AppendRequest>,
) -> Answers<pb::AppendResponse> {
    let claimed = Claimed::default();
    let claims = claimed.clone();
    let requests = requests.scan((), move |(), request| {
        heard.note(from);
        claims.note(&request);
        let request = wire::append_from(request);
        if let Err(reason) = &request {
            // Ends the stream; the leader sends again, and if it was damage it is seen again.
            tracing::error!(from = format_args!("{from:x}"), reason, "cannot read an append");
        }
        ready(request.ok())
    });
    let answer = move |result: Result<StreamAppendResult<TypeConfig>, _>| {
        let result = result.map_err(|_| stopped())?;
        if let Err(StreamAppendError::Conflict(conflict)) = &result
            && let Some(reason) = claimed.lost(conflict)
        {
            progress.fail(&Fatal::new(&reason));
            return Err(PeerError::Refused(reason));
        }
        Ok(wire::appended_to(&result))
    };
    core.stream_append(requests).map(answer).boxed()
}

/// Tells a follower of setbacks.
struct FollowerSink(mpsc::Sender<pb::RelayResponse>);

impl SetbackSink for FollowerSink {
    fn setback(&self, request_id: u64, setback: Setback) {
        let mut answer = pb::RelayResponse::default();
        match setback {
            Setback::Rejected => answer.rejected.push(request_id),
            Setback::Discarded => answer.discarded.push(request_id),
        }
        // Called from openraft's core, which must not wait.
        let _ = self.0.try_send(answer);
    }
}

async fn answer_read(
    leading: Arc<Leading>,
    number: u64,
    asking: Option<(MemberId, LeaderId)>,
    answers: mpsc::Sender<pb::RelayResponse>,
) {
    let index = leading.read_index(asking).await.ok().map(|last| last.index);
    let answer = pb::RelayResponse { read: Some(number), index, ..Default::default() };
    // The follower may be gone.
    let _ = answers.send(answer).await;
}

async fn answer_change(
    leading: Arc<Leading>,
    change: quorate_proto::raftpb::ConfChange,
    answers: mpsc::Sender<pb::RelayResponse>,
) {
    let id = change.id();
    let mut answer = pb::RelayResponse::default();
    match leading.change(change).await {
        // The follower's caller hears of it when the follower applies it.
        Ok(()) => return,
        Err(Refusal::NotNow | Refusal::Stopped) => answer.rejected.push(id),
        Err(Refusal::Unknown) => answer.discarded.push(id),
        Err(Refusal::Invalid(reason)) => {
            answer.conf_change_id = id;
            answer.conf_change_refusal = reason;
        }
    }
    // The follower may be gone.
    let _ = answers.send(answer).await;
}

/// Receives an image into a temporary file and installs it.
async fn receive(
    core: &Core,
    disk: Arc<dyn Disk>,
    dir: &Path,
    heard: &Heard,
    observer: &dyn Observer,
    mut chunks: BoxStream<'static, Result<pb::SnapshotChunk, PeerError>>,
) -> Result<pb::SnapshotResponse, PeerError> {
    let refused = |reason: &str| PeerError::Refused(reason.to_owned());
    let first = chunks.next().await.ok_or_else(|| refused("an empty snapshot"))??;
    let header = first.header.ok_or_else(|| refused("a snapshot without description"))?;
    let vote = wire::ballot_from(header.ballot);
    let last = wire::log_id_from(header.last.ok_or_else(|| refused("a snapshot of nothing"))?);
    let membership = StoredMembership::from_message(header.membership.unwrap_or_default());
    let from = vote.leader_id.node_id;
    tracing::info!(from = format_args!("{from:x}"), index = last.index, "receiving a snapshot");
    let mut arrival = Arrival::new(observer, from);
    let path = dir.join(format!("tmp{:016x}{:08x}", last.index, quorate_threads::random() >> 32));
    let interrupted = |error: Interrupted| PeerError::Refused(error.to_string());
    let mut incoming =
        spawn_blocking(move || Incoming::create(disk, path)).await.map_err(interrupted)??;
    while let Some(chunk) = chunks.next().await {
        heard.note(vote.leader_id.node_id);
        let chunk = chunk?;
        incoming = spawn_blocking(move || incoming.take(&chunk)).await.map_err(interrupted)??;
    }
    let file = incoming.finish()?;
    observer.snapshot_saved(arrival.start.elapsed(), file.sync);
    let meta = CoreSnapshotMeta {
        last_log_id: Some(last),
        last_membership: core_stored_membership(&membership),
    };
    tracing::info!(index = last.index, "applying snapshot");
    let image = Image::File { file, membership };
    let snapshot = CoreSnapshot { meta, snapshot: image };
    let answer = core.install_full_snapshot(vote, snapshot).await.map_err(|_| stopped())?;
    tracing::info!(index = last.index, "applied snapshot");
    arrival.is_whole = true;
    Ok(pb::SnapshotResponse { ballot: Some(wire::ballot_to(&answer.vote)) })
}

/// A snapshot under way; told of when it ends, however it ends.
struct Arrival<'a> {
    observer: &'a dyn Observer,
    from: MemberId,
    start: Instant,
    is_whole: bool,
}

impl<'a> Arrival<'a> {
    fn new(observer: &'a dyn Observer, from: MemberId) -> Arrival<'a> {
        observer.snapshot_receiving(from);
        Arrival { observer, from, start: Instant::now(), is_whole: false }
    }
}

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        self.observer.snapshot_received(self.from, self.start.elapsed(), !self.is_whole);
    }
}
