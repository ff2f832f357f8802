//! Pings each peer, which keeps both connections to it open, and decides whether it is active.
//!
//! Two followers send each other no entries, but either may lead next. By then it can be too late to connect: the leader's host
//! may have taken DNS with it, or a certificate may have expired.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Buf;
use futures::FutureExt;
use quorate_proto::quoratepb as pb;
use tokio::time::{Instant, MissedTickBehavior};

use super::client::Inner;
use super::peer::PeerLink;
use super::prober::Prober;
use super::wire::KIND_PING;
use crate::peer::transport::{Lane, PeerError};

/// Minimum interval between two pings of a peer.
const PING_MIN: Duration = Duration::from_millis(100);
/// Delay before pinging a peer that closed its stream. A leader closes the stream when it removes this member. The
/// delay lets the leader apply the removal first, so that its response to the ping reports the removal.
const HANG_UP_DELAY: Duration = Duration::from_millis(20);

impl Inner {
    pub fn ping_request(&self) -> pb::ForwardRequest {
        let body = self.advertised.get().cloned().unwrap_or_default();
        pb::ForwardRequest { kind: KIND_PING, body }
    }

    /// Pings a peer periodically until it leaves the membership.
    pub async fn ping_loop(self: Arc<Self>, peer: Arc<PeerLink>) {
        let limit = self.election.max(PING_MIN);
        let mut ticks = tokio::time::interval((5 * self.heartbeat).max(PING_MIN).min(limit));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut prober = Prober::default();
        loop {
            // Rate limit: a peer that can reach us but is unreachable itself must not cause a ping loop.
            let earliest = Instant::now() + PING_MIN;
            let link_event = async {
                tokio::select! {
                    () = peer.appeared.notified() => {}
                    () = peer.hung_up.notified() => tokio::time::sleep(HANG_UP_DELAY).await,
                }
                tokio::time::sleep_until(earliest).await;
            };
            tokio::select! {
                _ = ticks.tick() => {}
                () = link_event => {}
            }
            if !self.peer(peer.id).is_ok_and(|known| Arc::ptr_eq(&known, &peer)) {
                return;
            }
            match self.ping(&peer, limit).await {
                Ok(round_trip) => prober.succeeded(&peer, round_trip),
                Err(error) => {
                    prober.failed(&peer, &error);
                    if error == PeerError::Removed {
                        self.removed.send_if_modified(|removed| !std::mem::replace(removed, true));
                    }
                }
            }
        }
    }

    /// Returns the round-trip time, if both connections work.
    async fn ping(
        self: &Arc<Self>,
        peer: &PeerLink,
        limit: Duration,
    ) -> Result<Duration, PeerError> {
        let start = Instant::now();
        let ping = self.call(
            peer.id,
            Lane::Control,
            self.ping_request(),
            Some(limit),
            |mut client, request| async move { client.forward(request).await }.boxed(),
        );
        let delivered = ping.await?.body.try_get_u64().unwrap_or_default();
        let round_trip = start.elapsed();
        if let Some(observer) = self.round_trips.get() {
            observer(peer.id, round_trip);
        }
        // On a slow link, the bulk connection's ping can wait behind data for a long time.
        let is_delivering = peer.delivered_bytes.swap(delivered, Ordering::Relaxed) < delivered;
        if !is_delivering {
            let (bulk, _) =
                peer.connection(Lane::Bulk, |url| self.connect(peer, Lane::Bulk, url))?;
            bulk.confirm(limit).await?;
        }
        Ok(round_trip)
    }
}
