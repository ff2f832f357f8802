//! The text and style of one cell of the member table.

use std::time::Duration;

use ratatui::style::Style;

use quorate_cluster::model::{MemberSnapshot, MemberState, Role, Value};

use super::columns::{Column, STATE_WIDTH};
use crate::style::{Appearance, ago, bytes, count, milliseconds, percent};

/// The STATE cell: the role of a healthy member, otherwise the problem and its duration.
pub fn state_word(member: &MemberSnapshot, width: usize) -> String {
    let state = &member.state;
    let word = match state {
        MemberState::Well => member.role.last().map_or("up", |role| role.word()),
        MemberState::Unreachable { .. } => "unreachable",
        MemberState::NeverStarted if width < STATE_WIDTH => "not started",
        state => state.word(),
    };
    match state.silence().map(|since| format!("{word} {}", ago(since))) {
        // In a narrow column, drop the duration.
        Some(text) if text.len() <= width => text,
        _ => word.to_owned(),
    }
}

/// The symbol before a member's name.
pub fn mark(member: &MemberSnapshot, look: &Appearance) -> (&'static str, Style) {
    let (symbols, theme) = (&look.symbols, &look.theme);
    match &member.state {
        MemberState::Well => (symbols.good, theme.good),
        MemberState::Impaired { .. } | MemberState::RefusesUs { .. } => {
            (symbols.warning, theme.warning)
        }
        MemberState::Dead { .. } | MemberState::Hung { .. } | MemberState::Lost { .. } => {
            (symbols.critical, theme.critical)
        }
        MemberState::Unreachable { .. } => (symbols.unsure, theme.info),
        // Undecided until a peer has been polled.
        MemberState::Silent { .. } => (symbols.stale, theme.quiet),
        MemberState::NeverStarted | MemberState::NotAsked => (symbols.waiting, theme.quiet),
    }
}

/// The text of any cell except the database bar.
pub fn text(column: Column, member: &MemberSnapshot, look: &Appearance) -> (String, Style) {
    let theme = &look.theme;
    let is_down = !member.state.is_reached();
    let plain = if is_down { theme.quiet } else { theme.text };
    let slow =
        |value: &Value<Duration>, limit_ms| latency(value, Duration::from_millis(limit_ms), look);
    match column {
        Column::Name => (member.label(), if is_down { theme.quiet } else { theme.strong }),
        Column::State => (state_word(member, STATE_WIDTH), state_style(member, look)),
        Column::Id => (member.id.to_string(), theme.quiet),
        Column::Version => (figure(&member.version, look, String::clone), plain),
        Column::Term => (figure(&member.term, look, |n| n.to_string()), plain),
        Column::Index => {
            let index = member.applied_index.clone().or(|| member.commit_index.clone());
            (figure(&index, look, |n| count(*n)), plain)
        }
        Column::Lag => lag(&member.lag, look),
        Column::InUse => (figure(&member.db_in_use, look, |n| bytes(*n)), plain),
        Column::Size => (figure(&member.db_size, look, |n| bytes(*n)), plain),
        Column::Quota => (figure(&member.db_quota, look, |n| bytes(*n)), plain),
        Column::Alarms => alarms(member, look),
        Column::Fsync => slow(&member.fsync_p99, 500),
        Column::RoundTrip => slow(&member.round_trip, 500),
        Column::Read => slow(&member.linearizable_read, 500),
        Column::Endpoint => (member.endpoint.clone().unwrap_or_default(), theme.quiet),
        Column::Database => (share(member).map_or_else(String::new, percent), plain),
    }
}

/// The database size as a fraction of the quota.
fn share(member: &MemberSnapshot) -> Option<f64> {
    let (size, quota) = (*member.db_size.last()?, *member.db_quota.last()?);
    (quota > 0).then(|| size as f64 / quota as f64)
}

/// The sort key of a numeric column.
pub fn number(column: Column, member: &MemberSnapshot) -> Option<f64> {
    let size = |value: &Value<u64>| value.last().map(|number| *number as f64);
    let time = |value: &Value<Duration>| value.known().map(Duration::as_secs_f64);
    match column {
        Column::Term => size(&member.term),
        Column::Index => size(&member.applied_index).or_else(|| size(&member.commit_index)),
        Column::Lag => size(&member.lag),
        Column::Database => share(member),
        Column::InUse => size(&member.db_in_use),
        Column::Size => size(&member.db_size),
        Column::Quota => size(&member.db_quota),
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
pub fn figure<T>(value: &Value<T>, look: &Appearance, text: impl Fn(&T) -> String) -> String {
    match value {
        Value::Known(known) => text(known),
        Value::Stale { value, .. } => format!("{}{}", look.symbols.stale, text(value)),
        Value::Unknown(_) => look.symbols.unknown.into(),
    }
}

fn state_style(member: &MemberSnapshot, look: &Appearance) -> Style {
    match (&member.state, member.role.known()) {
        (MemberState::Well, Some(Role::Leader)) => look.theme.strong,
        (MemberState::Well, _) => look.theme.text,
        _ => mark(member, look).1,
    }
}

fn lag(lag: &Value<u64>, look: &Appearance) -> (String, Style) {
    match lag.known() {
        Some(entries @ 0..10_000) => (count(*entries), look.theme.text),
        Some(entries @ 10_000..1_000_000) => (format!("{}k", entries / 1000), look.theme.warning),
        Some(_) => (">999k".into(), look.theme.warning),
        None => (look.symbols.unknown.into(), look.theme.quiet),
    }
}

/// Shows only fresh latencies. A latency from before a member went down is of no use.
fn latency(value: &Value<Duration>, limit: Duration, look: &Appearance) -> (String, Style) {
    match value.known() {
        Some(took) if *took > limit => (milliseconds(*took), look.theme.warning),
        Some(took) => (milliseconds(*took), look.theme.text),
        None => (look.symbols.unknown.into(), look.theme.quiet),
    }
}

fn alarms(member: &MemberSnapshot, look: &Appearance) -> (String, Style) {
    let text = figure(&member.alarms, look, |alarms| match alarms.as_slice() {
        [] => "none".to_owned(),
        raised => raised.iter().map(|alarm| alarm.word()).collect::<Vec<_>>().join(","),
    });
    let is_raised = member.alarms.last().is_some_and(|alarms| !alarms.is_empty());
    (text, if is_raised { look.theme.critical } else { look.theme.quiet })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::{Colours, ThemeName};
    use quorate_cluster::model::AlarmKind;

    /// An unresponsive member's alarm is marked as stale like any other value, and keeps its colour.
    #[test]
    fn an_old_alarm_is_marked() {
        let look = Appearance::new(ThemeName::Dark, Colours::Many, true);
        let mut member = quorate_cluster::model::samples::healthy().members.remove(0);
        member.alarms = Value::Known(vec![AlarmKind::Nospace]);
        let (now, style) = alarms(&member, &look);
        member.alarms =
            Value::Stale { value: vec![AlarmKind::Nospace], age: Duration::from_secs(9) };
        assert_eq!(alarms(&member, &look), (format!("{}{now}", look.symbols.stale), style));
    }
}
