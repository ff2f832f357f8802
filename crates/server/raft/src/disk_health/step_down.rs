//! A leader with a stalled or slow disk asks its followers about their disks, and transfers leadership to a follower
//! with a better one.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use futures::future::join_all;
use tokio::time::{Instant, timeout};

use super::slow::Damping;
use crate::handle::Raft;
use crate::log::LogStore;
use crate::peer::transport::SharedTransport;
use quorate_proto::quoratepb as pb;
use quorate_state::types::MemberId;

/// The kind of forwarded request that asks for a [`DiskReport`]. Raft answers it without the forward handler.
pub(crate) const DISK_REPORT: u32 = 1000;

/// What a member reports about its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskReport {
    is_stalled: bool,
    median_sync: Option<Duration>,
}

impl DiskReport {
    pub(crate) fn of(log: &LogStore) -> DiskReport {
        let is_stalled = log.stall().borrow().is_some();
        DiskReport { is_stalled, median_sync: log.sync_times().median() }
    }

    /// The report of a member that responds in time and is not stalled.
    pub(crate) async fn if_healthy(
        transport: &SharedTransport,
        id: MemberId,
        limit: Duration,
    ) -> Option<DiskReport> {
        let request = pb::ForwardRequest { kind: DISK_REPORT, body: Bytes::new() };
        let response = transport.forward(id, request, limit).await.ok()?;
        if response.is_refusal {
            return None;
        }
        let report = DiskReport::decode(response.body)?;
        (!report.is_stalled).then_some(report)
    }

    /// One byte for the stall, then the median in microseconds if it is known.
    pub(crate) fn encode(self) -> Bytes {
        let mut bytes = vec![u8::from(self.is_stalled)];
        if let Some(median) = self.median_sync {
            bytes.put_u64(u64::try_from(median.as_micros()).unwrap_or(u64::MAX));
        }
        bytes.into()
    }

    fn decode(mut bytes: Bytes) -> Option<DiskReport> {
        let is_stalled = bytes.try_get_u8().ok()? != 0;
        let median_sync = bytes.try_get_u64().ok().map(Duration::from_micros);
        Some(DiskReport { is_stalled, median_sync })
    }
}

/// Runs until it is dropped.
pub(crate) async fn step_down_on_bad_disk<O: Send + 'static>(raft: Raft<O>) {
    let election = raft.shared.config.election;
    let mut stall = raft.shared.log.stall().subscribe();
    let mut damping = Damping::new(election);
    loop {
        // Wake at once for a new stall. Otherwise check once per election timeout.
        let _ = timeout(election, stall.changed()).await;
        let stalled = *stall.borrow_and_update();
        let own_syncs = raft.shared.log.sync_times();
        let successor = if let Some(component) = stalled {
            let successor = healthy_followers(&raft).await.first().map(|(id, _)| *id);
            successor.inspect(|id| {
                tracing::warn!(
                    component = %component,
                    to = format_args!("{id:x}"),
                    "transferring leadership: this member's disk is stalled"
                );
            })
        } else {
            let faster = match own_syncs.faster_threshold() {
                Some(limit) => faster_follower(&raft, limit).await,
                None => None,
            };
            let is_due = damping.observe(Instant::now(), &own_syncs, faster.is_some());
            faster.filter(|_| is_due).inspect(|id| {
                tracing::warn!(
                    median_sync = ?own_syncs.median().unwrap_or_default(),
                    to = format_args!("{id:x}"),
                    "transferring leadership: this member's disk is much slower than its followers'"
                );
            })
        };
        if let Some(successor) = successor
            && let Err(error) = raft.transfer_leader(successor).await
        {
            tracing::warn!(%error, "failed to transfer leadership");
        }
    }
}

/// A follower whose syncs take at most `limit`, provided that at least half of the followers are that fast.
async fn faster_follower<O: Send + 'static>(raft: &Raft<O>, limit: Duration) -> Option<MemberId> {
    let mut faster = healthy_followers(raft).await;
    faster.retain(|(_, report)| report.median_sync.is_some_and(|median| median <= limit));
    let followers = raft.membership().membership.counting().count().saturating_sub(1);
    faster.first().map(|(id, _)| *id).filter(|_| 2 * faster.len() >= followers)
}

/// The voters that respond and are not stalled, best successor first. Empty unless this member leads.
async fn healthy_followers<O: Send + 'static>(raft: &Raft<O>) -> Vec<(MemberId, DiskReport)> {
    if !raft.is_leader() {
        return Vec::new();
    }
    let fetch_report = async |id| {
        let report =
            DiskReport::if_healthy(&raft.shared.transport, id, raft.shared.config.election);
        Some((id, report.await?))
    };
    join_all(raft.successors().into_iter().map(fetch_report)).await.into_iter().flatten().collect()
}
