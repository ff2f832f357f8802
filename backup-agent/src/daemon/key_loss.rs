//! Reports the current timeline and any unacknowledged key loss. Both are read from the store, so they survive a
//! restart and a takeover.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::Instant;

use super::scheduler::Daemon;
use crate::catalogue::Catalogue;
use crate::catalogue::succession::live_clusters;
use crate::format::pin::Pin;
use crate::format::timeline_name::{cluster_of, selector};

/// How often the pins of a key loss are checked, so that the alert clears soon after `unpin`.
const CHECK_PINS_EVERY: Duration = Duration::from_secs(5);
/// How often the whole store is read, to notice a new timeline or key loss that a separate `backup now` has recorded.
const READ_STORE_EVERY: Duration = Duration::from_secs(5 * 60);

impl Daemon {
    pub(super) fn report_timeline(&mut self, catalogue: &Catalogue) {
        let cluster_id = self.cluster_id.as_deref().map(cluster_of);
        // The cluster ID is unknown while the cluster is down. If the store has only one live cluster, use that one.
        let only = || Some(live_clusters(catalogue)).filter(|it| it.len() == 1)?.pop();
        let timeline = cluster_id.map_or_else(only, |id| catalogue.current_timeline(id));
        let Some(timeline) = timeline else { return };
        let loss = catalogue.key_loss(timeline);
        let is_pinned = |id| loss.as_ref().is_some_and(|loss| loss.pinned.contains(id));
        let pinned = catalogue.backups.iter().filter(|backup| is_pinned(&backup.id));
        self.key_loss_pins = pinned.map(|backup| Pin::KeyLoss.object(backup)).collect();
        let origin =
            catalogue.origin(catalogue.series(timeline)).filter(|origin| origin.is_break());
        self.status.update_if_changed(|status| {
            status.timeline = Some(selector(timeline));
            status.timeline_changed_at = origin.map(|origin| origin.began_at);
            status.key_loss = loss.as_ref().map(|loss| format!("{loss}. {}", loss.hint()));
        });
    }

    /// If the store cannot be read, the status keeps its previous values.
    pub(super) async fn refresh_timeline(&mut self) {
        match Catalogue::read(self.store.as_ref()).await {
            Ok(catalogue) => self.report_timeline(&catalogue),
            Err(error) => tracing::warn!(%error, "cannot check the store for a key loss"),
        }
    }

    /// Runs between backups.
    pub(super) async fn watch_timeline(&mut self) -> Infallible {
        let mut read_at = Instant::now();
        loop {
            tokio::time::sleep(CHECK_PINS_EVERY).await;
            let mut is_stale = read_at.elapsed() >= READ_STORE_EVERY;
            for pin in &self.key_loss_pins {
                is_stale = is_stale || matches!(self.store.stat(pin).await, Ok(None));
            }
            if is_stale {
                self.refresh_timeline().await;
                read_at = Instant::now();
            }
        }
    }
}
