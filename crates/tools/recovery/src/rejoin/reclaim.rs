//! Shrinks the database of a member that has just joined.
//!
//! A leader that still has its whole log sends that instead of a snapshot. The new member then repeats all growth since the
//! cluster's start, but no defragmentation. It can therefore exceed the quota, and stop the writes of a healthy cluster.

use std::time::Duration;

use quorate_advice::progress::report_step;
use quorate_advice::text::bytes;
use quorate_backup::policy::quota::is_tight;
use quorate_client::proto::etcdserverpb::{AlarmType, StatusResponse};
use quorate_client::{Client, ClientError};

/// The replayed compactions run in the background, so an early defragmentation can free too little.
const ATTEMPTS: usize = 5;
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// `other` is a member that was in the cluster before. If that is nearly full too, the data needs the space, and nothing is done.
pub async fn reclaim_replayed_space(
    joined: &Client,
    other: &Client,
    quota: u64,
) -> Result<(), ClientError> {
    let is_full = |status: &StatusResponse| is_tight(status.db_size.unsigned_abs(), quota);
    let maintenance = joined.maintenance();
    let mut status = maintenance.status().await?;
    if !is_full(&status) || is_full(&other.maintenance().status().await?) {
        return Ok(());
    }
    for _ in 0..ATTEMPTS {
        joined.with_timeout(None).maintenance().defragment().await?;
        status = maintenance.status().await?;
        if !is_full(&status) {
            return disarm(joined, &status).await;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Ok(())
}

async fn disarm(joined: &Client, status: &StatusResponse) -> Result<(), ClientError> {
    let size = bytes(status.db_size.unsigned_abs());
    report_step(&format!(
        "  ✓ defragmented it to {size}, because catching up had filled its quota"
    ));
    let id = status.header.unwrap_or_default().member_id;
    let maintenance = joined.maintenance();
    for alarm in maintenance.alarm_list().await?.alarms {
        if alarm.member_id == id && alarm.alarm() == AlarmType::Nospace {
            maintenance.alarm_disarm(alarm).await?;
            report_step("  ✓ disarmed its NOSPACE alarm, so writes work again");
        }
    }
    Ok(())
}
