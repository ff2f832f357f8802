//! Decides whether a new snapshot continues a timeline. `Evidence` collects the fingerprints, hashes and Raft position
//! that the store has for the timeline's last revisions, and compares the snapshot with them.
//!
//! A timeline is one unbroken history of a cluster. A fingerprint is a hash of one revision's events, and a tail is the
//! fingerprints of the last few revisions.

use std::collections::BTreeSet;

use crate::catalogue::{Catalogue, read_parts};
use crate::error::Result;
use crate::format::delta::Delta;
use crate::format::encryption::Keys;
use crate::format::fingerprint::{Fingerprint, RowHash, StateDigest, TAIL_LENGTH, Tail};
use crate::snapshot::History;
use crate::store::SnapshotStore;

/// How many of the newest backups a snapshot is compared with. The older ones locate a fork more precisely.
const BACKUPS_COMPARED: usize = 4;

#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The highest revision of any object in the timeline, including unusable objects. 0 for an empty timeline.
    pub tip: i64,
    /// Fingerprints that cover all events of their revision.
    complete: BTreeSet<Fingerprint>,
    /// Fingerprints of revisions that may have lost events to compaction.
    samples: BTreeSet<Fingerprint>,
    /// The HashKV of each backup at the highest backed-up revision. The hashes differ if the backups' compact revisions
    /// differ. All are kept, because the backups' dates do not reliably show which compact revision is current.
    pub kv_hashes: Vec<KvHash>,
    /// The highest backed-up revision, and its number of keys.
    n_keys: Option<(i64, u64)>,
    /// The highest backed-up revision, and a digest of its live keys.
    pub(super) state: Option<(i64, (RowHash, StateDigest))>,
    /// The newest backup's revision and Raft index.
    raft_position: Option<(i64, u64)>,
    /// An agent records this timeline, so deltas beyond `tip` may still arrive.
    is_recorded: bool,
    /// The newest fingerprints of a watch that followed this timeline while the snapshot was taken.
    pub(super) watched: Option<Tail>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvHash {
    pub revision: i64,
    pub compact_revision: i64,
    pub hash: u32,
}

/// How much of a timeline a snapshot shares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overlap {
    /// The highest revision that is equal in the snapshot and the timeline, below their first difference.
    pub shared: Option<i64>,
    pub is_contradicted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    Continued,
    /// Compaction has removed the evidence, which is normal in a healthy cluster.
    Unknown,
    Broken,
    /// The snapshot is older than the timeline's end, and may come from a member that was cut off.
    Stale,
}

impl Evidence {
    pub fn of(catalogue: &Catalogue, timeline: &str) -> Self {
        let mut evidence = Self { tip: catalogue.tip(timeline), ..Self::default() };
        // A backup with a damaged snapshot still counts as evidence of the history. A disputed backup does not.
        let mut backups: Vec<_> =
            catalogue.manifests(timeline).filter(|backup| backup.is_valid_backup()).collect();
        backups.sort_by_key(|backup| (backup.snapshot.revision, backup.started_at));
        let lineages =
            backups.iter().rev().take(BACKUPS_COMPARED).flat_map(|backup| &backup.lineage);
        for lineage in lineages {
            evidence.add(lineage.tail.as_slice());
            evidence.samples.extend(&lineage.samples);
        }
        if let Some(newest) = backups.last() {
            let revision = newest.snapshot.revision;
            let snapshots = backups.iter().map(|backup| &backup.snapshot);
            for snapshot in snapshots.filter(|snapshot| snapshot.revision == revision) {
                let (compact_revision, hash) = (snapshot.compact_revision, snapshot.hash_kv);
                evidence.kv_hashes.push(KvHash { revision, compact_revision, hash });
            }
            evidence.n_keys =
                newest.lineage.as_ref().map(|_| (revision, newest.snapshot.total_keys));
            evidence.state =
                newest.lineage.as_ref().and_then(|lineage| Some((revision, lineage.digest()?)));
            let raft_index = newest.lineage.as_ref().and_then(|lineage| lineage.raft_index);
            evidence.raft_position = raft_index.map(|index| (revision, index));
        }
        if let Some(checkpoint) = catalogue.checkpoint(timeline) {
            evidence.add(checkpoint.tail.as_slice());
            evidence.is_recorded = checkpoint.interval.is_some();
        }
        evidence.is_recorded |=
            catalogue.deltas_of(timeline).any(|delta| delta.last == evidence.tip);
        evidence
    }

    /// Like [`Evidence::of`], but also reads the last delta if no checkpoint covers it. Older releases wrote no checkpoints.
    pub async fn read(
        store: &dyn SnapshotStore,
        catalogue: &Catalogue,
        timeline: &str,
        keys: &Keys,
    ) -> Self {
        let mut evidence = Self::of(catalogue, timeline);
        let last_fingerprinted = evidence.complete.last().map_or(0, |last| last.revision);
        let last = catalogue.deltas_of(timeline).max_by_key(|delta| delta.last);
        if let Some(name) = last.filter(|name| name.last > last_fingerprinted)
            && let Ok(parts) = read_parts(store, name).await
        {
            for delta in parts.iter().filter_map(|part| Delta::decode(name, part, keys).ok()) {
                let tail: Tail = delta.fingerprints().collect();
                evidence.add(tail.as_slice());
            }
        }
        evidence
    }

    /// Adds the fingerprints of a watch that stayed open during the snapshot. Leaves `tip` unchanged, because the watch
    /// may be ahead of the snapshot.
    pub fn add_unbroken_watch(&mut self, tail: Tail) {
        self.complete.extend(tail.as_slice());
        self.watched = Some(tail);
    }

    /// Whether a delta could lead from this timeline to a snapshot with this compact revision, now or later.
    pub(super) fn can_join(&self, compact_revision: i64) -> bool {
        self.is_recorded || compact_revision < self.tip
    }

    fn add(&mut self, fingerprints: &[Fingerprint]) {
        self.complete.extend(fingerprints);
        self.tip = self.tip.max(fingerprints.last().map_or(0, |last| last.revision));
    }

    /// The fingerprints of the timeline's last revisions, without holes. Empty if the last revision has none.
    pub fn tail(&self) -> Tail {
        let newest_first = self.complete.iter().rev().zip(0..);
        let run =
            newest_first.take_while(|(fingerprint, age)| fingerprint.revision == self.tip - age);
        run.map(|(fingerprint, _)| *fingerprint).collect::<Vec<_>>().into_iter().rev().collect()
    }

    /// Whether the Raft log has restarted since the newest backup. Every revision takes at least one Raft entry, so the
    /// Raft index normally grows at least as much as the revision. A restore breaks that rule, because it keeps the
    /// revision but starts a new log.
    pub fn is_log_restarted(&self, revision: i64, raft_index: Option<u64>) -> bool {
        let Some(((known_revision, known_index), index)) = self.raft_position.zip(raft_index)
        else {
            return false;
        };
        // At an equal revision the index proves nothing: members persist it at different times.
        revision > known_revision
            && index < known_index.saturating_add_signed(revision - known_revision)
    }

    /// Whether the newest backup has the same revision but a different number of keys. The key count reveals a deletion
    /// even after compaction has removed its tombstone.
    pub fn contradicts_key_count(&self, revision: i64, n_keys: u64) -> bool {
        self.n_keys.is_some_and(|(at_revision, count)| at_revision == revision && count != n_keys)
    }

    /// Compares the timeline's fingerprints with the snapshot, oldest first, up to the first contradiction.
    pub fn overlap(&self, history: &dyn History) -> Result<Overlap> {
        let mut overlap = Overlap::default();
        for known in self.complete.union(&self.samples) {
            if known.revision > history.revision() {
                break;
            }
            let found = history.fingerprint(known.revision)?;
            // A different fingerprint is a contradiction only if compaction cannot explain it. Compaction can remove
            // events from a revision, but never adds or changes any.
            let is_comparable = match self.complete.contains(known) {
                true => {
                    known.revision > history.compact_revision()
                        || found.is_some_and(|found| found.n_events >= known.n_events)
                }
                false => found.is_some_and(|found| found.n_events == known.n_events),
            };
            if found == Some(*known) {
                overlap.shared = Some(known.revision);
            } else if is_comparable {
                return Ok(Overlap { is_contradicted: true, ..overlap });
            }
        }
        // HashKV reads the whole snapshot, so it is used only if the fingerprints are not enough.
        let mut hashes = self.kv_hashes.iter();
        if let Some(known) =
            hashes.rfind(|hash| hash.compact_revision == history.compact_revision())
            && (overlap.shared < Some(known.revision)
                || lacks_tail(history.compact_revision(), self.tip))
            && known.revision <= history.revision()
        {
            match history.hash_kv(known.revision)? == known.hash {
                true => overlap.shared = overlap.shared.max(Some(known.revision)),
                // The histories have forked, at an unknown revision. Matching fingerprints do not locate the fork,
                // because they may come from writes that were repeated after it.
                false => overlap = Overlap { shared: None, is_contradicted: true },
            }
        }
        Ok(overlap)
    }

    /// Refines an overlap by comparing the live keys at the newest backup's revision, if fingerprints are too few.
    pub(super) fn compare_state(&self, history: &dyn History, overlap: Overlap) -> Result<Overlap> {
        let compacted = history.compact_revision();
        let is_needed = !overlap.is_contradicted && lacks_tail(compacted, self.tip);
        let readable = compacted..=history.revision();
        let Some((rev, (hash, known))) =
            self.state.filter(|(rev, _)| is_needed && readable.contains(rev))
        else {
            return Ok(overlap);
        };
        Ok(match history.state_at(rev, hash)? == known {
            true => Overlap { shared: overlap.shared.max(Some(rev)), ..overlap },
            false => Overlap { shared: None, is_contradicted: true },
        })
    }

    /// Decides whether the snapshot continues the timeline. `has_quorum` means that the snapshot is known to hold every
    /// committed change, so a low revision cannot be explained by a lagging member.
    pub fn evaluate(
        &self,
        history: &dyn History,
        overlap: Overlap,
        has_quorum: bool,
    ) -> Continuity {
        let revision = history.revision();
        if overlap.is_contradicted || self.is_log_restarted(revision, history.raft_index()) {
            return Continuity::Broken;
        }
        if revision < self.tip {
            return if has_quorum { Continuity::Broken } else { Continuity::Stale };
        }
        // Revision 1 is the empty store, which all histories share.
        let shares_tip = self.tip <= 1 || overlap.shared == Some(self.tip);
        // If compaction has reached the timeline's end, only the surviving rows can be compared, so any shared revision
        // is accepted. No stored delta spans the compacted range, so a restore cannot apply a delta to the wrong
        // history.
        let compacted = history.compact_revision();
        let has_ancestor = compacted >= self.tip && overlap.shared.is_some();
        // Two histories may differ only in revisions that a recent compaction erased, and deltas would then mix them.
        // That includes deltas that a paused agent has yet to upload. So a timeline with deltas needs either a complete
        // tail of fingerprints or an equal hash.
        let deltas_continue_from = if compacted > self.tip { revision } else { self.tip };
        let has_comparable_hash =
            self.kv_hashes.iter().any(|known| known.compact_revision == compacted)
                || self.state.is_some_and(|(rev, _)| rev >= compacted);
        let may_hide_fork =
            self.is_recorded && lacks_tail(compacted, deltas_continue_from) && !has_comparable_hash;
        let has_unbroken_watch = self.watched.is_some();
        match has_unbroken_watch || ((shares_tip || has_ancestor) && !may_hide_fork) {
            true => Continuity::Continued,
            false => Continuity::Unknown,
        }
    }
}

/// Whether compaction has reached any of the last `TAIL_LENGTH` revisions up to `revision`, which leaves too few
/// complete revisions to compare.
pub(super) fn lacks_tail(compact_revision: i64, revision: i64) -> bool {
    compact_revision > (revision - TAIL_LENGTH as i64).max(1)
}
