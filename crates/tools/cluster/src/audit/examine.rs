//! Waits until a one-shot check has the data that the rules need.

use std::sync::Arc;
use std::time::Duration;

use super::Auditor;
use crate::findings::{Thresholds, needs_longer_observation};
use quorate_observe::{ClusterSnapshot, HostMember, Sighting};

/// Time for the peers' reports on an unresponsive member, and for a stall to reach its threshold.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(7);

/// A member that has just started gets eight seconds to fail, and a container engine can be slow to respond.
const HOST_TIME: Duration = Duration::from_secs(12);

/// An overloaded host often has the cause, and a report without it would send the operator elsewhere.
const BUSY_HOST_TIME: Duration = Duration::from_secs(20);

impl Auditor {
    /// Waits until the snapshot holds the data that every rule needs, as far as the cluster and this host provide it.
    pub async fn examine(&self) -> Arc<ClusterSnapshot> {
        self.with_host(self.observe().await).await
    }

    /// Like [`Auditor::examine`], but takes up to twice as long if the links are still being
    /// observed. Observation starts late behind a load balancer, or if the metrics are slow.
    pub async fn examine_with_links(&self) -> Arc<ClusterSnapshot> {
        let cluster = self.observe().await;
        let cluster = if cluster.awaits_proof_of_links() { self.observe().await } else { cluster };
        self.with_host(cluster).await
    }

    /// The time limit restarts if the members had to be searched for.
    async fn observe(&self) -> Arc<ClusterSnapshot> {
        let has_leads = |cluster: &ClusterSnapshot| !cluster.audit.ports.leads.is_empty();
        let is_ready = |cluster: &ClusterSnapshot| self.has_data(cluster);
        let (collector, limit) = (self.collector(), self.examine_limit());
        let cluster =
            collector.wait_until(limit, |found| has_leads(found) || is_ready(found)).await;
        let cluster =
            if has_leads(&cluster) { collector.wait_until(limit, is_ready).await } else { cluster };
        match cluster.is_host_examined() {
            true => cluster,
            false => collector.wait_until(HOST_TIME, ClusterSnapshot::is_host_examined).await,
        }
    }

    fn has_data(&self, cluster: &ClusterSnapshot) -> bool {
        let options = self.collector().options();
        let has_data = match cluster.members.is_empty() {
            true => cluster.unmatched_endpoints.len() >= options.config.endpoints.len(),
            false => {
                cluster.is_fully_observed()
                    && cluster.leader_changes.window >= options.interval
                    && !needs_longer_observation(cluster, &Thresholds::default())
                    && cluster.audit.is_complete()
            }
        };
        has_data && cluster.has_searched_for_members() && cluster.is_host_examined()
    }

    async fn with_host(&self, cluster: Arc<ClusterSnapshot>) -> Arc<ClusterSnapshot> {
        if has_host(&cluster) {
            return cluster;
        }
        let mut cluster = self.collector().wait_until(BUSY_HOST_TIME, has_host).await;
        Arc::make_mut(&mut cluster).audit.is_host_overdue = !has_host(&cluster);
        cluster
    }

    /// How long [`Auditor::examine`] waits for the cluster.
    pub(super) fn examine_limit(&self) -> Duration {
        let options = self.collector().options();
        options.interval * 2 + options.timeout + DIAGNOSIS_TIME
    }
}

/// The first examination begins before any request has timed out. It cannot explain a member that has turned out to be silent.
fn has_host(cluster: &ClusterSnapshot) -> bool {
    let is_current = |local: &HostMember| {
        local.sighting == Sighting::Silent || cluster.sighting_of(local) != Sighting::Silent
    };
    cluster.audit.host.as_ref().is_some_and(|host| host.members.iter().all(is_current))
}

#[cfg(test)]
mod tests {
    use quorate_observe::{HostReport, samples};

    use super::*;

    #[test]
    fn an_examination_from_before_the_timeout_is_not_enough() {
        let mut cluster = samples::nobody();
        assert!(!has_host(&cluster));
        let client_urls = vec![cluster.unmatched_endpoints[0].endpoint.clone()];
        for (sighting, is_enough) in [(Sighting::Unclear, false), (Sighting::Silent, true)] {
            let local =
                HostMember { client_urls: client_urls.clone(), sighting, ..HostMember::default() };
            cluster.audit.host = Some(HostReport { members: vec![local], ..HostReport::default() });
            assert_eq!(has_host(&cluster), is_enough, "{sighting:?}");
        }
    }
}
