//! What one member can say about another: by the bytes that it hears from it, else by the leader that it follows. Pure.
//!
//! Only the leader exchanges anything with its followers, so two followers know nothing of each other. That a connection
//! counts as active proves nothing: etcd goes on saying so for more than ten seconds after a process was stopped.

use std::time::Duration;

use super::health::Answered;
use super::endpoint_cache::{EndpointMemory, Moment};
use super::metrics::Peer;
use super::{Hearing, MemberId};

/// Silence after which one who should hear a member has lost it: twenty heartbeats of etcd's default.
const LOST_AFTER: Duration = Duration::from_secs(2);

/// The same while there is no leader, when members speak only as often as they campaign.
const LOST_WITHOUT_LEADER: Duration = Duration::from_secs(4);

/// Without metrics: a follower that has kept its leader for so long hears it, or it would have campaigned.
const KEPT_LEADER: Duration = Duration::from_secs(3);

/// What was heard of one other member, from one page of metrics to the next.
#[derive(Debug, Clone)]
pub(super) struct Heard {
    received: Option<f64>,
    is_active: Option<bool>,
    /// The newest page that told of more bytes than the one before; at first the first page.
    grew_at: Duration,
    /// The newest page, and the one before it.
    read_at: Duration,
    read_before: Option<Duration>,
}

impl Heard {
    /// Takes in the next page; `before` is what was known until then.
    pub(super) fn next(before: Option<&Self>, peer: &Peer, at: Duration) -> Self {
        let is_more = before.is_none_or(|before| before.received != peer.received);
        Self {
            received: peer.received,
            is_active: peer.is_active,
            grew_at: before.filter(|_| !is_more).map_or(at, |before| before.grew_at),
            read_at: at,
            read_before: before.map(|before| before.read_at),
        }
    }
}

/// What the member behind `peer` says about `subject`, which has been silent to us for `silence`.
pub(super) fn ask(
    peer: &EndpointMemory,
    subject: MemberId,
    silence: Duration,
    moment: Moment,
) -> Answered {
    let status = peer.status.value(moment);
    let Some((status, _)) = status.known() else { return Answered::Says(Hearing::CannotTell) };
    let began = moment.now.saturating_sub(silence);
    let (follows, leads) =
        (status.leader == Some(subject), status.leader == Some(status.member_id));
    let should_hear = follows || leads || status.leader.is_none();
    let heard = peer.heard.get(&subject).filter(|_| peer.metrics.value(moment).known().is_some());
    let Some(heard) = heard.filter(|heard| heard.received.is_some() || heard.is_active.is_some())
    else {
        return match follows {
            true if silence >= KEPT_LEADER => Answered::Says(Hearing::Hears),
            true => Answered::NotYet,
            false => Answered::Says(Hearing::CannotTell),
        };
    };
    let still = heard.read_at.saturating_sub(heard.grew_at);
    let lost = Answered::Says(Hearing::HasLost { since: moment.now.saturating_sub(heard.grew_at) });
    if heard.read_at < began {
        return if should_hear { Answered::NotYet } else { Answered::Says(Hearing::CannotTell) };
    }
    if heard.is_active == Some(false) {
        return lost;
    }
    // Both pages have to be newer than the silence: a member heard a moment before it died is not alive.
    if still.is_zero() && heard.read_before.is_some_and(|before| before >= began) {
        return Answered::Says(Hearing::Hears);
    }
    let patience = if status.leader.is_some() { LOST_AFTER } else { LOST_WITHOUT_LEADER };
    match should_hear {
        true if still >= patience => lost,
        true => Answered::NotYet,
        false => Answered::Says(Hearing::CannotTell),
    }
}
