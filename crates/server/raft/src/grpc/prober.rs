//! Decides whether a peer is active, and logs that with etcd's messages and fields.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::lane::State;
use super::peer::PeerLink;
use crate::peer::transport::{Lane, PeerError};

/// Time before the first warning about an unreachable peer, and between warnings (etcd's `statusErrorInterval`).
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// How often an outage is judged again if nothing changes.
const OUTAGE_POLL: Duration = Duration::from_millis(250);
/// Delay before pinging a peer that closed its stream. A leader closes the stream when it removes this member. The
/// delay lets the leader apply the removal first, so that its response to the ping reports the removal.
const HANG_UP_DELAY: Duration = Duration::from_millis(20);

/// A period in which the peer does not respond, or cannot be dialled.
struct Outage {
    reason: PeerError,
    next_warning: Instant,
}

/// Runs until it is dropped.
pub(super) async fn probe(peer: &PeerLink) {
    let mut control = peer.lane(Lane::Control).state.subscribe();
    let mut bulk = peer.lane(Lane::Bulk).state.subscribe();
    let mut reports = peer.reports.subscribe();
    let mut outage = None;
    loop {
        tokio::select! {
            _ = control.changed() => {}
            _ = bulk.changed() => {}
            _ = reports.changed() => {}
            () = sleep(OUTAGE_POLL), if outage.is_some() => {}
        }
        let result = check_lanes(peer);
        record(peer, result.as_ref().err());
        // As in etcd, a peer that cannot be dialled is logged even while a tunnel works.
        let dial_error = [Lane::Control, Lane::Bulk]
            .into_iter()
            .find_map(|lane| peer.lane(lane).state.borrow().dial_error.clone());
        outage = match result {
            Ok(()) => dial_error,
            Err(PeerError::Timeout) => dial_error.or(Some(PeerError::Timeout)),
            Err(error) => Some(error),
        }
        .map(|reason| log_outage(peer, outage, reason));
    }
}

/// Runs until it is dropped.
pub(super) async fn ping_after_hang_ups(peer: &PeerLink) {
    loop {
        peer.hung_up.notified().await;
        sleep(HANG_UP_DELAY).await;
        peer.lane(Lane::Control).check();
    }
}

/// Succeeds if both lanes work.
fn check_lanes(peer: &PeerLink) -> Result<(), PeerError> {
    let check = |lane| {
        let verdict = State::verdict(&peer.lane(lane).state.borrow());
        verdict.unwrap_or(Err(PeerError::Timeout)).map(drop)
    };
    check(Lane::Control)?;
    check(Lane::Bulk).map_err(|error| match error {
        PeerError::Unreachable(cause) => {
            PeerError::Unreachable(format!("no connection for log entries: {cause}"))
        }
        other => other,
    })
}

fn record(peer: &PeerLink, error: Option<&PeerError>) {
    let id = || format!("{:x}", peer.id);
    match error {
        None if peer.record_ping_response() => {
            tracing::info!(peer_id = id(), "peer became active");
        }
        Some(error) if peer.record_no_response(error) => tracing::warn!(
            peer_id = id(),
            %error,
            "peer became inactive (message send to peer failed)"
        ),
        _ => {}
    }
}

fn log_outage(peer: &PeerLink, so_far: Option<Outage>, reason: PeerError) -> Outage {
    let id = format!("{:x}", peer.id);
    if so_far.as_ref().is_none_or(|outage| outage.reason != reason) {
        log_mismatch(&id, &reason);
    }
    let now = Instant::now();
    let next_warning = so_far.map_or(now + WARNING_INTERVAL, |outage| outage.next_warning);
    if now < next_warning {
        return Outage { reason, next_warning };
    }
    let rtt = peer.stats().round_trip;
    tracing::warn!(
        round_tripper_name = "ROUND_TRIPPER_RAFT_MESSAGE",
        remote_peer_id = id,
        remote_peer_urls = peer.listed_urls.borrow().join(","),
        rtt = rtt.map_or_else(|| "0s".to_owned(), |rtt| format!("{rtt:?}")),
        error = %reason,
        "prober detected unhealthy status"
    );
    Outage { reason, next_warning: now + WARNING_INTERVAL }
}

fn log_mismatch(peer: &str, error: &PeerError) {
    match error {
        PeerError::ClusterMismatch { ours, theirs } => tracing::error!(
            peer,
            local_cluster_id = format_args!("{ours:x}"),
            remote_cluster_id = theirs,
            "request sent was ignored by remote peer due to cluster ID mismatch"
        ),
        PeerError::OtherFounding => tracing::error!(
            peer,
            "cluster ID mismatch: this member and its peer hold different data, from two clusters that were founded \
             with the same flags. Some members were bootstrapped or restored again without the others. Both sides keep \
             their data. Run `quorate doctor` before you remove or replace a member"
        ),
        PeerError::TooOld => tracing::error!(
            peer,
            "cannot work with a peer that runs a release before 0.4.0. Go back to the earlier release on this member, \
             and upgrade every member to 0.4.0 first. Or restart all members together with this release"
        ),
        _ => {}
    }
}
