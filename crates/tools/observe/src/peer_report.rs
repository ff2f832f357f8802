//! Infers whether one member is in contact with another, from its received-bytes metric or the leader it follows.
//!
//! Only the leader exchanges messages with followers, so two followers see only the state of their connection. That
//! is weaker evidence: etcd can report a connection as active for minutes after the peer stops.
//!
//! `subject` is the member in question, and `peer` the member that reports on it. Points in time, such as `grew_at`
//! and `failed_at`, are `Duration`s on the clock of `PollTime::now`.

use std::time::Duration;

use super::assemble::ClusterContext;
use super::endpoint_cache::{EndpointCache, PollTime};
use super::health::PeerVerdict;
use super::metrics::Peer;
use super::tolerance::POLL_SKEW;
use super::{InactivePeer, MemberId, PeerContact, Value};

/// A peer that receives nothing for this long has lost contact. This is twenty of etcd's default heartbeat intervals.
const LOST_AFTER: Duration = Duration::from_secs(2);

/// The same timeout without a leader, when members only send messages as they campaign.
const LOST_WITHOUT_LEADER: Duration = Duration::from_secs(4);

/// Used when a follower's metrics are unavailable. If it still reports the same leader after this long, it must be in
/// contact with that leader, or it would have started an election.
const LEADER_STABLE_AFTER: Duration = Duration::from_secs(3);

/// How long contact must last to be trusted. This exceeds the usual probe timeouts, so that our own evidence on the
/// member is from after it reconnected.
const CONTACT_STABLE_AFTER: Duration = Duration::from_secs(6);

/// Tracks the traffic received from one peer across scrapes.
#[derive(Debug, Clone)]
pub(super) struct PeerTraffic {
    received: Option<f64>,
    is_active: Option<bool>,
    disconnects: Option<f64>,
    /// The last scrape that showed the connection as inactive, or as lost since the scrape before.
    interrupted_at: Option<Duration>,
    /// The first of the consecutive scrapes, up to the last one, that showed the connection as inactive.
    inactive_since: Option<Duration>,
    /// The last scrape at which the byte count grew, or initially the first scrape.
    grew_at: Duration,
    /// The scrape before `grew_at`, after which that traffic arrived.
    grew_after: Option<Duration>,
    /// The times of the last two scrapes.
    scraped_at: Duration,
    previous_scrape_at: Option<Duration>,
}

impl PeerTraffic {
    /// Updates the previous state, `before`, with a new scrape.
    pub(super) fn next(before: Option<&Self>, peer: &Peer, at: Duration) -> Self {
        let has_grown = before.is_none_or(|before| before.received != peer.received);
        let is_interrupted = peer.is_active == Some(false)
            || before.is_some_and(|before| before.disconnects < peer.disconnects);
        Self {
            received: peer.received,
            is_active: peer.is_active,
            disconnects: peer.disconnects,
            interrupted_at: is_interrupted
                .then_some(at)
                .or(before.and_then(|before| before.interrupted_at)),
            inactive_since: (peer.is_active == Some(false))
                .then(|| before.and_then(|before| before.inactive_since).unwrap_or(at)),
            grew_at: before.filter(|_| !has_grown).map_or(at, |before| before.grew_at),
            grew_after: before.and_then(|before| {
                if has_grown { Some(before.scraped_at) } else { before.grew_after }
            }),
            scraped_at: at,
            previous_scrape_at: before.map(|before| before.scraped_at),
        }
    }
}

/// Whether `peer` lost its connection to `subject` a moment ago, as it does whenever `subject` restarts.
pub(super) fn was_interrupted(peer: &EndpointCache, subject: MemberId, time: PollTime) -> bool {
    let interrupted_at = peer.traffic.get(&subject).and_then(|traffic| traffic.interrupted_at);
    interrupted_at.is_some_and(|at| time.now.saturating_sub(at) < CONTACT_STABLE_AFTER)
}

/// Whether the leader has received messages from `subject` in the last `span`. An etcd member that waits for its disk
/// does not answer heartbeats.
pub(super) fn is_heard_by_leader(
    subject: MemberId,
    span: Duration,
    context: &ClusterContext<'_>,
) -> Option<bool> {
    let (_, leader) =
        context.member_endpoints.iter().find(|(id, _)| Some(*id) == context.leader)?;
    leader.metrics.value(context.time).known()?;
    let traffic = leader.traffic.get(&subject).filter(|traffic| traffic.received.is_some())?;
    Some(traffic.grew_after.is_some_and(|at| at + span + POLL_SKEW >= context.time.now))
}

/// The members that `observer`, whose ID is `own`, reports no connection to. That includes members without a metric,
/// because etcd has none for a peer that it has never connected to.
pub(super) fn inactive_peers(
    observer: &EndpointCache,
    own: MemberId,
    context: &ClusterContext<'_>,
) -> Value<Vec<InactivePeer>> {
    let scraped_at = observer.metrics.last_success.as_ref().map(|(at, _)| *at).unwrap_or_default();
    let inactive = |peer: MemberId| {
        let traffic = observer.traffic.get(&peer).filter(|traffic| traffic.is_active.is_some());
        let inactive_since = match traffic {
            Some(traffic) => traffic.inactive_since?,
            None => observer.metrics.succeeding_since.unwrap_or(scraped_at),
        };
        // A scrape from before the peer's restart must not count against it afterwards.
        let polled = context.member_endpoints.iter().find(|(id, _)| *id == peer);
        let back_since = polled.and_then(|(_, endpoint)| endpoint.status.succeeding_since);
        let since = scraped_at.saturating_sub(inactive_since.max(back_since.unwrap_or_default()));
        Some(InactivePeer { peer, since })
    };
    let others = || context.listed.iter().map(|member| member.id).filter(|id| *id != own);
    let leader = observer.last_status().and_then(|status| status.leader);
    observer.metrics.value(context.time).try_map(|page| {
        // A page without peer metrics was filtered if it also lacks the server's ID, or if the member has a leader.
        let lacks_peers = page.peers.iter().all(|peer| peer.is_active.is_none());
        let may_be_filtered = page.member_id.is_none() || leader.is_some();
        match lacks_peers && may_be_filtered && others().next().is_some() {
            true => Err("not reported by the member".into()),
            false => Ok(others().filter_map(inactive).collect()),
        }
    })
}

/// Whether `peer` reports its connection to `subject` as active.
pub(super) fn is_connected(peer: &EndpointCache, subject: MemberId, time: PollTime) -> bool {
    peer.metrics.value(time).known().is_some()
        && peer.traffic.get(&subject).is_some_and(|traffic| traffic.is_active == Some(true))
}

/// What `peer`'s cached responses show about `subject`, which has not responded to us for `silence`.
pub(super) fn verdict(
    peer: &EndpointCache,
    subject: MemberId,
    silence: Duration,
    time: PollTime,
) -> PeerVerdict {
    let status = peer.status.value(time);
    let Some((status, _)) = status.known() else {
        return PeerVerdict::Reported(PeerContact::CannotTell);
    };
    let failed_at = time.now.saturating_sub(silence);
    let (follows_subject, is_leader) =
        (status.leader == Some(subject), status.leader == Some(status.member_id));
    let expects_traffic = follows_subject || is_leader || status.leader.is_none();
    let traffic = peer.traffic.get(&subject).filter(|_| peer.metrics.value(time).known().is_some());
    let Some(traffic) =
        traffic.filter(|traffic| traffic.received.is_some() || traffic.is_active.is_some())
    else {
        return match follows_subject {
            true if silence >= LEADER_STABLE_AFTER => PeerVerdict::Reported(PeerContact::InContact),
            true => PeerVerdict::NotYet,
            false => never_connected(peer, failed_at, time),
        };
    };
    // How long the peer has received nothing from `subject`. Zero if the last scrape showed new traffic.
    let quiet_for = traffic.scraped_at.saturating_sub(traffic.grew_at);
    let lost = PeerVerdict::Reported(PeerContact::HasLost {
        since: time.now.saturating_sub(traffic.grew_at),
    });
    let undecided = match expects_traffic {
        true => PeerVerdict::NotYet,
        false => PeerVerdict::Reported(PeerContact::CannotTell),
    };
    // A member that the peer cannot connect to may still connect to the peer.
    if quiet_for.is_zero() && traffic.inactive_since.is_some_and(|since| since < traffic.grew_at) {
        return PeerVerdict::Reported(PeerContact::InContact);
    }
    // The last scrape is from before `subject` stopped responding.
    if traffic.scraped_at < failed_at {
        return undecided;
    }
    if traffic.is_active == Some(false) {
        return lost;
    }
    // Both scrapes must postdate the failure, or traffic from just before a crash would count as a sign of life.
    if quiet_for.is_zero() && traffic.previous_scrape_at.is_some_and(|before| before >= failed_at) {
        return PeerVerdict::Reported(PeerContact::InContact);
    }
    let threshold = if status.leader.is_some() { LOST_AFTER } else { LOST_WITHOUT_LEADER };
    if expects_traffic && quiet_for >= threshold { lost } else { undecided }
}

/// The report of a peer that has no metrics about a member that stopped responding at `failed_at`. etcd creates them on
/// the first connection, so a peer that has restarted since the member went down has none.
fn never_connected(peer: &EndpointCache, failed_at: Duration, time: PollTime) -> PeerVerdict {
    // A page without the server's ID may have been filtered, or may be a proxy's.
    let is_complete = peer.metrics.value(time).known().is_some_and(|page| page.member_id.is_some());
    match peer.metrics.last_success.as_ref().map(|(at, _)| at.saturating_sub(failed_at)) {
        Some(since) if is_complete && since >= LOST_AFTER => {
            PeerVerdict::Reported(PeerContact::HasLost { since })
        }
        Some(_) if is_complete => PeerVerdict::NotYet,
        _ => PeerVerdict::Reported(PeerContact::CannotTell),
    }
}
