//! Checks that a member is responsive before sending it a write. A hung process accepts requests
//! without responding, and a write sent to it could not be retried. Go's library waits for the
//! server's first frame for the same reason.
//!
//! A read is sent at once, and its member is checked only if the response is late. In both cases,
//! a member that has never responded gets only a head start over the others. Losing that race
//! says nothing about its health. Only probes race, so no write is sent twice. A member that has
//! responded is left only if it fails or hangs, because another endpoint may be of another cluster.
//!
//! Clients with a single endpoint skip the check, because they cannot fail over.

use crate::call::Client;
use crate::pool::Subchannel;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb as pb;
use std::future::{pending, ready};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::time::sleep;
use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;
use tonic_prost::ProstCodec;

/// How long a response proves that a member is alive.
const CACHE_TTL: Duration = Duration::from_secs(5);

/// A read that takes longer than this triggers a liveness probe.
const CHECK_AFTER: Duration = Duration::from_secs(1);

/// How long a member that has never responded is awaited alone.
const HEAD_START: Duration = Duration::from_millis(50);

/// When a member last responded, and whether it is a learner.
#[derive(Debug, Default)]
pub(crate) struct Liveness(Mutex<Option<LastSeen>>);

#[derive(Clone, Copy, Debug)]
struct LastSeen {
    at: Instant,
    is_learner: bool,
}

impl Liveness {
    /// Records a response. Learners respond to reads too, so a member that was recently found to be
    /// a learner stays marked as one.
    pub(crate) fn mark_alive(&self) {
        if self.fresh().is_none_or(|seen| !seen.is_learner) {
            self.set(false);
        }
    }

    /// Records that the member is a learner.
    pub(crate) fn mark_learner(&self) {
        self.set(true);
    }

    fn set(&self, is_learner: bool) {
        let seen = LastSeen { at: Instant::now(), is_learner };
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(seen);
    }

    fn has_responded(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    fn fresh(&self) -> Option<LastSeen> {
        let seen = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seen.filter(|seen| seen.at.elapsed() < CACHE_TTL)
    }
}

/// The result of a probe.
#[derive(PartialEq, Eq)]
enum Probe {
    /// It responded, if only to deny access.
    Alive,
    /// It failed in a way that the actual request will report better.
    Fails,
    /// It responded, but accepts neither writes nor streams.
    Learner,
    /// It accepted the connection but did not respond.
    Hangs,
    /// A voter responded sooner, and the pool has moved to it.
    Overtaken,
}

impl Client {
    /// Advances the pool to a responsive voter. If there is none, the request that follows fails
    /// and reports why.
    pub(crate) async fn find_voter(&self) {
        for _ in 1..self.pool.len() {
            let (index, subchannel) = self.pool.current();
            let probe = match subchannel.liveness.fresh() {
                Some(seen) if seen.is_learner => Probe::Learner,
                Some(_) => Probe::Alive,
                None if subchannel.liveness.has_responded() => self.probe(index).await,
                None => Box::pin(self.race(index)).await,
            };
            if matches!(probe, Probe::Alive | Probe::Fails) {
                return;
            }
            self.pool.move_on(index);
        }
    }

    /// Resolves if the member at `index` hangs, but not if it merely takes long over a request.
    pub(crate) async fn until_unresponsive(&self, index: usize) {
        if self.pool.len() == 1 {
            pending::<()>().await;
        }
        let overtaken = async {
            sleep(HEAD_START).await;
            let is_known = self.pool.get(index).liveness.has_responded();
            if is_known || Box::pin(self.race(index)).await != Probe::Overtaken {
                pending::<()>().await;
            }
        };
        let hung = async {
            loop {
                sleep(CHECK_AFTER).await;
                if self.probe(index).await == Probe::Hangs {
                    return;
                }
            }
        };
        tokio::select! {
            () = overtaken => {}
            () = hung => {}
        }
    }

    /// Probes the member at `index`, and one more of the others whenever [`HEAD_START`] has passed.
    async fn race(&self, index: usize) -> Probe {
        // A member without a leader responds at once, and could serve nothing.
        let with_leader = &self.with_require_leader();
        let others = (1..self.pool.len()).map(|turn| async move {
            sleep(HEAD_START * turn as u32).await;
            let other = (index + turn) % self.pool.len();
            (with_leader.probe(other).await == Probe::Alive).then_some(other)
        });
        let mut voters = FuturesUnordered::from_iter(others).filter_map(ready);
        tokio::select! {
            biased;
            probe = self.probe(index) => probe,
            Some(voter) = voters.next() => {
                self.pool.move_to(index, voter);
                Probe::Overtaken
            }
        }
    }

    /// Runs to its end even if nobody waits for it. The member would count a cancelled request as a
    /// failure, and an abandoned dial would fail the next request.
    async fn probe(&self, index: usize) -> Probe {
        let client = self.clone();
        let probe = tokio::spawn(async move { client.ask_status(client.pool.get(index)).await });
        probe.await.unwrap_or(Probe::Fails)
    }

    /// Sends no token, because logging in needs a responsive member.
    async fn ask_status(&self, subchannel: &Subchannel) -> Probe {
        let limit = self
            .timeout
            .map_or(self.config.dial_timeout, |timeout| self.config.dial_timeout.min(timeout / 3));
        let mut grpc = self.grpc(subchannel.channel.clone());
        let request = async {
            grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
            let path = PathAndQuery::from_static("/etcdserverpb.Maintenance/Status");
            let codec = ProstCodec::<pb::StatusRequest, pb::StatusResponse>::default();
            grpc.unary(self.build_request(pb::StatusRequest {}, None, None)?, path, codec).await
        };
        let response = tokio::select! {
            biased;
            response = request => response,
            () = Box::pin(self.until_overdue(subchannel, limit)) => return Probe::Hangs,
        };
        let liveness = &subchannel.liveness;
        match response {
            Ok(status) => liveness.set(status.get_ref().is_learner),
            Err(status) if is_denial(&status) => liveness.mark_alive(),
            Err(_) => return Probe::Fails,
        }
        match liveness.fresh() {
            Some(seen) if seen.is_learner => Probe::Learner,
            _ => Probe::Alive,
        }
    }

    /// Resolves when the member has had `limit` to respond, not counting the lookup of its name. A slow lookup is abandoned only for a
    /// name that resolves sooner. If DNS is slow for all of them, moving on would start the wait again.
    async fn until_overdue(&self, subchannel: &Subchannel, limit: Duration) {
        let overdue = async {
            sleep(limit).await;
            if subchannel.lookup.is_pending() {
                self.pool.until_another_resolves(&subchannel.endpoint).await;
            }
        };
        tokio::select! {
            biased;
            () = subchannel.lookup.until_next_end() => sleep(limit).await,
            () = overdue => {}
        }
    }
}

/// With authentication enabled, most releases of etcd deny their status to an anonymous client.
fn is_denial(status: &Status) -> bool {
    let message = status.message();
    let error = EtcdError::from_text(message).or_else(|| EtcdError::from_auth_store_text(message));
    matches!(error, Some(EtcdError::UserNameIsEmpty | EtcdError::PermissionDenied))
}
