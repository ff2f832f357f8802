//! Decides which recorded events a restore applies to its base backup.
//!
//! The resolver has already kept the plan within one timeline. Fingerprints are compared again here, because an agent that was paused
//! can still upload a delta after the cluster has been rolled back.

use jiff::Timestamp;
use quorate_proto::mvccpb::Event;

use super::remnants::Remnants;
use super::resolver::{Plan, Stop};
use crate::error::BackupError;
use crate::format::delta::{Batch, Delta, DeltaName, by_revision};
use crate::format::fingerprint::{Fingerprint, Tail};
use crate::snapshot::History;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error("it belongs to another history: revision {0} differs")]
    OtherHistory(i64),
    #[error("revision {0} is missing")]
    Gap(i64),
    #[error("the recorded times around {0} are out of order or in the future")]
    ClockJump(Timestamp),
}

pub struct Replay {
    stop: Stop,
    revision: i64,
    /// The fingerprints (hashes of the events) of the last revisions applied.
    tail: Tail,
    /// What compaction has left of the base's last revisions.
    remnants: Remnants,
    as_of: Timestamp,
    /// The first change that is dated after the stop time, once it has been read.
    after_stop: Option<NextChange>,
}

#[derive(Clone, Copy)]
struct NextChange {
    at_ms: i64,
    /// No agent was connected when it happened, so it may be much older than `at_ms`.
    is_late: bool,
}

impl Replay {
    /// `base` is the content of the plan's base backup.
    pub fn new(plan: &Plan, base: &dyn History) -> Result<Self, BackupError> {
        // The manifest may also have the fingerprints of revisions that the snapshot has lost to compaction.
        let watched = plan.base.lineage.iter().flat_map(|lineage| lineage.tail.as_slice());
        let tail = watched.chain(base.tail()?.as_slice()).copied().collect();
        let remnants = Remnants::of(base)?;
        let (revision, as_of) = (plan.base.snapshot.revision, plan.base.captured_at());
        Ok(Self { stop: plan.stop, revision, tail, remnants, as_of, after_stop: None })
    }

    /// Starts after a delta that is not read, so the later ones are compared only with each other.
    pub(super) fn after(plan: &Plan, unread: &DeltaName) -> Self {
        Self {
            stop: plan.stop,
            revision: unread.last,
            tail: Tail::default(),
            remnants: Remnants::none(),
            as_of: unread.until,
            after_stop: None,
        }
    }

    /// The last revision applied.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// When the agent saw that revision.
    pub fn as_of(&self) -> Timestamp {
        self.as_of
    }

    /// Whether an agent was watching at the stop time, and saw the next change only after it.
    pub fn was_watched_at_stop(&self) -> bool {
        self.after_stop.is_some_and(|next| !next.is_late)
    }

    /// Returns the events of one part of a delta object that are to be applied, in order.
    pub fn feed<'a>(&mut self, delta: &'a Delta) -> Result<Vec<&'a Event>, ReplayError> {
        let mut applied = Vec::new();
        if self.has_reached_revision() {
            return Ok(applied);
        }
        delta.previous.iter().try_for_each(|previous| self.check_history(previous))?;
        if let Some(revision) = self.remnants.contradiction(delta) {
            return Err(ReplayError::OtherHistory(revision));
        }
        for batch in &delta.batches {
            for events in by_revision(&batch.events) {
                if self.advance(batch, Fingerprint::of(events))? {
                    applied.extend(events);
                }
            }
        }
        Ok(applied)
    }

    /// Returns whether the target is reached. Call after the last part of each object. `latest` is the latest plausible
    /// time: a change dated after it indicates a wrong clock.
    pub fn is_done(&self, object: &DeltaName, latest: Timestamp) -> Result<bool, ReplayError> {
        match (self.stop, self.after_stop) {
            (Stop::Time(time), Some(next)) => {
                let is_clock_wrong = object.until <= time || next.at_ms > latest.as_millisecond();
                if is_clock_wrong { Err(ReplayError::ClockJump(time)) } else { Ok(true) }
            }
            _ if self.has_reached_revision() => Ok(true),
            _ if self.revision < object.last => Err(ReplayError::Gap(self.revision + 1)),
            _ => Ok(false),
        }
    }

    fn has_reached_revision(&self) -> bool {
        matches!(self.stop, Stop::Revision(stop) if self.revision >= stop)
    }

    fn check_history(&self, fingerprint: &Fingerprint) -> Result<(), ReplayError> {
        match self.tail.contradicts(fingerprint) {
            true => Err(ReplayError::OtherHistory(fingerprint.revision)),
            false => Ok(()),
        }
    }

    /// Returns whether to apply one revision, and advances to it if so. Skips a revision that is already applied or
    /// lies beyond the target.
    fn advance(&mut self, batch: &Batch, fingerprint: Fingerprint) -> Result<bool, ReplayError> {
        // Deltas overlap the base, and each other if two agents recorded at once.
        if fingerprint.revision <= self.revision || self.has_reached_revision() {
            return self.check_history(&fingerprint).map(|()| false);
        }
        let is_next = fingerprint.revision == self.revision + 1;
        match self.stop {
            Stop::Time(time)
                if batch.at_ms > time.as_millisecond()
                    && (is_next || self.after_stop.is_some()) =>
            {
                self.after_stop
                    .get_or_insert(NextChange { at_ms: batch.at_ms, is_late: batch.is_late });
                return Ok(false);
            }
            // This change is dated by the stop time, although an earlier revision is dated after it.
            Stop::Time(time) if !is_next && self.after_stop.is_some() => {
                return Err(ReplayError::ClockJump(time));
            }
            _ if !is_next => return Err(ReplayError::Gap(self.revision + 1)),
            _ => {}
        }
        self.tail.push(fingerprint);
        (self.revision, self.after_stop) = (fingerprint.revision, None);
        self.as_of = Timestamp::from_millisecond(batch.at_ms).unwrap_or(self.as_of);
        Ok(true)
    }
}
