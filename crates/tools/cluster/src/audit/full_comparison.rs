//! Compares the voters' data at any size, for `doctor`. It may take minutes, so the periodic checks use only a [`Method`].

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::Client;
use tokio::sync::watch;

use super::hashes::{differs, responding_voters};
use super::method::{is_small, strain};
use super::saved::{hashes_file, load, save};
use super::schedule::supersedes;
use super::{Comparison, Dated, Gap, Method, paced_reads};
use crate::findings::{Severity, Thresholds, evaluate};
use quorate_observe::ClusterSnapshot;

pub struct FullComparison<'a> {
    pub client: &'a Client,
    pub snapshots: &'a watch::Receiver<Arc<ClusterSnapshot>>,
    pub thresholds: &'a Thresholds,
    /// Whether the members scan their data even if that pauses them.
    pub is_forced: bool,
    /// Whether the caller can wait for the keys to be read.
    pub may_take_long: bool,
    /// For one member's scan.
    pub limit: Duration,
    /// Monitoring finds the result for a large database there.
    pub state_dir: Option<&'a Path>,
}

impl FullComparison<'_> {
    pub async fn run(&self, cluster: &ClusterSnapshot) -> Comparison {
        let dir = self.state_dir.filter(|_| !is_small(cluster));
        let Some(file) = dir.and_then(|dir| hashes_file(dir, cluster)) else {
            return self.compare(cluster, None).await;
        };
        let earlier = load::<Comparison>(&file).await.map(|last| last.result);
        let found = self.compare(cluster, earlier.as_ref()).await;
        let is_newer = earlier.is_none_or(|earlier| supersedes(&found, &earlier, cluster));
        if is_newer && !found.hashes.is_empty() {
            // Without the file, monitoring reports the data as not checked.
            drop(save(&file, &Dated { at: cluster.at, result: found.clone() }).await);
        }
        found
    }

    async fn compare(&self, cluster: &ClusterSnapshot, earlier: Option<&Comparison>) -> Comparison {
        let method = if self.is_forced {
            Ok(Method::Scan)
        } else {
            Method::choose(cluster, self.thresholds)
        };
        let found = match &method {
            Ok(method) => method.compare(self.client, self.snapshots, self.limit).await,
            Err(gap) => gap.clone().into(),
        };
        // Equal stored hashes do not disprove an earlier mismatch.
        let is_conclusive = found.gaps.is_empty()
            && earlier.is_none_or(|earlier| supersedes(&found, earlier, cluster));
        let can_read = self.may_take_long && responding_voters(cluster).count() > 1;
        if is_conclusive || method == Ok(Method::Scan) || !can_read {
            return found;
        }
        if let Some(gap) = strain(cluster, self.thresholds).or_else(|| self.emergency(cluster)) {
            return Comparison { gaps: vec![gap], ..found };
        }
        let latest = self.snapshots.borrow().clone();
        let read = paced_reads::compare(self.client, &latest).await;
        if differs(&found) && !read.gaps.is_empty() { found } else { read }
    }

    /// The operator must not wait minutes for the report of an outage.
    fn emergency(&self, cluster: &ClusterSnapshot) -> Option<Gap> {
        let findings = evaluate(cluster, self.thresholds).findings;
        findings.iter().any(|finding| finding.severity == Severity::Critical).then(|| {
            let reason = "the keys were not compared, because that would delay this report";
            Gap::new(reason, "Fix the critical finding, and check again.")
        })
    }
}
