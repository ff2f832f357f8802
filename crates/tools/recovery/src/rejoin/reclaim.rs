//! Shrinks the database of a member that has just joined.
//!
//! A leader that still has its whole log sends that instead of a snapshot. The new member then repeats all growth since the
//! cluster's start, but no defragmentation. It can therefore exceed the quota, and stop the writes of a healthy cluster.

use std::time::Duration;

use quorate_advice::progress::report_step;
use quorate_advice::text::bytes;
use quorate_backup::policy::quota::is_tight;
use quorate_client::{Client, ClientError};
use quorate_cluster::membership::Membership;
use quorate_cluster::plan::{
    Obstacle, Operation, Plan, PlanError, defragment_member_unattended, plan,
};
use quorate_observe::{AlarmKind, ClusterSnapshot, MemberId};

/// The replayed compactions run in the background, so an early defragmentation can free too little.
const ATTEMPTS: usize = 5;
const RETRY_DELAY: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub enum ReclaimError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Obstacle(#[from] Obstacle),
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error("defragmentation has freed too little")]
    StillFull,
}

pub struct Reclaim {
    pub id: MemberId,
    pub quota: u64,
    pub joined: Client,
    /// A member that was in the cluster before. If that is nearly full too, the data needs the space, and nothing is done.
    pub other: Client,
    /// Reaches all members.
    pub cluster: Client,
}

impl Reclaim {
    pub async fn run(&self) -> Result<(), ReclaimError> {
        if !self.is_full(&self.joined).await? || self.is_full(&self.other).await? {
            return Ok(());
        }
        self.shrink().await?;
        let size = bytes(database_size(&self.joined).await?);
        report_step(&format!(
            "  ✓ defragmented it to {size}, because catching up had filled its quota"
        ));
        let cluster = self.observe().await;
        if cluster.alarms_of(&AlarmKind::Nospace).iter().any(|alarm| alarm.member == self.id) {
            self.execute(plan(&cluster, &Operation::Disarm { member: Some(self.id) })).await?;
            report_step("  ✓ disarmed its NOSPACE alarm");
        }
        Ok(())
    }

    async fn shrink(&self) -> Result<(), ReclaimError> {
        let mut failure = ReclaimError::StillFull;
        for _ in 0..ATTEMPTS {
            failure = match defragment_member_unattended(&self.observe().await, self.id) {
                Ok(plan) => {
                    self.execute(plan).await?;
                    if !self.is_full(&self.joined).await? {
                        return Ok(());
                    }
                    ReclaimError::StillFull
                }
                Err(obstacle @ Obstacle::Temporary(_)) => obstacle.into(),
                Err(obstacle) => return Err(obstacle.into()),
            };
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Err(failure)
    }

    async fn is_full(&self, member: &Client) -> Result<bool, ClientError> {
        Ok(is_tight(database_size(member).await?, self.quota))
    }

    async fn observe(&self) -> ClusterSnapshot {
        Box::pin(Membership::new(self.cluster.clone()).observe()).await
    }

    async fn execute(&self, plan: Plan) -> Result<(), PlanError> {
        Box::pin(plan.confirm()?.run(&self.cluster, |_, _| {})).await
    }
}

async fn database_size(member: &Client) -> Result<u64, ClientError> {
    Ok(member.maintenance().status().await?.db_size.unsigned_abs())
}
