//! Automatic recovery from NOSPACE. A member that raised the alarm defragments, and disarms its alarm once it has stayed
//! well below the quota for a while. The alarm is raised in `api`.
//!
//! etcd keeps the alarm until an operator disarms it (etcd-io/etcd #9992, #20753). To be safe, a member disarms only its own
//! alarm, only after a tenth of the quota has stayed free for `--nospace-disarm-after`, and only through raft.

use crate::apply::{Outcome, State};
use crate::metrics::Metrics;
use crate::raft::Raft;
use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, InternalRaftRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Polls per `--nospace-disarm-after`.
const POLLS: u32 = 10;
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// Each defragmentation copies the whole database, so the next waits this long, or 10 × `disarm_after` if that is less.
const DEFRAGMENT_PAUSE: Duration = Duration::from_secs(300);

pub struct NospaceRecovery {
    pub raft: Raft<Outcome>,
    pub state: Arc<State>,
    pub metrics: Metrics,
    /// `--quota-backend-bytes`, above 0.
    pub quota_bytes: u64,
    /// `--nospace-disarm-after`.
    pub disarm_after: Duration,
}

impl NospaceRecovery {
    /// Runs until the task is dropped.
    pub async fn run(self) {
        let pause = (self.disarm_after / POLLS).min(POLL_INTERVAL_MAX);
        let mut defragmented_at: Option<Instant> = None;
        let mut below_quota_since: Option<Instant> = None;
        loop {
            tokio::time::sleep(pause).await;
            if !self.is_own_alarm_raised() {
                below_quota_since = None;
                continue;
            }
            let sizes = self.state.backend.sizes();
            if self.is_well_below_quota(sizes.quota_bytes()) {
                let since = *below_quota_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= self.disarm_after {
                    self.disarm().await;
                }
                continue;
            }
            below_quota_since = None;
            let may_defragment = defragmented_at
                .is_none_or(|last| last.elapsed() >= DEFRAGMENT_PAUSE.min(10 * self.disarm_after));
            if self.is_well_below_quota(sizes.in_use_bytes) && may_defragment {
                self.defragment().await;
                defragmented_at = Some(Instant::now());
            }
        }
    }

    fn own_alarm(&self) -> AlarmMember {
        let member_id = self.state.cluster.local_id();
        AlarmMember { member_id, alarm: AlarmType::Nospace as i32 }
    }

    fn is_own_alarm_raised(&self) -> bool {
        self.state.alarms.list(AlarmType::Nospace).contains(&self.own_alarm())
    }

    fn is_well_below_quota(&self, bytes: u64) -> bool {
        bytes < self.quota_bytes / 10 * 9
    }

    async fn defragment(&self) {
        tracing::info!("reclaiming space: the quota is reached and much of the file is free");
        let (state, _timer) = (self.state.clone(), self.metrics.disk.defrag.start_timer());
        // A failure is already logged, and `run` tries again.
        let _ = quorate_threads::spawn_blocking(move || state.defragment()).await;
    }

    async fn disarm(&self) {
        let AlarmMember { member_id, alarm } = self.own_alarm();
        let action = AlarmAction::Deactivate as i32;
        let alarm = Some(AlarmRequest { action, member_id, alarm });
        let request = InternalRaftRequest { alarm, ..InternalRaftRequest::default() };
        match self.raft.propose(request.into()).await {
            Ok(_) => {
                tracing::info!("disarmed the NOSPACE alarm: the database is below the quota again")
            }
            Err(error) => tracing::warn!(%error, "failed to disarm the NOSPACE alarm"),
        }
    }
}
