//! Takes a one-shot snapshot of a cluster. Polls only for as long as further rounds can change the result.

use std::sync::Arc;
use std::time::Duration;

use quorate_advice::Place;
use quorate_client::Config;

use super::links::awaits_proof;
use super::tolerance::POLL_SKEW;
use super::{
    ClusterSnapshot, Collector, CollectorOptions, MemberId, MemberSnapshot, PeerContact,
    PeerReport, STALL_AFTER,
};

/// The polling interval of a one-shot snapshot. It is short, because it takes several rounds to learn whether the peers
/// can reach an unresponsive member.
pub const ONCE_INTERVAL: Duration = Duration::from_millis(700);

/// Rates and percentiles need two scrapes that are at least this far apart.
const WINDOW_MIN: Duration = Duration::from_secs(1);

/// Time for the peers to report that they have lost contact with a member.
const PEER_REPORT_TIME: Duration = Duration::from_secs(3);

impl Collector {
    /// Polls until every member's state is known, and returns the latest snapshot. Members have `limit` to respond. If
    /// one does not, its peers get a few more seconds to report on it.
    pub async fn poll_once(config: Config, limit: Duration) -> Arc<ClusterSnapshot> {
        Self::start(CollectorOptions::new(config, ONCE_INTERVAL, limit)).settle().await
    }

    /// Starts polling for a one-shot snapshot. Members have `limit` to respond.
    pub fn start_once(
        config: Config,
        metrics_urls: &[String],
        place: &Place,
        limit: Duration,
    ) -> Self {
        let options = CollectorOptions::new(config, ONCE_INTERVAL, limit);
        Self::start(CollectorOptions {
            metrics_urls: metrics_urls.to_vec(),
            place: place.clone(),
            ..options
        })
    }

    /// Waits until every member's state is known, and returns that snapshot. The collector keeps polling.
    pub async fn settle(&self) -> Arc<ClusterSnapshot> {
        self.settle_except(None).await
    }

    /// Like [`Collector::settle`], without waiting for the member `except`.
    pub async fn settle_except(&self, except: Option<MemberId>) -> Arc<ClusterSnapshot> {
        let is_excepted = |member: &MemberSnapshot| Some(member.id) == except;
        let is_fully_probed = |cluster: &ClusterSnapshot| {
            !cluster.members.is_empty()
                && cluster.members.iter().all(|m| is_excepted(m) || is_probed(m))
                && cluster.is_serving.known().is_some()
                && !needs_second_round(cluster)
                && !cluster.owes_a_log_entry()
        };
        let cluster = self.wait_until(self.options().timeout, is_fully_probed).await;
        let has_all_states = |cluster: &ClusterSnapshot| {
            // Without a member list, the reason is only known once the probes have timed out.
            let has_outcome = !cluster.members.is_empty()
                || cluster.cluster_id.last().is_some()
                || !cluster.unmatched_endpoints.is_empty();
            has_outcome && cluster.members.iter().all(|m| is_excepted(m) || !m.state.is_undecided())
        };
        if has_all_states(&cluster) {
            return cluster;
        }
        self.wait_until(PEER_REPORT_TIME, has_all_states).await
    }

    /// Returns the first snapshot that satisfies `is_wanted`, or the latest one after `limit`.
    pub async fn wait_until(
        &self,
        limit: Duration,
        is_wanted: impl Fn(&ClusterSnapshot) -> bool,
    ) -> Arc<ClusterSnapshot> {
        let mut snapshots = self.snapshots();
        match tokio::time::timeout(limit, snapshots.wait_for(|cluster| is_wanted(cluster))).await {
            Ok(Ok(cluster)) => cluster.clone(),
            Ok(Err(_)) | Err(_) => self.snapshots().borrow().clone(),
        }
    }
}

impl ClusterSnapshot {
    /// Whether every member has been observed for long enough to judge its state, its rates and its links, and the
    /// log for long enough to tell whether it commits.
    pub fn is_fully_observed(&self) -> bool {
        self.members.iter().all(|m| is_probed(m) && !needs_more_time(m) && has_two_scrapes(m))
            && !self.has_pending_endpoint
            && !self.has_unconfirmed_links()
            && !self.is_committing.is_pending()
    }

    /// Whether a longer observation may still prove a member's connections.
    pub fn awaits_proof_of_links(&self) -> bool {
        self.members.iter().any(|member| awaits_proof(self, member))
    }
}

/// Whether further polling would reveal nothing new about the member's state.
fn is_probed(member: &MemberSnapshot) -> bool {
    // A responding voter may still lag. Only its linearizable read shows that it keeps up with the log.
    let is_reading = !member.is_learner && member.linearizable_read.is_pending();
    let is_incomplete = member.state.is_reached() && (member.memory.is_pending() || is_reading);
    !member.state.is_undecided() && !is_incomplete
}

/// A learner serves no linearizable reads, so only a second round shows whether one that lags is still making progress.
fn needs_second_round(cluster: &ClusterSnapshot) -> bool {
    let lags = |member: &MemberSnapshot| member.is_learner && member.lag.known() > Some(&0);
    cluster.leader_changes.window < WINDOW_MIN && cluster.members.iter().any(lags)
}

/// Whether the member's metrics have been read twice, if they can be read at all.
fn has_two_scrapes(member: &MemberSnapshot) -> bool {
    member.since_start.known().is_none() || member.latency_window >= WINDOW_MIN
}

/// Whether the member may be stalled, distant or cut off from a peer, but has not been watched for long enough to tell.
fn needs_more_time(member: &MemberSnapshot) -> bool {
    let Some(progress) = member.progress.known() else { return false };
    let stalled = progress.apply_stalled.max(progress.proposals_stalled);
    let may_be_stalled = (POLL_SKEW..STALL_AFTER).contains(&stalled);
    let is_just_lost = |report: &PeerReport| matches!(report.contact, PeerContact::HasLost { since } if since < STALL_AFTER);
    may_be_stalled
        || member.consensus_delay.is_pending()
        || member.peer_reports.iter().any(is_just_lost)
}
