//! Waits until a one-shot check has the data that the rules need.

use std::sync::Arc;
use std::time::Duration;

use super::Auditor;
use crate::findings::{Thresholds, needs_longer_observation};
use quorate_observe::ClusterSnapshot;

/// Time for the peers' reports on an unresponsive member, and for a stall to reach its threshold.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(7);

/// A member that has just started gets eight seconds to fail, and a container engine can be slow to respond.
const HOST_TIME: Duration = Duration::from_secs(12);

/// An overloaded host often has the cause, and a report without it would send the operator elsewhere.
const BUSY_HOST_TIME: Duration = Duration::from_secs(20);

impl Auditor {
    /// Waits until the snapshot holds the data that every rule needs, as far as the cluster provides it. The time
    /// limit restarts if the members had to be searched for.
    pub async fn examine(&self) -> Arc<ClusterSnapshot> {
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

    /// Like [`Auditor::examine`], but takes up to twice as long if the links are still being
    /// observed. Observation starts late behind a load balancer, or if the metrics are slow. It also waits
    /// longer for this host.
    pub async fn examine_with_links(&self) -> Arc<ClusterSnapshot> {
        let cluster = self.examine().await;
        let cluster = if cluster.awaits_proof_of_links() { self.examine().await } else { cluster };
        let has_host = |cluster: &ClusterSnapshot| cluster.audit.host.is_some();
        if has_host(&cluster) {
            return cluster;
        }
        let mut cluster = self.collector().wait_until(BUSY_HOST_TIME, has_host).await;
        Arc::make_mut(&mut cluster).audit.is_host_overdue = !has_host(&cluster);
        cluster
    }

    /// The time limit of [`Auditor::examine`].
    pub(super) fn examine_limit(&self) -> Duration {
        let options = self.collector().options();
        options.interval * 2 + options.timeout + DIAGNOSIS_TIME
    }
}
