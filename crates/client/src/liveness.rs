//! Checks that a member is responsive before sending it a write. A hung process accepts requests
//! without responding, and a write sent to it could not be retried. Go's library waits for the
//! server's first frame for the same reason.
//!
//! Clients with a single endpoint skip the check, because they cannot fail over.

use crate::call::Client;
use crate::pool::Subchannel;
use quorate_proto::etcdserverpb as pb;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;
use tonic_prost::ProstCodec;

/// How long a response proves that a member is alive.
const CACHE_TTL: Duration = Duration::from_secs(5);

/// A read that takes longer than this triggers a liveness probe.
const CHECK_AFTER: Duration = Duration::from_secs(1);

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

    fn fresh(&self) -> Option<LastSeen> {
        let seen = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seen.filter(|seen| seen.at.elapsed() < CACHE_TTL)
    }
}

/// The result of a probe.
#[derive(PartialEq, Eq)]
enum Probe {
    /// It responded, or failed in a way that the actual request will report better.
    Alive,
    /// It responded, but accepts neither writes nor streams.
    Learner,
    /// It accepted the connection but did not respond.
    Hangs,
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
                None => self.probe(subchannel).await,
            };
            if probe == Probe::Alive {
                return;
            }
            self.pool.move_on(index);
        }
    }

    /// Resolves if the member hangs, but not if it is merely slow.
    pub(crate) async fn until_unresponsive(&self, subchannel: &Subchannel) {
        if self.pool.len() == 1 {
            std::future::pending::<()>().await;
        }
        loop {
            tokio::time::sleep(CHECK_AFTER).await;
            if self.probe(subchannel).await == Probe::Hangs {
                return;
            }
        }
    }

    /// Probes the member with a status request, which any member serves to any client.
    async fn probe(&self, subchannel: &Subchannel) -> Probe {
        let limit = self
            .timeout
            .map_or(self.config.dial_timeout, |timeout| self.config.dial_timeout.min(timeout / 3));
        let mut grpc = self.grpc(subchannel.channel.clone());
        let request = async {
            grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
            let path = PathAndQuery::from_static("/etcdserverpb.Maintenance/Status");
            let codec = ProstCodec::<pb::StatusRequest, pb::StatusResponse>::default();
            grpc.unary(tonic::Request::new(pb::StatusRequest {}), path, codec).await
        };
        let response = tokio::select! {
            biased;
            response = request => response,
            () = Box::pin(self.until_overdue(subchannel, limit)) => return Probe::Hangs,
        };
        match response {
            Ok(status) if status.get_ref().is_learner => {
                subchannel.liveness.mark_learner();
                Probe::Learner
            }
            Ok(_) => {
                subchannel.liveness.mark_alive();
                Probe::Alive
            }
            Err(_) => Probe::Alive,
        }
    }

    /// Resolves when the member has had `limit` to respond, not counting the lookup of its name. A slow lookup is abandoned only for a
    /// name that resolves sooner. If DNS is slow for all of them, moving on would start the wait again.
    async fn until_overdue(&self, subchannel: &Subchannel, limit: Duration) {
        let overdue = async {
            tokio::time::sleep(limit).await;
            if subchannel.lookup.is_pending() {
                self.pool.until_another_resolves(&subchannel.endpoint).await;
            }
        };
        tokio::select! {
            biased;
            () = subchannel.lookup.until_next_end() => tokio::time::sleep(limit).await,
            () = overdue => {}
        }
    }
}
