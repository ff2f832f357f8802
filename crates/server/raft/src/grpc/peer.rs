//! Per-peer state: URLs, the two lanes, liveness and traffic counters.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::lane::LaneLink;
use crate::peer::transport::{Lane, PeerError, PeerStats};
use quorate_state::types::MemberId;

pub(super) struct PeerUrl {
    pub(super) text: String,
    /// Whether it is in the membership, and not only advertised by the peer.
    pub(super) is_listed: bool,
}

/// A peer that is merely slow stays active for this long, as in etcd (`ConnReadTimeout`). A membership change requires
/// members to have been active for some time, and a brief delay must not restart that time.
const SLOW_MAX: Duration = Duration::from_secs(5);

const FALLBACK_URLS_MAX: usize = 8;

/// When the peer was last in contact.
#[derive(Default)]
struct Liveness {
    /// Start of the current period in which the peer has been responding.
    active_since: Option<Instant>,
    last_response_at: Option<Instant>,
    /// Time of the first request from the peer since it stopped responding.
    appeared_at: Option<Instant>,
    is_other_founding: bool,
    round_trip: Option<Duration>,
}

#[derive(Default)]
pub(super) struct PeerLink {
    pub(super) id: MemberId,
    /// The peer's URLs in the membership.
    pub(super) listed_urls: watch::Sender<Vec<String>>,
    fallback_urls: Mutex<Vec<String>>,
    control: LaneLink,
    bulk: LaneLink,
    liveness: Mutex<Liveness>,
    /// Changes with every ping response on the control lane.
    pub(super) reports: watch::Sender<()>,
    /// Notified when the peer closes a stream. A removed member gets no other signal from its leader.
    pub(super) hung_up: Notify,
    /// Cancelled when the peer leaves the membership.
    pub(super) left: CancellationToken,
    /// Each snapshot transfer holds a clone.
    pub(super) snapshot_guard: Arc<()>,
    pub(super) sent_bytes: AtomicU64,
    /// The bulk data that has reached the peer, as of its last ping response.
    delivered_bytes: AtomicU64,
    pub(super) received_bytes: AtomicU64,
    failures: AtomicU64,
    received_failures: AtomicU64,
    disconnects: AtomicU64,
}

impl PeerLink {
    pub(super) fn new(id: MemberId) -> Arc<PeerLink> {
        Arc::new(PeerLink { id, ..PeerLink::default() })
    }

    pub(super) fn lane(&self, lane: Lane) -> &LaneLink {
        match lane {
            Lane::Control => &self.control,
            Lane::Bulk => &self.bulk,
        }
    }

    /// Replaces the URLs. If they differ, the lanes dial again.
    pub(super) fn set_urls(&self, urls: &[String]) {
        if *self.listed_urls.borrow() != urls {
            self.listed_urls.send_replace(urls.to_vec());
            self.control.urls_changed();
            self.bulk.urls_changed();
        }
    }

    /// Sets the comma-separated URLs that the peer advertises. Correcting a wrong `member update` takes a quorum, which may
    /// need that peer.
    pub(super) fn set_fallback_urls(&self, advertised: &str) {
        let urls = advertised.split_terminator(',').take(FALLBACK_URLS_MAX);
        *self.fallback_urls.lock() = urls.map(str::to_owned).collect();
    }

    pub(super) fn urls_to_dial(&self) -> Vec<PeerUrl> {
        let listed = self.listed_urls.borrow();
        let fallbacks = self.fallback_urls.lock();
        let unlisted = fallbacks.iter().filter(|url| !listed.contains(url));
        let to_dial = |url: &String| PeerUrl { text: url.clone(), is_listed: listed.contains(url) };
        listed.iter().chain(unlisted).map(to_dial).collect()
    }

    pub(super) fn is_sending_snapshot(&self) -> bool {
        Arc::strong_count(&self.snapshot_guard) > 1
    }

    /// Counts a failed request, a failed dial or a broken stream.
    pub(super) fn count_failure(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn record_round_trip(&self, round_trip: Duration) {
        self.liveness.lock().round_trip = Some(round_trip);
    }

    /// Records the peer's count of the bulk data that has reached it.
    pub(super) fn record_delivered(&self, bytes: u64) {
        let before = self.delivered_bytes.swap(bytes, Ordering::Relaxed);
        if let Some(connection) = self.bulk.state.borrow().connection_in_use() {
            connection.progress.fetch_add(bytes.saturating_sub(before), Ordering::Relaxed);
        }
        self.reports.send_replace(());
    }

    /// Records that both lanes work, and returns true if the peer was inactive. The peer's active time then starts at the
    /// first request that it sent to this member. This matches etcd, where a starting member connects to the others
    /// before it is ready for clients.
    pub(super) fn record_ping_response(&self) -> bool {
        let mut liveness = self.liveness.lock();
        let now = Instant::now();
        liveness.last_response_at = Some(now);
        liveness.is_other_founding = false;
        let is_new = liveness.active_since.is_none();
        if is_new {
            liveness.active_since = liveness.appeared_at.or(Some(now));
        }
        is_new
    }

    /// Records a failed ping, and returns true if this makes the peer inactive.
    pub(super) fn record_no_response(&self, error: &PeerError) -> bool {
        let mut liveness = self.liveness.lock();
        let is_slow = *error == PeerError::Timeout;
        if is_slow && liveness.last_response_at.is_some_and(|at| at.elapsed() < SLOW_MAX) {
            return false;
        }
        if !is_slow {
            liveness.is_other_founding = *error == PeerError::OtherFounding;
        }
        liveness.appeared_at = None;
        let was_active = liveness.active_since.take().is_some();
        self.disconnects.fetch_add(u64::from(was_active), Ordering::Relaxed);
        was_active
    }

    /// Records a request from the peer, which proves that it can reach this member.
    pub(super) fn record_request(&self) {
        let mut liveness = self.liveness.lock();
        if liveness.active_since.is_none() && liveness.appeared_at.is_none() {
            liveness.appeared_at = Some(Instant::now());
            self.control.check();
            self.bulk.check();
        }
    }

    /// Counts bytes received on a stream that the peer opened.
    pub(super) fn count_received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts bytes sent on a stream that the peer opened.
    pub(super) fn count_sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts the failure of a stream that the peer opened.
    pub(super) fn count_stream_failure(&self) {
        self.received_failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn stats(&self) -> PeerStats {
        let lanes = [&self.control, &self.bulk];
        let is_tunnelled = lanes.iter().any(|lane| lane.state.borrow().uses_tunnel());
        let dials_fail = lanes.iter().any(|lane| lane.state.borrow().dial_error.is_some());
        let liveness = self.liveness.lock();
        PeerStats {
            is_tunnelled,
            dials_fail,
            active_since: liveness.active_since,
            is_other_founding: liveness.is_other_founding,
            sent_bytes: self.sent_bytes.load(Ordering::Relaxed),
            delivered_bytes: self.delivered_bytes.load(Ordering::Relaxed),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
            received_failures: self.received_failures.load(Ordering::Relaxed),
            disconnects: self.disconnects.load(Ordering::Relaxed),
            round_trip: liveness.round_trip,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn pass(seconds: f32) {
        tokio::time::advance(Duration::from_secs_f32(seconds)).await;
    }

    /// A peer is active from its first request and stays active through a brief timeout. An outage resets its active
    /// time.
    #[tokio::test(start_paused = true)]
    async fn peer_is_active_from_its_first_request() {
        let link = PeerLink::new(2);
        let age = || link.stats().active_since.map(|since| since.elapsed().as_secs_f32());
        let gone = PeerError::Unreachable("refused".to_owned());
        assert!(!link.record_no_response(&gone));
        link.record_request();
        pass(0.4).await;
        link.record_request();
        pass(0.1).await;
        assert!(link.record_ping_response());
        assert_eq!(age(), Some(0.5));
        pass(4.0).await;
        assert!(!link.record_no_response(&PeerError::Timeout));
        assert_eq!(age(), Some(4.5));
        pass(2.0).await;
        assert!(link.record_no_response(&PeerError::Timeout));
        assert_eq!(age(), None);
        assert!(link.record_ping_response());
        assert_eq!(age(), Some(0.0));
        assert!(link.record_no_response(&gone));
    }
}
