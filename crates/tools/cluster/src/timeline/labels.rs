//! The wording of member events. `timeline.rs` decides when an event occurs.

use jiff::Timestamp;

use super::{EventSeverity, PreviousMember};
use crate::model::{MemberSnapshot, MemberState};
use crate::text::short_duration;

/// The event for a member whose state has changed.
pub(super) fn state_change_event(
    member: &MemberSnapshot,
    previous: &PreviousMember,
    at: Timestamp,
) -> (EventSeverity, String) {
    let (label, state_label) = (member.label(), member.state.label());
    let lasted = || short_duration(at.duration_since(previous.since).unsigned_abs());
    match &member.state {
        MemberState::Healthy if previous.state == MemberState::NeverStarted => {
            (EventSeverity::Good, format!("{label} started for the first time"))
        }
        MemberState::Healthy => {
            let was = previous.state.label();
            (EventSeverity::Good, format!("{label} recovered after {} (was: {was})", lasted()))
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
    }
}
