//! The labels and values of one member's details, for the screen and for its export.

use std::time::Duration;

use jiff::Timestamp;
use quorate_observe::{
    Address, Contact, Measure, MemberSnapshot, MemberState, Origin, PeerContact, PeerReport, Value,
};
use ratatui::style::Style;

use super::members::{mark, percentile_window, severity};
use crate::app::World;
use crate::style::{bytes, count, milliseconds, rate, short_age};

#[derive(Clone)]
pub struct Field {
    pub label: &'static str,
    pub value: String,
    /// The symbol and colour that the overview gives this value.
    pub mark: Option<(&'static str, Style)>,
}

impl Field {
    pub fn new(label: &'static str, value: impl Into<String>) -> Self {
        Self { label, value: value.into(), mark: None }
    }
}

pub struct Details<'a> {
    pub world: &'a World,
    pub member: &'a MemberSnapshot,
}

impl Details<'_> {
    pub fn identity(&self) -> Vec<Field> {
        let member = self.member;
        let mut fields = vec![self.state()];
        // Peers report only while the member does not respond.
        fields.extend(member.peer_reports.iter().map(|report| self.peer(report)));
        fields.extend(member.addresses.iter().map(|address| self.address(address)));
        let voter = if member.is_learner { "no (learner)" } else { "yes" };
        let started =
            self.value(&member.started, |at| format!("{} ago", self.world.short_age(*at)));
        fields.extend([
            Field::new("role", self.value(&member.role, |role| role.label().into())),
            Field::new("id", member.id.to_string()),
            Field::new("voter", voter),
            Field::new("client URLs", joined(&member.client_urls)),
            Field::new("peer URLs", joined(&member.peer_urls)),
            Field::new("version", self.value(&member.version, String::clone)),
            Field::new("storage version", self.value(&member.storage_version, String::clone)),
            Field::new("started", started),
            Field::new("certificate", self.value(&member.certificate_ends, |at| self.expiry(*at))),
        ]);
        fields
    }

    pub fn metrics(&self) -> Vec<Field> {
        let (member, look) = (self.member, &self.world.look);
        let time = |value: &Value<Duration>| self.value(value, |took| exact(*took));
        let size = |value: &Value<u64>| self.value(value, |n| bytes(*n));
        let number = |value: &Value<u64>| self.value(value, |n| count(*n));
        let rated = |measure, label, value| {
            let severity = severity(measure, member, self.world);
            Field { label, value, mark: severity.map(|severity| look.severity_sign(severity)) }
        };
        let leader = self.value(&member.leader, |leader| match leader {
            None => "none".into(),
            Some(id) if *id == member.id => "this member".into(),
            Some(id) => self.world.cluster.label_of(*id),
        });
        let alarms = self.value(&member.alarms, |alarms| {
            joined(&Vec::from_iter(alarms.iter().map(|alarm| alarm.label().to_owned())))
        });
        let window = percentile_window(std::iter::once(member));
        let writes = self.value(&member.puts_per_second, |n| format!("{} puts/s", rate(*n)));
        let files = format!("{} of {}", number(&member.open_files), number(&member.files_limit));
        vec![
            Field::new("term", number(&member.term)),
            Field::new("leader", leader),
            Field::new("commit index", number(&member.commit_index)),
            Field::new("applied index", number(&member.applied_index)),
            rated(Measure::Lag, "lag", self.value(&member.lag, |n| behind(*n))),
            Field::new("revision", self.value(&member.revision, |n| count(n.unsigned_abs()))),
            Field::new("in use", size(&member.db_in_use)),
            Field::new("database file", size(&member.db_size)),
            Field::new("quota", size(&member.db_quota)),
            Field::new("alarms", alarms),
            rated(Measure::Fsync, "WAL fsync p99", time(&member.fsync_p99)),
            rated(Measure::Commit, "commit p99", time(&member.commit_p99)),
            Field::new("p99 window", window.as_deref().unwrap_or("none")),
            Field::new("writes", writes),
            Field::new("memory", size(&member.memory)),
            rated(Measure::OpenFiles, "open files", files),
            Field::new("slow applies", number(&member.slow_applies)),
            Field::new("round trip", time(&member.round_trip)),
            rated(Measure::Read, "linearizable read", time(&member.linearizable_read)),
        ]
    }

    /// Formats a value, with its age if it is stale.
    fn value<T>(&self, value: &Value<T>, text: impl Fn(&T) -> String) -> String {
        match value {
            Value::Known(known) => text(known),
            Value::Stale { value, age } => format!("{}  ({} ago)", text(value), short_age(*age)),
            Value::Unknown(reason) => format!("unknown: {reason}"),
        }
    }

    fn state(&self) -> Field {
        let state = &self.member.state;
        let mut value = match state {
            MemberState::Healthy => "healthy".into(),
            MemberState::Impaired { fault } => {
                format!("degraded: {}", fault.label())
            }
            MemberState::AccessDenied { refusal, reason } => {
                format!("{}: {} ({reason}). {}", state.label(), refusal.label(), refusal.advice())
            }
            state => state.label().to_owned(),
        };
        value.extend(state.silence().map(|since| format!(" for {}", short_age(since))));
        let mark = (*state != MemberState::Healthy).then(|| mark(self.member, self.world));
        Field { label: "state", value, mark }
    }

    fn address(&self, address: &Address) -> Field {
        let origin = match address.origin {
            Origin::Given => "configured",
            Origin::Advertised => "advertised",
            Origin::PeerHost => "derived from peer URL",
        };
        let contact = match &address.contact {
            Contact::Answers => "responding",
            Contact::NotPolled => "not polled",
            Contact::Fails { reason, .. } => reason,
        };
        Field::new("address", format!("{} ({origin}): {contact}", address.url))
    }

    fn peer(&self, report: &PeerReport) -> Field {
        let contact = match report.contact {
            PeerContact::InContact => "in contact with this member".into(),
            PeerContact::HasLost { since } => {
                format!("lost contact {} ago", short_age(since))
            }
            PeerContact::CannotTell => "unknown".into(),
        };
        Field::new("peer", format!("{}: {contact}", self.world.cluster.label_of(report.peer)))
    }

    fn expiry(&self, at: Timestamp) -> String {
        if at > self.world.now {
            format!("expires in {}", self.world.short_age(at))
        } else {
            format!("expired {} ago", self.world.short_age(at))
        }
    }
}

fn joined(items: &[String]) -> String {
    if items.is_empty() { "none".into() } else { items.join(", ") }
}

/// The lag is approximate, because members are not sampled at the same instant.
fn behind(n_entries: u64) -> String {
    match n_entries {
        0 => "none".into(),
        1 => "about 1 entry".into(),
        n => format!("about {} entries", count(n)),
    }
}

/// Shows tenths of a millisecond, which would flicker too much in the table.
fn exact(took: Duration) -> String {
    let ms = took.as_secs_f64() * 1e3;
    if ms < 9.95 { format!("{ms:.1} ms") } else { milliseconds(took) }
}
