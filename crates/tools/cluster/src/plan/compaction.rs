//! Compacts, and waits until the members have deleted the old revisions. Each member does that in the background, at its
//! own pace. Defragmenting one that has not finished would copy the history instead of freeing it.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use quorate_client::EtcdError;
use quorate_proto::etcdserverpb as pb;

use super::run::RETRY_PAUSE;
use super::{Runner, StepError, Target, runs_quorate};
use quorate_observe::MemberSnapshot;

/// How long a Quorate member may take after the first member has finished.
const FINISH_TIMEOUT: Duration = Duration::from_mins(30);

/// A member's clock offset and the time of its last compaction are each accurate to one second.
const CLOCK_TOLERANCE_SECONDS: i64 = 2;

pub(super) async fn compact(
    runner: &Runner,
    revision: i64,
    wait_for: &[Target],
) -> Result<(), StepError> {
    let (request, began) = (pb::CompactionRequest { revision, physical: true }, Timestamp::now());
    let is_own = match runner.client().with_timeout(None).kv().compact(request).await {
        // The plan is after the space, and an API server or the auto-compaction has come first.
        Err(error) if error.etcd() == Some(EtcdError::Compacted) && !wait_for.is_empty() => false,
        outcome => outcome.map(|_| true)?,
    };
    // The request has waited for the member that received it, which is enough if there is no other.
    if wait_for.len() < 2 {
        return Ok(());
    }
    for target in wait_for {
        // etcd rejects a repeated physical compaction only once it has finished the first.
        let member = target.connect(runner.client()).await?.with_timeout(None);
        match member.kv().compact(request).await {
            Err(error) if error.etcd() != Some(EtcdError::Compacted) => return Err(error.into()),
            Ok(_) | Err(_) => {}
        }
    }
    // The metrics cannot show the end of a compaction that began at an unknown time.
    if !is_own {
        return Ok(());
    }
    // Quorate rejects the repeated request at once, so wait until its metrics show that the compaction has finished.
    let deadline = Instant::now() + FINISH_TIMEOUT;
    loop {
        let cluster = runner.poll().await;
        let mut members = wait_for.iter().filter_map(|target| cluster.member(target.id()));
        match members.find(|member| runs_quorate(member) && !has_compacted_since(member, began)) {
            None => return Ok(()),
            Some(slow) if Instant::now() >= deadline => {
                let reason = format!("{} has not finished compacting", slow.label());
                return Err(StepError::Refused(reason));
            }
            Some(_) => tokio::time::sleep(RETRY_PAUSE).await,
        }
    }
}

fn has_compacted_since(member: &MemberSnapshot, began: Timestamp) -> bool {
    let ahead = member.clock_ahead_seconds.last().copied().unwrap_or_default();
    let earliest = began.as_second() + ahead - CLOCK_TOLERANCE_SECONDS;
    member.last_compaction.last().is_some_and(|at| at.as_second() >= earliest)
}
