//! Whether a member is there before a call is trusted to it. A process that hangs takes connections and requests and answers
//! nothing; a write sent to it could not be sent again. Go's library waits for the server's first frame for the same reason.
//!
//! Only clients of several endpoints ask: with one there is nowhere else to go.

use crate::call::Client;
use crate::pool::Lane;
use quorate_proto::etcdserverpb as pb;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;
use tonic_prost::ProstCodec;

/// So long an answer vouches for a member.
const VOUCHES_FOR: Duration = Duration::from_secs(5);

/// A read that takes longer makes us ask whether the member is still there.
const QUIET_MAX: Duration = Duration::from_secs(1);

/// What a member's last sign of life told.
#[derive(Debug, Default)]
pub(crate) struct Pulse(Mutex<Option<Beat>>);

#[derive(Clone, Copy, Debug)]
struct Beat {
    at: Instant,
    is_learner: bool,
}

impl Pulse {
    /// The member has answered. That it is a learner is known for a while all the same: learners answer reads.
    pub(crate) fn beat(&self) {
        if self.fresh().is_none_or(|beat| !beat.is_learner) {
            self.set(false);
        }
    }

    /// The member has refused a call because it has no vote.
    pub(crate) fn is_learner(&self) {
        self.set(true);
    }

    fn set(&self, is_learner: bool) {
        let beat = Beat { at: Instant::now(), is_learner };
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(beat);
    }

    fn fresh(&self) -> Option<Beat> {
        let beat = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        beat.filter(|beat| beat.at.elapsed() < VOUCHES_FOR)
    }
}

/// What came of asking.
#[derive(PartialEq, Eq)]
enum Sign {
    /// It answers, or the call itself will tell better why not.
    Alive,
    /// It answers, and takes neither writes nor streams.
    Learner,
    /// The connection is taken, and nothing comes.
    Hangs,
}

impl Client {
    /// Moves the pool on until a member is there that takes any call. If none is, the call finds out why.
    pub(crate) async fn find_voter(&self) {
        for _ in 1..self.pool.len() {
            let (number, lane) = self.pool.current();
            let sign = match lane.pulse.fresh() {
                Some(beat) if beat.is_learner => Sign::Learner,
                Some(_) => Sign::Alive,
                None => self.feel(lane).await,
            };
            if sign == Sign::Alive {
                return;
            }
            self.pool.move_on(number);
        }
    }

    /// Comes back when a member that was silent for too long turns out to hang; never for one that only takes its time.
    pub(crate) async fn until_it_hangs(&self, lane: &Lane) {
        if self.pool.len() == 1 {
            std::future::pending::<()>().await;
        }
        loop {
            tokio::time::sleep(QUIET_MAX).await;
            if self.feel(lane).await == Sign::Hangs {
                return;
            }
        }
    }

    /// Asks for the member's status, which every member tells everybody.
    async fn feel(&self, lane: &Lane) -> Sign {
        let limit = self
            .timeout
            .map_or(self.config.dial_timeout, |timeout| self.config.dial_timeout.min(timeout / 3));
        let mut grpc = self.grpc(lane.channel.clone());
        let ask = async {
            grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
            let path = PathAndQuery::from_static("/etcdserverpb.Maintenance/Status");
            let codec = ProstCodec::<pb::StatusRequest, pb::StatusResponse>::default();
            grpc.unary(tonic::Request::new(pb::StatusRequest {}), path, codec).await
        };
        match tokio::time::timeout(limit, ask).await {
            Ok(Ok(status)) if status.get_ref().is_learner => {
                lane.pulse.is_learner();
                Sign::Learner
            }
            Ok(Ok(_)) => {
                lane.pulse.beat();
                Sign::Alive
            }
            Ok(Err(_)) => Sign::Alive,
            Err(_) => Sign::Hangs,
        }
    }
}
