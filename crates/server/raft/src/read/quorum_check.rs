//! Confirms that a majority still follows the leader. A linearizable read needs a confirmation that was requested after
//! the read began.
//!
//! openraft's own tracking is not enough. For each follower, it records the send time of the last answered request. But
//! an append and a later empty append end at the same entry, so openraft can mistake a response to the first for a
//! response to the second. A leader that resumes after a process pause would receive such old responses and serve stale
//! reads.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use openraft::async_runtime::WatchReceiver;
use quorate_proto::quoratepb as pb;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::log::LogStore;
use crate::peer::request_stream::RequestStream;
use crate::peer::transport::{PeerError, ResponseStream, SharedTransport};
use crate::peer::wire;
use crate::read::rounds::Rounds;
use crate::type_config::{Core, LeaderId, Vote};
use quorate_state::types::MemberId;

/// Maximum number of requests queued for the next round.
pub(crate) const QUEUE_CAPACITY: usize = 1024;
/// If too few followers have responded after this time, the remaining ones are asked too.
const WIDEN_AFTER: Duration = Duration::from_millis(5);
/// Delay before retrying a follower that is unreachable or does not know this leader yet.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// A request to confirm that a majority follows `leader`.
pub(crate) struct ConfirmRequest {
    pub(crate) leader: LeaderId,
    pub(crate) answer: oneshot::Sender<bool>,
}

/// Whether the members that follow `leader` are a majority of the voters, according to the newest membership in this
/// member's log. Returns false once this member has voted for another leader, because that membership may then come
/// from the other leader.
pub(crate) fn is_majority(
    core: &Core,
    leader: LeaderId,
    follows: impl Fn(MemberId) -> bool,
) -> bool {
    let metrics = core.server_metrics();
    let metrics = metrics.borrow_watched();
    let (mut voters, mut following) = (0, 0);
    for id in metrics.membership_config.voter_ids() {
        voters += 1;
        following += usize::from(follows(id));
    }
    metrics.vote.leader_id == leader && following > voters / 2
}

/// A follower's response, or the failure to get one.
struct FollowerResponse {
    from: MemberId,
    round: u64,
    /// The stream, for reuse. `None` if the request failed.
    stream: Option<RequestStream>,
    /// The follower's current vote, if it is not for the requesting leader.
    other_vote: Option<Vote>,
}

impl FollowerResponse {
    fn follows(&self) -> bool {
        self.stream.is_some() && self.other_vote.is_none()
    }
}

/// The leader's side. Each round serves the requests that were queued before it started. Runs until all senders are
/// dropped.
pub(crate) async fn serve_checks(
    new_checker: impl Fn() -> QuorumChecker,
    mut requests: mpsc::Receiver<ConfirmRequest>,
) {
    let (mut rounds, mut idle, mut batch) = (Rounds::default(), Vec::new(), Vec::new());
    loop {
        let (turn, n_waiting) = (rounds.turn(), batch.len());
        let receive = requests.recv_many(&mut batch, QUEUE_CAPACITY - n_waiting);
        tokio::select! {
            biased;
            Some(checker) = rounds.finished() => idle.push(checker),
            n_received = receive, if n_waiting < QUEUE_CAPACITY => if n_received == 0 { return },
            () = turn, if n_waiting > 0 => {
                let checker = idle.pop().unwrap_or_else(&new_checker);
                rounds.start(checker.serve(std::mem::take(&mut batch)));
            }
        }
    }
}

/// Runs one round at a time. Rounds that overlap share no streams, so none can receive another's response.
pub(crate) struct QuorumChecker {
    core: Core,
    member_id: MemberId,
    transport: SharedTransport,
    /// Timeout for a round, and for a single response.
    time_limit: Duration,
    round: u64,
    /// Streams to followers that have responded, most recent last.
    idle: Vec<(MemberId, RequestStream)>,
    /// Followers with a request in flight. Each has at most one.
    in_flight: HashSet<MemberId>,
    responses: FuturesUnordered<BoxFuture<'static, FollowerResponse>>,
}

impl QuorumChecker {
    pub(crate) fn new(
        core: Core,
        member_id: MemberId,
        transport: SharedTransport,
        time_limit: Duration,
    ) -> QuorumChecker {
        let (idle, in_flight, responses) = Default::default();
        QuorumChecker {
            core,
            member_id,
            transport,
            time_limit,
            round: 0,
            idle,
            in_flight,
            responses,
        }
    }

    /// Runs one round, and returns this checker for another.
    async fn serve(mut self, batch: Vec<ConfirmRequest>) -> QuorumChecker {
        let Some(leader) = batch.iter().map(|confirm| confirm.leader).max() else { return self };
        let is_confirmed =
            timeout(self.time_limit, self.is_confirmed(leader)).await.unwrap_or(false);
        for confirm in batch {
            // The caller may have given up.
            let _ = confirm.answer.send(is_confirmed && confirm.leader == leader);
        }
        self
    }

    /// Polls followers until a majority confirms `leader` or one reports a later leader. At first it asks only as many
    /// followers as needed, starting with those that responded most recently. This skips a slow or dead follower, which
    /// has not answered its previous request.
    async fn is_confirmed(&mut self, leader: LeaderId) -> bool {
        self.round += 1;
        let voters: Vec<MemberId> =
            self.core.server_metrics().borrow_watched().membership_config.voter_ids().collect();
        while let Some(Some(late)) = self.responses.next().now_or_never() {
            self.mark_idle(late.from, late.stream);
        }
        self.idle.retain(|(id, _)| voters.contains(id));
        let mut following = HashSet::from([self.member_id]);
        // A removed leader remains leader briefly, but does not count towards the majority.
        let needed = voters.len() / 2 + usize::from(!voters.contains(&self.member_id));
        if self.idle.len() >= needed {
            let most_recent: Vec<_> =
                self.idle.iter().rev().take(needed).map(|(id, _)| *id).collect();
            for id in most_recent {
                self.send_check(id, leader);
            }
            if let Ok(is_confirmed) =
                timeout(WIDEN_AFTER, self.await_quorum(leader, &mut following)).await
            {
                return is_confirmed;
            }
        }
        for id in voters {
            if id != self.member_id && !self.in_flight.contains(&id) && !following.contains(&id) {
                self.send_check(id, leader);
            }
        }
        self.await_quorum(leader, &mut following).await
    }

    /// Collects responses until a majority follows `leader`. A follower that fails, or that responds to an earlier
    /// round, is asked again.
    async fn await_quorum(&mut self, leader: LeaderId, following: &mut HashSet<MemberId>) -> bool {
        while !is_majority(&self.core, leader, |id| following.contains(&id)) {
            let Some(response) = self.responses.next().await else { return false };
            let (from, follows) = (response.from, response.follows());
            self.mark_idle(from, response.stream);
            if response.other_vote.is_some_and(|vote| vote.leader_id > leader) {
                return false;
            }
            if follows && response.round == self.round {
                following.insert(from);
            } else {
                self.send_check(from, leader);
            }
        }
        true
    }

    /// Makes a follower available for the next request, on the same stream unless that broke.
    fn mark_idle(&mut self, from: MemberId, stream: Option<RequestStream>) {
        self.in_flight.remove(&from);
        self.idle.extend(stream.map(|stream| (from, stream)));
    }

    fn send_check(&mut self, to: MemberId, leader: LeaderId) {
        self.in_flight.insert(to);
        let idle_index = self.idle.iter().position(|(id, _)| *id == to);
        let stream = match idle_index {
            Some(idle_index) => self.idle.remove(idle_index).1,
            None => RequestStream::open_lazily(&self.transport, to),
        };
        let (round, time_limit) = (self.round, self.time_limit);
        let vote = Vote { leader_id: leader, committed: true };
        let ballot = Some(wire::ballot_to(&vote));
        let request = pb::AppendRequest { ballot, only_asks: true, ..Default::default() };
        let check_rpc = stream.round_trip(request);
        let response = async move {
            let answer =
                timeout(time_limit, check_rpc).await.unwrap_or(Err(PeerError::Timeout)).ok();
            let (stream, answer) = answer.unzip();
            let other_vote = answer.and_then(|answer| answer.higher);
            let other_vote = other_vote.map(|vote| wire::ballot_from(Some(vote)));
            let response = FollowerResponse { from: to, round, stream, other_vote };
            if !response.follows() {
                sleep(RETRY_DELAY).await;
            }
            response
        };
        self.responses.push(response.boxed());
    }
}

/// The follower's side. If the follower has voted for a different leader, the response contains that vote. Votes are
/// stored in the log before they are granted, so a response without a vote proves that the follower has not voted for
/// another leader.
pub(crate) fn respond(
    log: LogStore,
    requests: BoxStream<'static, pb::AppendRequest>,
) -> ResponseStream<pb::AppendResponse> {
    let answer = move |request: pb::AppendRequest| {
        let leader = wire::ballot_from(request.ballot).leader_id;
        let vote = log.vote().unwrap_or_else(|| wire::ballot_from(None));
        let higher = (vote.leader_id != leader).then(|| wire::ballot_to(&vote));
        Ok(pb::AppendResponse { higher, ..Default::default() })
    };
    requests.map(answer).boxed()
}
