//! Whether a member lives: gathers what its addresses and the other members tell, and lets [`super::health`] decide. Pure.

use std::time::Duration;

use super::assemble::Frame;
use super::health::{Answered, Silence, judge};
use super::endpoint_cache::EndpointMemory;
use super::observation::ListedMember;
use super::{
    Address, Contact, Fault, Health, Hearing, MemberState, PeerReport, address, peer_report,
};

/// What is known of one member's life.
pub(super) struct Life {
    pub state: MemberState,
    pub addresses: Vec<Address>,
    pub peer_reports: Vec<PeerReport>,
}

/// Judges a member; `speaker` is the endpoint that speaks for it, if there is one.
pub(super) fn life(
    entry: &ListedMember,
    speaker: Option<&EndpointMemory>,
    frame: &Frame<'_>,
) -> Life {
    let moment = frame.moment;
    let endpoints = frame.endpoints.iter().filter(|endpoint| address::leads_to(endpoint, entry));
    let mut addresses: Vec<Address> =
        endpoints.clone().map(|endpoint| address::evidence(endpoint, entry, moment)).collect();
    addresses.sort_by_key(|address| address.contact != Contact::Answers);
    if let Some(speaker) = speaker
        && speaker.status.failure(moment.now).is_none()
        && !speaker.status.never_answered()
    {
        let state = match fault(entry, speaker, frame) {
            Some(fault) => MemberState::Impaired { fault },
            None => MemberState::Well,
        };
        return Life { state, addresses, peer_reports: Vec::new() };
    }
    let since = silence(endpoints, frame);
    let others = frame.speakers.iter().filter(|(id, _)| *id != entry.id);
    let answers: Vec<_> = others
        .map(|(id, endpoint)| (*id, peer_report::ask(endpoint, entry.id, since, moment)))
        .collect();
    let reports = answers.iter().filter_map(|(peer, answered)| match answered {
        Answered::Says(Hearing::CannotTell) | Answered::NotYet => None,
        Answered::Says(says) => Some(PeerReport { peer: *peer, says: *says }),
    });
    let reports: Vec<PeerReport> = reports.collect();
    let peers: Vec<Answered> = answers.into_iter().map(|(_, answered)| answered).collect();
    let is_asked = addresses.iter().any(|address| address.contact != Contact::NotAsked);
    let is_heard = reports.iter().any(|report| report.says == Hearing::Hears);
    let state = match is_asked {
        true => judge(&Silence {
            addresses: &addresses,
            peers: &peers,
            since,
            loopback_is_theirs: frame.loopback_is_theirs,
        }),
        // A member publishes its URLs when it starts for the first time.
        false if entry.client_urls.is_empty() && !is_heard => MemberState::NeverStarted,
        false if entry.client_urls.is_empty() => MemberState::Unreachable { since, is_heard: true },
        false => MemberState::NotAsked,
    };
    Life { state, addresses, peer_reports: reports }
}

/// How long nothing of the member has answered: since the last of the endpoints that once did has failed.
fn silence<'a>(
    endpoints: impl Iterator<Item = &'a EndpointMemory> + Clone,
    frame: &Frame<'_>,
) -> Duration {
    let failures = |once: bool| {
        let chosen =
            endpoints.clone().filter(move |endpoint| endpoint.status.never_answered() != once);
        chosen.filter_map(|endpoint| {
            endpoint.status.failure(frame.moment.now).map(|(_, since)| since)
        })
    };
    let since = failures(true).min().or_else(|| failures(false).max());
    // A member without any endpoint has been silent for as long as we look.
    since.unwrap_or(frame.moment.now)
}

/// What is wrong with a member that answers.
fn fault(entry: &ListedMember, speaker: &EndpointMemory, frame: &Frame<'_>) -> Option<Fault> {
    let status = speaker.status.value(frame.moment);
    let (status, _) = status.last()?;
    if status.leader.is_none() {
        return Some(Fault::NoLeader);
    }
    if let Some(alarm) = status.alarms.iter().find(|alarm| alarm.member == entry.id) {
        return Some(Fault::Alarm { alarm: alarm.kind.clone() });
    }
    match speaker.read.failure(frame.moment.now) {
        // A learner serves none, and a denial comes after the read point was agreed on.
        Some((error, _)) if !entry.is_learner && !error.is_denial() => {
            Some(Fault::ReadsFail { reason: error.reason.clone() })
        }
        Some(_) | None => None,
    }
}

/// The state in the words of earlier releases.
pub(super) fn health(state: &MemberState, addresses: &[Address]) -> Health {
    let reason = || {
        let mut failures = addresses.iter().filter_map(|address| match &address.contact {
            Contact::Fails { reason, .. } => Some(reason.clone()),
            Contact::NotAsked | Contact::Answers => None,
        });
        failures.next().unwrap_or_else(|| "no response".into())
    };
    match state {
        MemberState::NotAsked => Health::Checking,
        MemberState::NeverStarted => Health::NotStarted,
        MemberState::Well => Health::Up,
        MemberState::Impaired { fault } => Health::Impaired {
            reason: match fault {
                Fault::NoLeader => "has no leader".into(),
                Fault::Alarm { alarm } => format!("alarm {}", alarm.word()),
                Fault::ReadsFail { reason } => format!("linearizable read: {reason}"),
            },
        },
        MemberState::RefusesUs { reason, .. } => Health::Impaired { reason: reason.clone() },
        MemberState::Silent { since }
        | MemberState::Dead { since }
        | MemberState::Hung { since }
        | MemberState::Lost { since }
        | MemberState::Unreachable { since, .. } => {
            Health::Down { reason: reason(), since: *since }
        }
    }
}
