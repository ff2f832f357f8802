//! The hook's step before a scale-down. It removes the surplus members one at a time, each after
//! safety checks, while their pods still vote. If it fails, no pod is deleted.

use std::time::Duration;

use jiff::Timestamp;
use quorate_advice::progress::report_step;
use quorate_backup::system::waiting::Waiting;
use quorate_cluster::membership::Membership;
use quorate_cluster::plan::{Plan, member_remove, move_leader};
use quorate_observe::{ClusterSnapshot, MemberSnapshot};
use quorate_recovery::chart::{Kubernetes, Release, Scale, Shrinking};
use quorate_recovery::error::{RecoveryError, Result};

/// How long each step waits for the cluster to allow it.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// How long Helm has to delete the surplus pods. After that, removed members whose pods still exist join again.
const HELM_TIMEOUT: Duration = Duration::from_secs(600);

pub async fn shrink(api: &Kubernetes, release: &Release, replicas: u32) -> Result<()> {
    let Scale { replicas: current, generation } = api.scale().await?;
    if replicas >= current || api.record().await?.pending_bootstrap().is_some() {
        return Ok(());
    }
    let shrinking = Shrinking { replicas, generation, until: Timestamp::now() + HELM_TIMEOUT };
    api.update_record(|record| record.shrinking = Some(shrinking)).await?;
    let Err(error) = Box::pin(remove_surplus(release, replicas)).await else { return Ok(()) };
    api.update_record(|record| record.shrinking = None).await?;
    Err(RecoveryError::refused(
        format!("cannot scale down to {replicas}: {error}"),
        format!("No pod was deleted. Run `{}`.", release.kubectl_quorate("doctor")),
    ))
}

async fn remove_surplus(release: &Release, replicas: u32) -> Result<()> {
    let client = release.client(0..replicas).await?;
    let membership = Membership::new(client.clone()).with_place(release.place());
    let is_surplus = |member: &MemberSnapshot| {
        release.ordinal_of(&member.peer_urls).is_some_and(|ordinal| ordinal >= replicas)
    };
    let new_wait = || Waiting::new("a safe removal", STEP_TIMEOUT, report_step);
    let mut waiting = new_wait();
    loop {
        let outcome = match next_plan(&Box::pin(membership.compare()).await, is_surplus) {
            Ok(None) => return Ok(()),
            Ok(Some(plan)) => {
                let run = async {
                    plan.confirm()?
                        .with_place(release.place())
                        .run(&client, |step, _| report_step(&step.what))
                        .await
                };
                Box::pin(run).await.map_err(|error| error.to_string())
            }
            Err(obstacle) => Err(obstacle),
        };
        match outcome {
            Ok(()) => waiting = new_wait(),
            Err(obstacle) => waiting.pause(&obstacle).await?,
        }
    }
}

/// `None` if no surplus member is left.
fn next_plan(
    cluster: &ClusterSnapshot,
    is_surplus: impl Fn(&MemberSnapshot) -> bool,
) -> Result<Option<Plan>, String> {
    let leader = cluster.leader_member().ok_or("no remaining member reports a leader")?;
    let (surplus, remaining): (Vec<_>, Vec<_>) =
        cluster.members.iter().partition(|member| is_surplus(member));
    // Failed members go first, because that never lowers the fault tolerance. The leader goes last.
    let next =
        surplus.iter().min_by_key(|member| (member.state.is_alive(), member.id == leader.id));
    let Some(next) = next else { return Ok(None) };
    if let Some(member) = remaining.iter().find(|kept| kept.is_learner || !kept.state.is_alive()) {
        return Err(format!("{} would remain, and is not a healthy voter", member.label()));
    }
    Ok(Some(match remaining.first() {
        Some(successor) if next.id == leader.id => move_leader(cluster, successor.id),
        _ => member_remove(cluster, next.id),
    }))
}
