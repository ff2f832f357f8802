//! Sends the request that promotes a learner, right after proof that the learner receives the log.
//!
//! etcd promotes any learner that has 90% of the log, even a dead one, and a cluster snapshot shows a broken connection
//! only after seconds. If the new quorum needs that learner, all writes stop.

use std::time::{Duration, Instant};

use quorate_client::{Client, MemberClient};
use quorate_proto::etcdserverpb::MemberPromoteResponse;

use super::Attempt;
use super::requests::leader_or_voter;
use crate::plan::{StepError, Target};
use quorate_observe::{ClusterSnapshot, MemberId};

/// How long the learner may take to apply an entry that proves its replication.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// If only the learner's packets are lost, it still receives entries until TCP's retransmission timeout. An entry that
/// arrives this much later shows that both directions worked.
const SECOND_ENTRY_DELAY: Duration = Duration::from_secs(1);

/// `cluster` must be fresh. The request goes to the leader, because an etcd follower drops the credentials when it
/// forwards it. [`Attempt::NotYet`] means that no request was sent.
pub(crate) async fn promote(
    client: &Client,
    cluster: &ClusterSnapshot,
    id: MemberId,
) -> Result<Attempt<MemberPromoteResponse>, StepError> {
    let leader = leader_or_voter(client, cluster, None).await?;
    let learner = cluster.member(id).filter(|member| member.is_learner);
    let problem = match learner {
        Some(learner) if !learner.state.is_alive() || learner.state.is_undecided() => {
            Some("is not responding")
        }
        Some(learner) if learner.applied_index.known().is_some() => {
            let applies = replicates(client, &leader, &Target::of(cluster, learner)).await?;
            (!applies).then_some("is not applying new entries")
        }
        // A learner that is alive, but that this host cannot query, is left to the leader's own check.
        _ => None,
    };
    Ok(match problem {
        Some(problem) => {
            Attempt::NotYet(format!("the learner {problem}: check its log and its network"))
        }
        None => Attempt::Done(leader.cluster().member_promote(id.0).await?),
    })
}

/// Whether the learner applies two new entries, `SECOND_ENTRY_DELAY` apart.
async fn replicates(
    client: &Client,
    leader: &MemberClient,
    learner: &Target,
) -> Result<bool, StepError> {
    let Ok(learner) = learner.connect(client).await else { return Ok(false) };
    if !applies_new_entry(leader, &learner).await? {
        return Ok(false);
    }
    tokio::time::sleep(SECOND_ENTRY_DELAY).await;
    applies_new_entry(leader, &learner).await
}

async fn applies_new_entry(
    leader: &MemberClient,
    learner: &MemberClient,
) -> Result<bool, StepError> {
    // Listing the alarms appends a log entry that changes nothing, and works under any alarm.
    leader.maintenance().alarm_list().await?;
    let committed = leader.maintenance().status().await?.raft_index;
    let deadline = Instant::now() + APPLY_TIMEOUT;
    while let Ok(status) = learner.maintenance().status().await {
        if status.raft_applied_index >= committed {
            return Ok(true);
        }
        if Instant::now() >= deadline {
            break;
        }
        tokio::time::sleep(APPLY_POLL_INTERVAL).await;
    }
    Ok(false)
}
