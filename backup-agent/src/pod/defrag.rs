//! The scheduled defragmentation of a release that has no store, and therefore no backup agent.

use quorate_advice::progress::report_step;
use quorate_cluster::membership::Membership;
use quorate_cluster::plan::{MinGain, Obstacle, defragment_unattended};
use quorate_recovery::chart::Release;
use quorate_recovery::error::{RecoveryError, Result};

pub async fn defrag(
    release: &Release,
    replicas: u32,
    min_gain: MinGain,
    allows_downtime: bool,
) -> Result<()> {
    let client = release.client(0..replicas).await?;
    let cluster =
        Box::pin(Membership::new(client.clone()).with_place(release.place()).observe()).await;
    let doctor = format!("Run `{}`.", release.kubectl_quorate("doctor"));
    let plan = match defragment_unattended(&cluster, min_gain, allows_downtime) {
        Ok(plan) => plan,
        Err(Obstacle::Temporary(reason)) => {
            report_step(&format!("skipped: {reason}"));
            return Ok(());
        }
        Err(obstacle @ Obstacle::Downtime) => {
            let hint = "To accept that, set backup.env.QUORATE_BACKUP_DEFRAG_ALLOW_DOWNTIME=true.";
            return Err(RecoveryError::refused(obstacle.to_string(), hint));
        }
        Err(obstacle) => return Err(RecoveryError::refused(obstacle.to_string(), doctor)),
    };
    report_step(&plan.title);
    let run = async {
        let confirmed = plan.confirm()?.with_place(release.place());
        confirmed
            .run(&client, |step, output| report_step(&format!("{}: {output}", step.what)))
            .await
    };
    Box::pin(run).await.map_err(|error| RecoveryError::refused(error.to_string(), doctor))
}
