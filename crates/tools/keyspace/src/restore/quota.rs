//! Keeps a restore from filling the database. At its quota, a cluster rejects the writes of all clients.

use std::time::Duration;

use quorate_client::{Client, http_get};

use crate::{Error, Result};

/// A restore leaves this much of the quota to other clients, and to the overhead of pages.
const RESERVE_PERCENT: u64 = 5;
const METRICS_TIMEOUT: Duration = Duration::from_secs(3);

/// Fails if the connected member has no room for `needed` more bytes. Passes if it does not report its quota.
pub(super) async fn check_room(client: &Client, needed: u64) -> Result<()> {
    if needed == 0 {
        return Ok(());
    }
    // A user may be allowed to write keys, but not to read the status.
    let Ok(status) = client.maintenance().status().await else { return Ok(()) };
    let quota = match u64::try_from(status.db_size_quota) {
        Ok(0) => quota_metric(client).await,
        quota => quota.ok(),
    };
    // Free pages are reused.
    let used = status.db_size_in_use.unsigned_abs();
    match quota.filter(|quota| *quota > 0) {
        Some(quota) if used + needed > quota / 100 * (100 - RESERVE_PERCENT) => {
            Err(Error::NoRoom { needed, used, quota })
        }
        _ => Ok(()),
    }
}

/// Before 3.6, etcd reports its quota only as a metric.
async fn quota_metric(client: &Client) -> Option<u64> {
    let endpoint = client.current_endpoint();
    let page = http_get(client.config(), &endpoint, "/metrics", METRICS_TIMEOUT).await.ok()?;
    let text = page.text();
    let value = text.lines().find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes "));
    Some(value?.parse::<f64>().ok()? as u64)
}
