//! The leader's task that expires v2 keys through raft.

use crate::apply::{Outcome, State};
use crate::auth::ROOT;
use crate::clock::SharedClock;
use crate::raft::Raft;
use quorate_proto::etcdserverpb::{InternalRaftRequest, RequestHeader, V2Request};
use std::sync::Arc;
use std::time::Duration;

/// Polling interval. etcd's is 500 ms.
const INTERVAL: Duration = Duration::from_millis(200);

/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(2);

pub struct V2Expirer {
    pub raft: Raft<Outcome>,
    pub state: Arc<State>,
    pub clock: SharedClock,
}

impl V2Expirer {
    /// Runs until the task is dropped.
    pub async fn run(self) {
        let mut ticks = self.raft.ticks(INTERVAL);
        loop {
            ticks.tick().await;
            if !self.raft.is_leader() {
                continue;
            }
            let now = i64::try_from(self.clock.unix_time().as_nanos()).unwrap_or(i64::MAX);
            if self.state.v2.next_expiry().is_some_and(|end| end <= now) {
                self.expire(now).await;
            }
        }
    }

    /// Proposes the expiry of all keys that are due. The entry carries the time, so the members' clocks do not matter.
    async fn expire(&self, now: i64) {
        let v2 = V2Request { method: "SYNC".to_owned(), time: now, ..V2Request::default() };
        // With authentication enabled, only root may change v2 keys.
        let header = Some(RequestHeader {
            id: 0,
            username: ROOT.to_owned(),
            auth_revision: self.state.auth.view().revision(),
        });
        let request = InternalRaftRequest { header, v2: Some(Box::new(v2)), ..Default::default() };
        match self.raft.propose(request.into()).await {
            Ok(Ok(_)) => return,
            Ok(Err(error)) => tracing::warn!(%error, "failed to expire v2 keys"),
            Err(error) => tracing::warn!(%error, "failed to expire v2 keys"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}
