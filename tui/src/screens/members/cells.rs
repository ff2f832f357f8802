//! Formats a member's values as the text, style and sort key of the member table's cells.

use std::time::Duration;

use ratatui::style::Style;

use quorate_observe::{Contact, MemberSnapshot, MemberState, Role, Value};

use super::columns::{Column, STATE_WIDTH};
use super::rating::{mark, severity};
use crate::app::World;
use crate::style::{Appearance, bytes, count, milliseconds, percent, short_age};

/// The STATE cell: the role of a healthy member, otherwise the problem and its duration.
pub fn state_label(member: &MemberSnapshot, width: usize) -> String {
    let state = &member.state;
    let label = match state {
        MemberState::Healthy => member.role.last().map_or("up", |role| role.label()),
        MemberState::Unreachable { .. } => "unreachable",
        MemberState::NeverStarted if width < STATE_WIDTH => "not started",
        state => state.label(),
    };
    match state.silence().map(|since| format!("{label} {}", short_age(since))) {
        // In a narrow column, drop the duration.
        Some(text) if text.len() <= width => text,
        _ => label.to_owned(),
    }
}

/// Why a member is unhealthy.
pub fn problem(member: &MemberSnapshot) -> Option<String> {
    match &member.state {
        MemberState::Healthy | MemberState::NotPolled => None,
        MemberState::NeverStarted => Some("added but never started".into()),
        MemberState::Impaired { fault } => Some(fault.label().to_owned()),
        MemberState::AccessDenied { refusal, .. } => Some(refusal.label().to_owned()),
        state => {
            let failed = member.addresses.iter().find_map(|address| match &address.contact {
                Contact::Fails { reason, .. } => Some(reason.clone()),
                Contact::Answers | Contact::NotPolled => None,
            });
            failed.or_else(|| Some(state.label().to_owned()))
        }
    }
}

/// The text of any cell except the database gauge.
pub fn text(column: Column, member: &MemberSnapshot, world: &World) -> (String, Style) {
    let (look, theme) = (&world.look, &world.look.theme);
    let is_down = !member.state.is_reached();
    let plain = if is_down { theme.quiet } else { theme.text };
    // Only fresh values are shown. A latency from before a member went down is of no use.
    let rated = |text: Option<String>| {
        let severity = column.measure().and_then(|measure| severity(measure, member, world));
        let style = severity.map_or(theme.text, |severity| look.severity_sign(severity).1);
        text.map_or_else(|| (look.symbols.unknown.into(), theme.quiet), |text| (text, style))
    };
    let latency = |value: &Value<Duration>| rated(value.known().copied().map(milliseconds));
    match column {
        Column::Name => (member.label(), if is_down { theme.quiet } else { theme.strong }),
        Column::State => (state_label(member, STATE_WIDTH), state_style(member, world)),
        Column::Id => (member.id.to_string(), theme.quiet),
        Column::Version => (value_text(&member.version, look, String::clone), plain),
        Column::Term => (value_text(&member.term, look, |n| n.to_string()), plain),
        Column::Index => {
            let index = member.applied_index.clone().or(|| member.commit_index.clone());
            (value_text(&index, look, |n| count(*n)), plain)
        }
        Column::Lag => rated(member.lag.known().copied().map(lag)),
        Column::InUse => (value_text(&member.db_in_use, look, |n| bytes(*n)), plain),
        Column::Size => (value_text(&member.db_size, look, |n| bytes(*n)), plain),
        Column::Quota => (value_text(&member.db_quota, look, |n| bytes(*n)), plain),
        Column::Alarms => alarms(member, look),
        Column::Fsync => latency(&member.fsync_p99),
        Column::RoundTrip => latency(&member.round_trip),
        Column::Read => latency(&member.linearizable_read),
        Column::Endpoint => (member.endpoint.clone().unwrap_or_default(), theme.quiet),
        Column::Database => (quota_share(member).map_or_else(String::new, percent), plain),
    }
}

/// The database size as a fraction of the quota.
pub fn quota_share(member: &MemberSnapshot) -> Option<f64> {
    let (size, quota) = (*member.db_size.last()?, *member.db_quota.last()?);
    (quota > 0).then(|| size as f64 / quota as f64)
}

/// The sort key of a numeric column.
pub fn number(column: Column, member: &MemberSnapshot) -> Option<f64> {
    let integer = |value: &Value<u64>| value.last().map(|number| *number as f64);
    let time = |value: &Value<Duration>| value.known().map(Duration::as_secs_f64);
    match column {
        Column::Term => integer(&member.term),
        Column::Index => integer(&member.applied_index).or_else(|| integer(&member.commit_index)),
        Column::Lag => integer(&member.lag),
        Column::Database => quota_share(member),
        Column::InUse => integer(&member.db_in_use),
        Column::Size => integer(&member.db_size),
        Column::Quota => integer(&member.db_quota),
        Column::Fsync => time(&member.fsync_p99),
        Column::RoundTrip => time(&member.round_trip),
        Column::Read => time(&member.linearizable_read),
        Column::Name
        | Column::State
        | Column::Id
        | Column::Version
        | Column::Alarms
        | Column::Endpoint => None,
    }
}

/// Formats a value as fresh, stale (marked) or unknown.
pub fn value_text<T>(value: &Value<T>, look: &Appearance, text: impl Fn(&T) -> String) -> String {
    match value {
        Value::Known(known) => text(known),
        Value::Stale { value, .. } => format!("{}{}", look.symbols.stale, text(value)),
        Value::Unknown(_) => look.symbols.unknown.into(),
    }
}

pub fn state_style(member: &MemberSnapshot, world: &World) -> Style {
    match (&member.state, member.role.known()) {
        (MemberState::Healthy, Some(Role::Leader)) => world.look.theme.title,
        (MemberState::Healthy, _) => world.look.theme.text,
        _ => mark(member, world).1,
    }
}

fn lag(entries: u64) -> String {
    match entries {
        0..10_000 => count(entries),
        10_000..1_000_000 => format!("{}k", entries / 1000),
        _ => ">999k".into(),
    }
}

fn alarms(member: &MemberSnapshot, look: &Appearance) -> (String, Style) {
    let text = value_text(&member.alarms, look, |alarms| match alarms.as_slice() {
        [] => "none".to_owned(),
        raised => raised.iter().map(|alarm| alarm.label()).collect::<Vec<_>>().join(","),
    });
    let is_raised = member.alarms.last().is_some_and(|alarms| !alarms.is_empty());
    (text, if is_raised { look.theme.critical } else { look.theme.quiet })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::{Colours, ThemeName};
    use quorate_observe::AlarmKind;

    /// An unresponsive member's alarm is marked as stale like any other value, and keeps its colour.
    #[test]
    fn an_old_alarm_is_marked() {
        let look = Appearance::new(ThemeName::Dark, Colours::Many, true);
        let mut member = quorate_observe::samples::healthy().members.remove(0);
        member.alarms = Value::Known(vec![AlarmKind::Nospace]);
        let (now, style) = alarms(&member, &look);
        member.alarms =
            Value::Stale { value: vec![AlarmKind::Nospace], age: Duration::from_secs(9) };
        assert_eq!(alarms(&member, &look), (format!("{}{now}", look.symbols.stale), style));
    }
}
