//! Linearizable reads and leadership confirmation. One read index request serves all waiting callers.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::batching::{Caller, Receiver};
use crate::config::READ_RETRY;
use crate::error::ReadIndexError;
use crate::handle::{Raft, Shared};
use crate::peer::relay::RelayItem;
use crate::read::rounds::Rounds;
use crate::type_config::{LeaderId, LogId};

/// Delay before retrying after the leader could not provide a read index.
const REFUSED_PAUSE: Duration = Duration::from_millis(10);

/// A read index, and who confirmed it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadPoint {
    index: u64,
    /// The leader's term, if the leader is this member.
    own_term: Option<u64>,
}

impl ReadPoint {
    fn as_leader(last: LogId) -> ReadPoint {
        ReadPoint { index: last.index, own_term: Some(last.leader_id.term) }
    }
}

/// A caller that waits for a read index.
pub(crate) type ReadWaiter = Caller<Result<ReadPoint, ReadIndexError>>;

impl<O: Send + 'static> Raft<O> {
    /// Waits until this member has applied everything that was acknowledged anywhere before this call, and returns that
    /// index. A read of the state after that is linearizable.
    ///
    /// # Errors
    /// [`ReadIndexError::Timeout`] or [`ReadIndexError::LeaderChanged`] after `5 s + 2 × election timeout`, or half a
    /// second later if earlier requests were in flight.
    pub async fn read_index(&self) -> Result<u64, ReadIndexError> {
        Ok(self.read_point().await?.index)
    }

    /// Like [`Raft::read_index`], but returns the term in which a quorum confirmed this member as its leader after the call
    /// began; `None` if another member leads. Any later leader is therefore elected after the call began.
    ///
    /// # Errors
    /// As [`Raft::read_index`].
    pub async fn confirm_leadership(&self) -> Result<Option<u64>, ReadIndexError> {
        Ok(self.read_point().await?.own_term)
    }

    async fn read_point(&self) -> Result<ReadPoint, ReadIndexError> {
        if let Some(last) = self.shared.last_as_only_member() {
            return Ok(ReadPoint::as_leader(last));
        }
        let (waiter, answer) = Caller::new();
        let confirm = async {
            self.shared.reads.send(waiter).await.map_err(|_| ReadIndexError::Stopped)?;
            answer.await.map_err(|_| ReadIndexError::Stopped)?
        };
        // This read may be queued behind requests in flight. Without a quorum, they and it would run to their timeouts,
        // so limit the total wait to little more than one timeout.
        let limit = self.shared.config.request_timeout() + READ_RETRY;
        timeout(limit, confirm).await.unwrap_or(Err(ReadIndexError::Timeout))
    }
}

/// Requests one read index for each batch of waiting callers. Runs until the member stops.
pub(crate) async fn serve_reads<O: Send + 'static>(
    shared: Arc<Shared<O>>,
    mut reads: Receiver<ReadWaiter>,
) {
    let next_warning = Mutex::new(Instant::now());
    let mut rounds = Rounds::default();
    loop {
        let turn = rounds.turn();
        tokio::select! {
            biased;
            Some(()) = rounds.finished() => {}
            () = reads.filled().then(|()| turn) => {
                rounds.start(serve_batch(&shared, reads.take(), &next_warning));
            }
        }
    }
}

async fn serve_batch<O: Send + 'static>(
    shared: &Arc<Shared<O>>,
    waiters: Vec<ReadWaiter>,
    next_warning: &Mutex<Instant>,
) {
    let deadline = Instant::now() + shared.config.request_timeout();
    match shared.request_read_point(deadline, next_warning).await {
        Ok(point) if shared.progress.applied.borrow().index >= point.index => {
            respond_all(waiters, Ok(point));
        }
        // The next request need not wait until this index is applied.
        Ok(point) => {
            drop(tokio::spawn(respond_once_applied(shared.clone(), point, deadline, waiters)))
        }
        Err(error) => {
            shared.observer.read_index_failed();
            respond_all(waiters, Err(error));
        }
    }
}

/// Responds to the waiters once the read index is applied, or at the deadline.
async fn respond_once_applied<O: Send + 'static>(
    shared: Arc<Shared<O>>,
    point: ReadPoint,
    deadline: Instant,
    waiters: Vec<ReadWaiter>,
) {
    let mut applied = shared.progress.applied.subscribe();
    let reached = timeout_at(deadline, applied.wait_for(|mark| mark.index >= point.index)).await;
    let answer = match reached {
        Ok(Ok(_)) => Ok(point),
        Ok(Err(_)) => Err(ReadIndexError::Stopped),
        Err(_) => Err(ReadIndexError::Timeout),
    };
    respond_all(waiters, answer);
}

fn respond_all(waiters: Vec<ReadWaiter>, answer: Result<ReadPoint, ReadIndexError>) {
    Caller::respond_all(waiters.into_iter().map(|waiter| (waiter, answer)).collect());
}

impl<O: Send + 'static> Shared<O> {
    /// The last entry, if this member is the whole cluster and has applied its whole log.
    ///
    /// Such a member is its own quorum: no other member can become leader until an entry in this log adds it. With an
    /// entry in flight the normal path is taken, because that entry may be the one that adds a member.
    fn last_as_only_member(&self) -> Option<LogId> {
        let own = self.config.member_id;
        // The order matters: read the applied index, then the membership, then the log. If the applied index then
        // equals the log's last index, no entry was applied in between, so the membership belongs to that entry.
        let applied = self.progress.applied.borrow().index;
        let is_alone = self.progress.membership.borrow().membership.members.keys().eq([&own]);
        if !is_alone {
            return None;
        }
        let last = self.log.last();
        let is_own_term = last.leader_id.node_id == own
            && self.log.vote().is_some_and(|vote| vote.leader_id == last.leader_id);
        let is_running = !self.stopping.is_cancelled() && self.progress.fatal.borrow().is_none();
        (last.index == applied && is_own_term && is_running).then_some(last)
    }

    /// Requests a read index until the deadline. Retries after [`READ_RETRY`] without a response, and when the leader
    /// changes.
    async fn request_read_point(
        &self,
        deadline: Instant,
        next_warning: &Mutex<Instant>,
    ) -> Result<ReadPoint, ReadIndexError> {
        let elected_before = self.leader.borrow().elected_at;
        loop {
            if self.stopping.is_cancelled() {
                return Err(ReadIndexError::Stopped);
            }
            match timeout(READ_RETRY, self.request_read_point_once()).await {
                Ok(Some(point)) => return Ok(point),
                Ok(None) => sleep(REFUSED_PAUSE).await,
                // Requests that are in flight together report one delay together.
                Err(_) if Instant::now() < *next_warning.lock() => {}
                Err(_) => {
                    *next_warning.lock() = Instant::now() + READ_RETRY;
                    self.observer.read_index_slow();
                    tracing::warn!(
                        retry_timeout = ?READ_RETRY,
                        "waiting for ReadIndex response took too long, retrying"
                    );
                }
            }
            if Instant::now() >= deadline {
                let elected = self.leader.borrow().elected_at;
                return Err(if elected.is_none() || elected == elected_before {
                    ReadIndexError::Timeout
                } else {
                    ReadIndexError::LeaderChanged
                });
            }
        }
    }

    async fn request_read_point_once(&self) -> Option<ReadPoint> {
        let mut leader = self.leader.clone();
        let info = *leader.wait_for(|info| info.leader.is_some()).await.ok()?;
        let leader_id = LeaderId { term: info.term, node_id: info.leader? };
        if leader_id.node_id == self.config.member_id {
            return self.leader_ops.read_index(None).await.ok().map(ReadPoint::as_leader);
        }
        let committed = self.log.committed();
        let (answer, index) = oneshot::channel();
        self.relay.send(RelayItem::Read(answer)).await.ok()?;
        let index = index.await.ok()??;
        // A leader that is behind this member has another history. Its first append will stop this member (see
        // `crate::peer::divergence`), but this response can overtake it.
        let is_current = index > committed.index || LogId { leader_id, index } == committed;
        is_current.then_some(ReadPoint { index, own_term: None })
    }
}
