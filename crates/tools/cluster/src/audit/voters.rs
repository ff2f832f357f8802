//! Compares the voters' data once, for a command that is about to change the membership.

use quorate_client::Client;

use super::method::can_choose;
use super::schedule::dated;
use super::{HASH_TIMEOUT, Method, revisions};
use crate::findings::Thresholds;
use quorate_observe::{ClusterSnapshot, Collector, MemberState};

/// The collector's latest snapshot, with the voters' revisions and hashes in its audit, compared as `doctor` does.
pub async fn compare_voters(client: &Client, collector: &Collector) -> ClusterSnapshot {
    let timeout = collector.options().timeout;
    let is_ready = |cluster: &ClusterSnapshot| {
        !cluster.members.is_empty()
            && cluster.members.iter().all(|member| member.state != MemberState::NotPolled)
            && can_choose(cluster)
    };
    let mut cluster = ClusterSnapshot::clone(&*collector.wait_until(timeout * 2, is_ready).await);
    let (found, gaps) = revisions::compare(client, &cluster, timeout).await;
    (cluster.audit.revisions, cluster.audit.revision_gaps) = (dated(found), gaps);
    cluster.audit.data = dated(match Method::choose(&cluster, &Thresholds::default()) {
        Ok(method) => method.compare(client, &collector.snapshots(), HASH_TIMEOUT).await,
        Err(gap) => gap.into(),
    });
    cluster
}
