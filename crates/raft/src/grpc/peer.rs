//! One peer: its addresses, its two connections, and what is known about it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::transport::Channel;

use super::dialer::{ChannelSettings, Dialer};
use crate::peer::transport::{Lane, PeerError, PeerStats};
use quorate_state::types::MemberId;

#[derive(Default)]
struct Connections {
    urls: Vec<String>,
    /// Which URL is in use; advances when it does not work.
    current: usize,
    /// Whether a request to the current URL has succeeded.
    has_responded: bool,
    control: Option<Channel>,
    bulk: Option<Channel>,
}

/// Identifies the URL that a request used, so that a late result does not count against the URL that replaced it.
#[derive(Clone, Copy)]
pub(super) struct Route(usize);

/// A peer that merely takes long to answer is not taken for gone before this time, as with etcd (`ConnReadTimeout`): a
/// membership change needs members that have been there for a while, and a hiccup must not begin that while anew.
const SLOW_MAX: Duration = Duration::from_secs(5);

/// When the peer was heard.
#[derive(Default)]
struct Signs {
    /// It has been answering since.
    active_since: Option<Instant>,
    answered_at: Option<Instant>,
    /// The first call that came from it since it ceased to answer.
    appeared_at: Option<Instant>,
    called_at: Option<Instant>,
}

/// A peer.
pub(super) struct PeerLink {
    pub(super) id: MemberId,
    connections: Mutex<Connections>,
    signs: Mutex<Signs>,
    /// Told when a peer that did not answer has called: it is worth asking again.
    pub(super) appeared: Notify,
    /// Told when a stream of the peer has ended: that is all that a removed member hears from its leader.
    pub(super) hung_up: Notify,
    pub(super) sent_bytes: AtomicU64,
    pub(super) received_bytes: AtomicU64,
    failures: AtomicU64,
    received_failures: AtomicU64,
    disconnects: AtomicU64,
    round_trip_us: AtomicU64,
}

impl PeerLink {
    pub(super) fn new(id: MemberId) -> Arc<PeerLink> {
        Arc::new(PeerLink {
            id,
            connections: Mutex::default(),
            signs: Mutex::default(),
            appeared: Notify::new(),
            hung_up: Notify::new(),
            sent_bytes: AtomicU64::new(0),
            received_bytes: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            received_failures: AtomicU64::new(0),
            disconnects: AtomicU64::new(0),
            round_trip_us: AtomicU64::new(u64::MAX),
        })
    }

    /// Takes over addresses. Connections to old ones are dropped; what runs over them ends by itself.
    pub(super) fn set_urls(&self, urls: &[String]) {
        let mut connections = self.connections.lock();
        if connections.urls != urls {
            *connections = Connections { urls: urls.to_vec(), ..Connections::default() };
        }
    }

    pub(super) fn urls(&self) -> Vec<String> {
        self.connections.lock().urls.clone()
    }

    /// The connection of a lane, made when there is none.
    pub(super) fn channel(
        &self,
        dialer: &dyn Dialer,
        settings: &ChannelSettings,
    ) -> Result<(Channel, Route), PeerError> {
        let mut connections = self.connections.lock();
        let route = Route(connections.current);
        let slot = match settings.lane {
            Lane::Control => &connections.control,
            Lane::Bulk => &connections.bulk,
        };
        if let Some(channel) = slot {
            return Ok((channel.clone(), route));
        }
        let count = connections.urls.len().max(1);
        let url = connections
            .urls
            .get(connections.current % count)
            .ok_or_else(|| PeerError::Unreachable("its address is not known".to_owned()))?;
        let channel = dialer.dial(url, settings)?;
        let slot = match settings.lane {
            Lane::Control => &mut connections.control,
            Lane::Bulk => &mut connections.bulk,
        };
        Ok((slot.insert(channel).clone(), route))
    }

    /// Counts a failed request or a broken stream.
    pub(super) fn count_failure(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
    }

    /// Records the result of a request. If the URL does not work and the peer has several, switches to the next one.
    pub(super) fn record(&self, route: Route, error: Option<&PeerError>) {
        let mut connections = self.connections.lock();
        if route.0 != connections.current {
            return;
        }
        let is_broken = match error {
            Some(PeerError::Unreachable(_)) => true,
            // Before the first response, the connection attempt may still be running. Switching would cancel it, and it
            // fails by itself if the URL does not work.
            Some(PeerError::Timeout) => connections.has_responded,
            _ => false,
        };
        connections.has_responded |= error.is_none();
        if is_broken && connections.urls.len() > 1 {
            let urls = std::mem::take(&mut connections.urls);
            *connections = Connections { urls, current: route.0 + 1, ..Connections::default() };
        }
    }

    /// Notes that the peer answered; true when it did not before. It counts as there from its own first call on, as with
    /// etcd, where a member that starts connects to the others before it is ready for clients.
    pub(super) fn answered(&self, round_trip: Duration) -> bool {
        self.round_trip_us.store(round_trip.as_micros() as u64, Ordering::Relaxed);
        let (mut signs, now) = (self.signs.lock(), Instant::now());
        signs.answered_at = Some(now);
        let is_new = signs.active_since.is_none();
        if is_new {
            signs.active_since = signs.appeared_at.or(Some(now));
        }
        is_new
    }

    /// Notes that the peer did not answer; true when it counts as gone from now on.
    pub(super) fn silent(&self, error: &PeerError) -> bool {
        let mut signs = self.signs.lock();
        let is_slow = *error == PeerError::Timeout;
        if is_slow && signs.answered_at.is_some_and(|at| at.elapsed() < SLOW_MAX) {
            return false;
        }
        signs.appeared_at = None;
        let was_active = signs.active_since.take().is_some();
        self.disconnects.fetch_add(u64::from(was_active), Ordering::Relaxed);
        was_active
    }

    /// Notes that the peer has called: it gets through to this member.
    pub(super) fn called(&self) {
        let (mut signs, now) = (self.signs.lock(), Instant::now());
        signs.called_at = Some(now);
        if signs.active_since.is_none() && signs.appeared_at.is_none() {
            signs.appeared_at = Some(now);
            self.appeared.notify_one();
        }
    }

    /// Counts what came from the peer on a stream that it opened.
    pub(super) fn received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts what went back on a stream that the peer opened.
    pub(super) fn answered_with(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Notes that a stream of the peer's broke.
    pub(super) fn broke_off(&self) {
        self.received_failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn stats(&self) -> PeerStats {
        let round_trip_us = self.round_trip_us.load(Ordering::Relaxed);
        let signs = self.signs.lock();
        PeerStats {
            active_since: signs.active_since,
            called_at: signs.called_at,
            sent_bytes: self.sent_bytes.load(Ordering::Relaxed),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
            received_failures: self.received_failures.load(Ordering::Relaxed),
            disconnects: self.disconnects.load(Ordering::Relaxed),
            round_trip: (round_trip_us != u64::MAX).then(|| Duration::from_micros(round_trip_us)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn pass(seconds: f32) {
        tokio::time::advance(Duration::from_secs_f32(seconds)).await;
    }

    /// A peer counts from its first call on, goes on to count through a hiccup, and begins anew when it was gone.
    #[tokio::test(start_paused = true)]
    async fn a_peer_counts_from_its_first_call_on() {
        let link = PeerLink::new(2);
        let age = || link.stats().active_since.map(|since| since.elapsed().as_secs_f32());
        let gone = PeerError::Unreachable("refused".to_owned());
        assert!(!link.silent(&gone));
        link.called();
        pass(0.4).await;
        link.called();
        pass(0.1).await;
        assert!(link.answered(Duration::ZERO));
        assert_eq!(age(), Some(0.5));
        pass(4.0).await;
        assert!(!link.silent(&PeerError::Timeout));
        assert_eq!(age(), Some(4.5));
        pass(2.0).await;
        assert!(link.silent(&PeerError::Timeout));
        assert_eq!(age(), None);
        assert!(link.answered(Duration::ZERO));
        assert_eq!(age(), Some(0.0));
        assert!(link.silent(&gone));
    }
}
