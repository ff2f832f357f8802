//! Compares a delta with the last revisions of a base backup when compaction has already removed some of their events.
//!
//! A backup that was taken right after a compaction has no complete revision whose fingerprint could be compared.
//! Without this check, a restore could apply a delta from before a rollback to such a backup, if a paused agent
//! uploaded that delta late.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use quorate_proto::mvccpb::Event;
use quorate_proto::mvccpb::event::EventType;

use crate::error::Result;
use crate::format::delta::{Delta, revision};
use crate::format::fingerprint::{Fingerprint, TAIL_LENGTH};
use crate::snapshot::History;

/// Fingerprints of the events that compaction has left in the base backup's last revisions.
pub(super) struct Remnants {
    /// The base's last revisions that are compacted, ending at the compact revision. Empty unless the compaction was
    /// recent.
    revisions: RangeInclusive<i64>,
    by_revision: BTreeMap<i64, Fingerprint>,
}

impl Remnants {
    pub(super) fn none() -> Self {
        Self { revisions: RangeInclusive::new(1, 0), by_revision: BTreeMap::new() }
    }

    pub(super) fn of(base: &dyn History) -> Result<Self> {
        let revisions = (base.revision() - TAIL_LENGTH as i64).max(1) + 1..=base.compact_revision();
        let mut by_revision = BTreeMap::new();
        for at in revisions.clone() {
            by_revision.extend(base.fingerprint(at)?.map(|fingerprint| (at, fingerprint)));
        }
        Ok(Self { revisions, by_revision })
    }

    /// Returns a revision at which the delta contradicts the base backup, if there is one.
    pub(super) fn contradiction(&self, delta: &Delta) -> Option<i64> {
        if self.revisions.is_empty() || delta.after > self.revisions.end() + TAIL_LENGTH as i64 {
            return None;
        }
        // The base must have no event that the delta lacks, and must have every put that compaction keeps. So its
        // fingerprint may differ only by having fewer events than the `full` revision, or more than the `kept` puts.
        let base_has_extra = |full: &Fingerprint| {
            let base = self.by_revision.get(&full.revision);
            base.is_some_and(|base| base.n_events >= full.n_events && base != full)
        };
        let base_lacks = |kept: &Fingerprint| {
            let base = self.by_revision.get(&kept.revision);
            base.is_none_or(|base| base.n_events <= kept.n_events && base != kept)
        };
        let differing = delta.fingerprints().find(base_has_extra);
        differing
            .or_else(|| self.kept_puts(delta).into_iter().find(base_lacks))
            .map(|fingerprint| fingerprint.revision)
    }

    /// The fingerprints of the delta's puts that the compaction must have kept.
    fn kept_puts(&self, delta: &Delta) -> Vec<Fingerprint> {
        // If this delta ends before the compact revision, a later delta may have overwritten any of its keys, so none
        // of its puts has to survive.
        if delta.last() < *self.revisions.end() {
            return Vec::new();
        }
        let events = delta.batches.iter().flat_map(|batch| &batch.events);
        let (mut seen, mut kept) = (BTreeSet::new(), BTreeMap::<i64, Vec<Event>>::new());
        for event in events.rev().filter(|event| self.revisions.contains(&revision(event))) {
            let is_last_of_key = seen.insert(event.kv.as_ref().map(|kv| &kv.key[..]));
            if is_last_of_key && event.r#type() == EventType::Put {
                kept.entry(revision(event)).or_default().push(event.clone());
            }
        }
        kept.values_mut().for_each(|events| events.reverse());
        kept.values().map(|events| Fingerprint::of(events)).collect()
    }
}
