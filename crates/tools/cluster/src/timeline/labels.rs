//! The wording of member events. `timeline.rs` decides when an event occurs.

use jiff::Timestamp;

use super::{Event, EventSeverity, Events, PreviousMember, Problem, span};
use crate::findings::Location;
use quorate_observe::{MemberSnapshot, MemberState};

/// Adds the event for a member whose state has changed.
pub(super) fn record_state_change(
    events: &mut Events,
    member: &MemberSnapshot,
    previous: &PreviousMember,
    at: Timestamp,
) {
    let (label, state_label) = (member.label(), member.state.label());
    let event =
        |weight, text| Event::seen(at, weight, text, vec![Location::Member { id: member.id }]);
    let problem = Problem::Member(member.id);
    let (weight, text) = match &member.state {
        MemberState::Healthy if previous.state == MemberState::NeverStarted => {
            return events
                .push(event(EventSeverity::Good, format!("{label} started for the first time")));
        }
        MemberState::Healthy => {
            let how = format!("recovered after {}", span(previous.since, at));
            let text = format!("{label} {how} (was: {})", previous.state.label());
            return events.end(&problem, how, event(EventSeverity::Good, text));
        }
        MemberState::Unreachable { has_peer_contact: true, .. } => (
            EventSeverity::Info,
            format!("{label} is unreachable from here, but its peers can reach it"),
        ),
        MemberState::NotReady { .. } => {
            (EventSeverity::Warning, format!("{label} is {state_label}"))
        }
        MemberState::Impaired { .. } => (EventSeverity::Warning, format!("{label}: {state_label}")),
        MemberState::AccessDenied { refusal, .. } => {
            (EventSeverity::Warning, format!("cannot access {label}: {}", refusal.label()))
        }
        _ => (EventSeverity::Critical, format!("{label} is {state_label}")),
    };
    events.begin(problem, event(weight, text));
}
