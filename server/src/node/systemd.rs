//! Sends readiness and watchdog notifications to systemd when the member runs as a `Type=notify` unit.

use quorate_net::ServiceManager;

pub(super) fn notify_ready() {
    let manager = ServiceManager::from_env();
    if !manager.is_present() {
        return;
    }
    tracing::info!("notifying init daemon");
    match manager.ready("") {
        Ok(()) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::warn!(%error, "failed to notify init daemon"),
    }
}

/// Pings the watchdog twice per timeout while `is_alive` returns true. A hung member stops pinging, and systemd restarts it.
pub(super) async fn ping_watchdog(is_alive: impl AsyncFn() -> bool) {
    let manager = ServiceManager::from_env();
    let Some(timeout) = manager.watchdog_timeout() else { return };
    loop {
        match tokio::time::timeout(timeout / 2, is_alive()).await {
            Ok(true) => {
                if let Err(error) = manager.alive() {
                    tracing::warn!(%error, "failed to notify init daemon");
                }
            }
            _ => tracing::warn!(
                "skipping watchdog notification to init daemon: this member failed its liveness check"
            ),
        }
        tokio::time::sleep(timeout / 2).await;
    }
}
