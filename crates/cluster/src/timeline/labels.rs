//! The wording of member events and durations. `timeline.rs` decides when an event occurs.

use jiff::{SignedDuration, Timestamp};

use super::{Known, Weight};
use crate::model::{MemberSnapshot, MemberState};

/// The event for a member whose state has changed.
pub(super) fn change(member: &MemberSnapshot, known: &Known, at: Timestamp) -> (Weight, String) {
    let (label, word) = (member.label(), member.state.word());
    let lasted = || format_duration(at.duration_since(known.since));
    match &member.state {
        MemberState::Well if known.state == MemberState::NeverStarted => {
            (Weight::Good, format!("{label} started for the first time"))
        }
        MemberState::Well => {
            let was = known.state.word();
            (Weight::Good, format!("{label} recovered after {} (was: {was})", lasted()))
        }
        MemberState::Unreachable { is_heard: true, .. } => {
            (Weight::Info, format!("{label} is unreachable from here, but its peers can reach it"))
        }
        MemberState::Impaired { .. } => (Weight::Warning, format!("{label}: {word}")),
        MemberState::RefusesUs { refusal, .. } => {
            (Weight::Warning, format!("cannot access {label}: {}", refusal.word()))
        }
        _ => (Weight::Critical, format!("{label} is {word}")),
    }
}

/// Formats a duration in a single unit.
pub(super) fn format_duration(span: SignedDuration) -> String {
    crate::text::short_duration(span.unsigned_abs())
}
