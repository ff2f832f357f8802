//! The ledger: one object per cluster, through which its agents agree on what the webhook has yet to hear.
//!
//! It is in the store, because etcd takes no writes during the faults that matter most. An agent that has a webhook
//! creates it. It holds no message text, because operators follow a message's advice, and whoever can write to the store
//! could change it.

use std::collections::BTreeSet;

use bytes::Bytes;
use jiff::{SignedDuration, Timestamp};
use quorate_advice::{Call, Hint};
use quorate_backup::notify::{Event, Kind};
use quorate_cluster::findings::Alert;
use serde::{Deserialize, Serialize};

const OUTBOX_MAX: usize = 32;
/// How many notices an agent keeps while it cannot write the ledger.
pub(super) const PENDING_MAX: usize = 64;
const RECENT_MAX: usize = 2 * PENDING_MAX;
/// A message that no webhook has accepted for this long is dropped.
const AGE_MAX: SignedDuration = SignedDuration::from_hours(24);
const HOST_BYTES_MAX: usize = 253;

/// Something that is reported when it begins, and when it ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Problem {
    Backups,
    Recording,
    /// A failure of the standby on this host, which the active agent's backups do not end.
    Standby(String),
    Cluster(Alert),
}

/// A notice becomes a message only if its effect changes the open problems, or if it has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Effect {
    None,
    Opens(Vec<Problem>),
    Closes(Vec<Problem>),
}

impl Effect {
    fn problems(&self) -> &[Problem] {
        match self {
            Self::None => &[],
            Self::Opens(problems) | Self::Closes(problems) => problems,
        }
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.problems().iter().any(|problem| other.problems().contains(problem))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Notice {
    /// Random.
    pub(super) id: u64,
    /// The host that raised it.
    pub(super) host: String,
    pub(super) kind: Kind,
    pub(super) time: Timestamp,
    pub(super) keys: Option<u64>,
    pub(super) keys_before_loss: Option<u64>,
    pub(super) effect: Effect,
    /// Whether this agent has posted it, which the ledger has yet to learn.
    #[serde(skip)]
    pub(super) is_posted: bool,
}

impl Notice {
    pub(super) fn of(event: &Event, host: &str, effect: Effect) -> Self {
        Self {
            id: rand::random(),
            host: host.to_owned(),
            kind: event.kind,
            time: event.time,
            keys: event.keys,
            keys_before_loss: event.keys_before_loss,
            effect,
            is_posted: false,
        }
    }

    /// The host, unless the store has other text in its place.
    pub(super) fn checked_host(&self) -> &str {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        if self.host.len() <= HOST_BYTES_MAX && self.host.bytes().all(is_allowed) {
            &self.host
        } else {
            "an unknown host"
        }
    }

    /// The message for a notice of another process. `doctor` is this agent's command line for it.
    pub(super) fn summary(&self, doctor: &str) -> Event {
        let message = match (self.kind, self.keys_before_loss.zip(self.keys)) {
            (Kind::KeyLoss, Some((before, keys))) => {
                format!("the key count went from {before} to {keys}")
            }
            _ => format!("reported by the agent on {}", self.checked_host()),
        };
        let start = Hint::from("For the details and the fix, run ");
        let hint = match self.kind {
            Kind::NoQuorum
            | Kind::MemberDown
            | Kind::AlarmRaised
            | Kind::SpaceLow
            | Kind::CertificateExpiring => Some(start.then(format!("`{doctor}`."))),
            Kind::BackupFailed
            | Kind::RecordingFailed
            | Kind::StoreFailed
            | Kind::CheckFailed
            | Kind::DrillFailed
            | Kind::DefragFailed
            | Kind::NewTimeline
            | Kind::KeyLoss
            | Kind::TwoClusters => {
                Some(start.code(Call::new(["backup", "status"]).with_store()).then("."))
            }
            _ => None,
        };
        Event {
            hint,
            time: self.time,
            keys: self.keys,
            keys_before_loss: self.keys_before_loss,
            ..Event::new(self.kind, message)
        }
    }
}

/// The right to post the first message. It changes with each attempt, so one that stays is a dead agent's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claim {
    /// Random for each process.
    pub(super) process: u64,
    pub(super) n_attempts: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    pub(super) open: BTreeSet<Problem>,
    /// The messages to post, oldest first.
    pub(super) outbox: Vec<Notice>,
    pub(super) claim: Option<Claim>,
    /// The IDs of the last notices, so that a write with an unknown outcome can be repeated.
    recent: Vec<u64>,
}

impl Ledger {
    pub(super) fn object(cluster_id: u64) -> String {
        format!("{cluster_id:x}/alerts.json")
    }

    pub(super) fn encode(&self) -> Bytes {
        serde_json::to_vec_pretty(self).expect("a ledger is plain data").into()
    }

    /// `None` if it is damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }

    /// Adding the same notices again changes nothing.
    pub(super) fn add(&mut self, notices: &[Notice]) {
        let new = Vec::from_iter(notices.iter().filter(|it| !self.recent.contains(&it.id)));
        let mut has_changed = false;
        for notice in &new {
            if self.apply(&notice.effect) {
                has_changed = true;
                self.outbox.push(Notice::clone(notice));
            }
        }
        // A repeated failure must not cost a write.
        if has_changed {
            self.recent.extend(new.iter().map(|notice| notice.id));
            self.recent.drain(..self.recent.len().saturating_sub(RECENT_MAX));
        }
        self.outbox.retain(|queued| !notices.iter().any(|it| it.is_posted && it.id == queued.id));
    }

    /// Returns whether that is news.
    fn apply(&mut self, effect: &Effect) -> bool {
        let n_open = self.open.len();
        match effect {
            Effect::None => return true,
            Effect::Opens(problems) => self.open.extend(problems.iter().cloned()),
            Effect::Closes(problems) => self.open.retain(|open| !problems.contains(open)),
        }
        self.open.len() != n_open
    }

    /// Drops the oldest messages that no webhook accepts. Their problems are raised again if they last.
    pub(super) fn expire(&mut self, now: Timestamp) {
        while let Some(oldest) = self.outbox.first()
            && (self.outbox.len() > OUTBOX_MAX || now.duration_since(oldest.time) > AGE_MAX)
        {
            if let Effect::Opens(problems) = self.outbox.remove(0).effect {
                self.open.retain(|open| !problems.contains(open));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notice(id: u64, effect: fn(Vec<Problem>) -> Effect) -> Notice {
        let event = Event::new(Kind::NoQuorum, "quorum lost");
        let effect = effect(vec![Problem::Cluster(Alert::NoQuorum)]);
        Notice { id, ..Notice::of(&event, "cp1", effect) }
    }

    fn queued(ledger: &Ledger) -> Vec<u64> {
        ledger.outbox.iter().map(|notice| notice.id).collect()
    }

    #[test]
    fn the_text_of_a_message_is_not_stored() {
        let mut ledger = Ledger::default();
        ledger.add(&[notice(1, Effect::Opens)]);
        let stored = String::from_utf8(ledger.encode().to_vec()).unwrap();
        assert!(stored.contains("no_quorum") && !stored.contains("quorum lost"), "{stored}");
    }

    #[test]
    fn a_repeated_write_queues_nothing_twice() {
        let mut ledger = Ledger::default();
        ledger.add(&[notice(1, Effect::Opens)]);
        let batch = [notice(2, Effect::Opens), notice(3, Effect::Closes)];
        for _ in 0..2 {
            ledger.add(&batch);
            ledger = Ledger::decode(&ledger.encode()).unwrap();
            assert_eq!(queued(&ledger), [1, 3]);
        }
    }

    #[test]
    fn what_was_posted_without_the_store_is_not_queued_but_still_ends() {
        let mut ledger = Ledger::default();
        let posted = Notice { is_posted: true, ..notice(1, Effect::Opens) };
        ledger.add(&[posted, notice(2, Effect::Closes)]);
        assert_eq!(queued(&ledger), [2]);
    }

    #[test]
    fn a_problem_that_nobody_heard_of_is_raised_again() {
        let mut ledger = Ledger::default();
        ledger.add(&[notice(1, Effect::Opens)]);
        ledger.expire(Timestamp::now());
        assert_eq!(queued(&ledger), [1]);
        ledger.expire(Timestamp::now() + SignedDuration::from_hours(25));
        ledger.add(&[notice(2, Effect::Opens)]);
        assert_eq!(queued(&ledger), [2]);
    }
}
