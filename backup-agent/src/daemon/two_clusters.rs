//! Raises the alarm while a cluster that a recovery has replaced serves beside its replacement.
//!
//! The agents of the two clusters see each other's leases in the store. The old cluster may have no agent, so the current
//! one's also asks the old members.

use std::time::Duration;

use futures::future::join_all;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::replaced::{Replaced, replaced_clusters};
use quorate_backup::health::two_clusters_error;
use quorate_backup::notify::{Event, Kind};
use quorate_client::Config;
use quorate_observe::agent_json::TwoClusters;
use quorate_observe::{MemberPorts, MemberView};
use tokio::time::Instant;

use super::probe::Reachability;
use super::state::Daemon;

/// The longest pause between probes during an alarm, so that it clears soon after the last `rejoin`.
const PAUSE_DURING_ALARM: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct OldClusters {
    /// As of the last read of the store.
    replaced: Vec<Replaced>,
    probed_at: Option<Instant>,
    /// What the last probe found.
    serving: Option<TwoClusters>,
}

impl Daemon {
    pub(super) fn report_two_clusters(&mut self, catalogue: &Catalogue) {
        let own_id = self.own_cluster_id();
        let previous = self.status.status().two_clusters;
        let old = &mut self.store_watch.old_clusters;
        old.replaced = replaced_clusters(catalogue);
        // After a takeover, the previous agent's alarm stands until the first probe, so that it is not sent again.
        let seen = if old.probed_at.is_some() { &old.serving } else { &previous };
        let is_seen =
            |two: &TwoClusters| seen.as_ref().is_some_and(|seen| seen.old_id == two.old_id);
        let back = old.replaced.iter().filter(|it| it.is_back || is_seen(&it.clusters));
        let found = back.map(|it| &it.clusters).find(|two| two.includes(&own_id)).cloned();
        match (&previous, &found) {
            (None, Some(two)) => {
                let error = two_clusters_error(two);
                let hint = error.hint().map(|hint| hint.render(&self.options.place));
                tracing::error!(hint, "{error}");
                self.notifications.send(Event::of_error(Kind::TwoClusters, &error));
            }
            (Some(_), None) => tracing::info!("only one cluster is running again"),
            _ => {}
        }
        self.status.update_if_changed(|status| status.two_clusters = found);
    }

    /// Does nothing unless this agent's cluster has been part of a recovery. Returns whether to read the store again.
    pub(super) async fn probe_old_clusters(&mut self) -> bool {
        let own_id = self.own_cluster_id();
        let old = &self.store_watch.old_clusters;
        let mut pause = self.options.overdue_after;
        if self.status.status().two_clusters.is_some() {
            pause = pause.min(PAUSE_DURING_ALARM);
        }
        let is_involved = old.replaced.iter().any(|it| it.clusters.includes(&own_id));
        if !is_involved || old.probed_at.is_some_and(|at| at.elapsed() < pause) {
            return false;
        }
        let mut serving = None;
        if self.decisions.borrow().reach == Reachability::Quorum {
            let config = self.connections.client.config();
            for replaced in old.replaced.iter().filter(|it| it.clusters.current_id == own_id) {
                let id = &replaced.clusters.old_id;
                let probes = replaced.old_endpoints.iter().map(|url| serves(config, url, id));
                if join_all(probes).await.contains(&true) {
                    serving = Some(replaced.clusters.clone());
                }
            }
        }
        let old = &mut self.store_watch.old_clusters;
        old.probed_at = Some(Instant::now());
        old.serving = serving;
        true
    }

    /// Empty until the cluster has responded.
    fn own_cluster_id(&self) -> String {
        self.decisions.borrow().cluster_id.map(|id| format!("{id:x}")).unwrap_or_default()
    }
}

/// Whether the cluster `id` has a quorum at `url`.
pub(super) async fn serves(config: &Config, url: &str, id: &str) -> bool {
    let mut config = config.clone();
    // Anyone may have the address by now, and only TLS shows who that is.
    if !url.starts_with("https://") && !config.endpoints.iter().any(|own| own == url) {
        config.credentials = None;
    }
    let view = MemberView::glance(&config, &MemberPorts::of(url)).await;
    view.has_quorum() && view.cluster_id.is_some_and(|found| found.to_string() == id)
}
