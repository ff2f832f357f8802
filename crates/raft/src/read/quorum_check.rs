//! Whether a majority follows a leader still, asked anew for reads: it must have been so after they began.
//!
//! openraft knows when it sent what a follower has answered last, but takes the answer to an append for that to an empty
//! one behind it too, since both end at the same entry. A leader whose process stood still finds such answers from before
//! when it wakes up, and would read what has been overwritten meanwhile.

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
use crate::peer::request_stream::Exchange;
use crate::peer::transport::{Answers, PeerError, SharedTransport};
use crate::peer::wire;
use crate::type_config::{Core, LeaderId, Vote};
use quorate_state::types::MemberId;

/// Questions that wait for the next round.
pub(crate) const QUESTIONS: usize = 1024;
/// After this time without enough answers the other followers are asked too.
const PROMPT: Duration = Duration::from_millis(5);
/// Pause before a follower is asked again that cannot be reached, or has not heard of this leader yet.
const PAUSE: Duration = Duration::from_millis(20);

/// Does a majority follow this leader?
pub(crate) struct Question {
    pub(crate) leader: LeaderId,
    pub(crate) answer: oneshot::Sender<bool>,
}

/// Whether those that follow `leader` are a majority of the voters, by the newest membership in its log. False once this
/// member has voted for another leader, because the membership may then be a later leader's.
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

/// What a follower has said, or that it could not be asked.
struct Answered {
    from: MemberId,
    round: u64,
    exchange: Option<Exchange>,
    /// The vote that counts there, where it is not the asking leader's.
    other_vote: Option<Vote>,
}

impl Answered {
    fn follows(&self) -> bool {
        self.exchange.is_some() && self.other_vote.is_none()
    }
}

/// The leader's side: asks in rounds, each for all questions that have come meanwhile.
pub(crate) struct Confirmer {
    core: Core,
    member_id: MemberId,
    transport: SharedTransport,
    /// How long a round may take, and an answer.
    patience: Duration,
    round: u64,
    /// Streams to followers that have answered, the latest last.
    idle: Vec<(MemberId, Exchange)>,
    /// Followers that have not, each once.
    asked: HashSet<MemberId>,
    answers: FuturesUnordered<BoxFuture<'static, Answered>>,
}

impl Confirmer {
    pub(crate) fn new(
        core: Core,
        member_id: MemberId,
        transport: SharedTransport,
        patience: Duration,
    ) -> Confirmer {
        let (idle, asked, answers) = Default::default();
        Confirmer { core, member_id, transport, patience, round: 0, idle, asked, answers }
    }

    /// Runs until nobody can ask any more.
    pub(crate) async fn run(mut self, mut questions: mpsc::Receiver<Question>) {
        let mut batch = Vec::new();
        while questions.recv_many(&mut batch, QUESTIONS).await > 0 {
            let Some(leader) = batch.iter().map(|question| question.leader).max() else { continue };
            let is_followed =
                timeout(self.patience, self.is_followed(leader)).await.unwrap_or(false);
            for question in batch.drain(..) {
                // Who asked may have given up.
                let _ = question.answer.send(is_followed && question.leader == leader);
            }
        }
    }

    /// Asks until a majority has answered that it follows, or somebody that it follows a later leader. As many are asked as
    /// are needed: a follower that is slow or gone has not answered the last question, and so is not among them.
    async fn is_followed(&mut self, leader: LeaderId) -> bool {
        self.round += 1;
        let voters: Vec<MemberId> =
            self.core.server_metrics().borrow_watched().membership_config.voter_ids().collect();
        while let Some(Some(late)) = self.answers.next().now_or_never() {
            self.take_back(late.from, late.exchange);
        }
        self.idle.retain(|(id, _)| voters.contains(id));
        let mut following = HashSet::from([self.member_id]);
        // A leader that has been removed leads on for a moment, and does not count.
        let needed = voters.len() / 2 + usize::from(!voters.contains(&self.member_id));
        if self.idle.len() >= needed {
            let prompt: Vec<_> = self.idle.iter().rev().take(needed).map(|(id, _)| *id).collect();
            for id in prompt {
                self.ask(id, leader);
            }
            if let Ok(is_followed) = timeout(PROMPT, self.hear(leader, &mut following)).await {
                return is_followed;
            }
        }
        for id in voters {
            if id != self.member_id && !self.asked.contains(&id) && !following.contains(&id) {
                self.ask(id, leader);
            }
        }
        self.hear(leader, &mut following).await
    }

    async fn hear(&mut self, leader: LeaderId, following: &mut HashSet<MemberId>) -> bool {
        while !is_majority(&self.core, leader, |id| following.contains(&id)) {
            let Some(answered) = self.answers.next().await else { return false };
            let (from, follows) = (answered.from, answered.follows());
            self.take_back(from, answered.exchange);
            if answered.other_vote.is_some_and(|vote| vote.leader_id > leader) {
                return false;
            }
            if follows && answered.round == self.round {
                following.insert(from);
            } else {
                self.ask(from, leader);
            }
        }
        true
    }

    /// Whoever has answered can be asked again, over the same stream unless it broke.
    fn take_back(&mut self, from: MemberId, exchange: Option<Exchange>) {
        self.asked.remove(&from);
        self.idle.extend(exchange.map(|exchange| (from, exchange)));
    }

    fn ask(&mut self, from: MemberId, leader: LeaderId) {
        self.asked.insert(from);
        let place = self.idle.iter().position(|(id, _)| *id == from);
        let idle = place.map(|place| self.idle.remove(place).1);
        let transport = self.transport.clone();
        let (round, patience) = (self.round, self.patience);
        let vote = Vote { leader_id: leader, committed: true };
        let ballot = Some(wire::ballot_to(&vote));
        let request = pb::AppendRequest { ballot, only_asks: true, ..Default::default() };
        let asking = async move {
            let exchange = match idle {
                Some(exchange) => exchange,
                None => Exchange::open(&transport, from).await?,
            };
            exchange.ask(request).await
        };
        let answered = async move {
            let answer = timeout(patience, asking).await.unwrap_or(Err(PeerError::Timeout)).ok();
            let (exchange, answer) = answer.unzip();
            let other_vote = answer.and_then(|answer| answer.higher);
            let other_vote = other_vote.map(|vote| wire::ballot_from(Some(vote)));
            let answered = Answered { from, round, exchange, other_vote };
            if !answered.follows() {
                sleep(PAUSE).await;
            }
            answered
        };
        self.answers.push(answered.boxed());
    }
}

/// The follower's side: says which vote counts here where it is not the asking leader's. A vote is in the log before
/// anybody is given it, so whoever is told of none has not been left for another leader yet.
pub(crate) fn answers(
    log: LogStore,
    requests: BoxStream<'static, pb::AppendRequest>,
) -> Answers<pb::AppendResponse> {
    let answer = move |request: pb::AppendRequest| {
        let leader = wire::ballot_from(request.ballot).leader_id;
        let vote = log.vote().unwrap_or_else(|| wire::ballot_from(None));
        let higher = (vote.leader_id != leader).then(|| wire::ballot_to(&vote));
        Ok(pb::AppendResponse { higher, ..Default::default() })
    };
    requests.map(answer).boxed()
}
