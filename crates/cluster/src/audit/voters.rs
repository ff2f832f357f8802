//! Compares the voters' data once, for a command that is about to add a member.

use std::time::Duration;

use quorate_client::Client;

use super::method::can_choose;
use super::schedule::dated;
use super::{HASH_TIMEOUT, Method, revisions};
use crate::findings::Thresholds;
use crate::model::{ClusterSnapshot, Collector, CollectorOptions, MemberState, ONCE_INTERVAL};

/// A snapshot whose audit has the voters' revisions and hashes, compared as by `doctor`. Members have `limit` to respond.
pub async fn compare_voters(
    client: &Client,
    metrics_urls: &[String],
    limit: Duration,
) -> ClusterSnapshot {
    let options = CollectorOptions::new(client.config().clone(), ONCE_INTERVAL, limit);
    let collector =
        Collector::start(CollectorOptions { metrics_urls: metrics_urls.to_vec(), ..options });
    let is_ready = |cluster: &ClusterSnapshot| {
        !cluster.members.is_empty()
            && cluster.members.iter().all(|member| member.state != MemberState::NotPolled)
            && can_choose(cluster)
    };
    let mut cluster = ClusterSnapshot::clone(&*collector.wait_until(limit * 2, is_ready).await);
    let (found, gaps) = revisions::compare(client, &cluster, limit).await;
    (cluster.audit.revisions, cluster.audit.revision_gaps) = (dated(found), gaps);
    cluster.audit.data = dated(match Method::choose(&cluster, &Thresholds::default()) {
        Ok(method) => method.compare(client, &collector.snapshots(), HASH_TIMEOUT).await,
        Err(gap) => gap.into(),
    });
    cluster
}
