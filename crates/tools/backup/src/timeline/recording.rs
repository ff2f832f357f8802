//! The recorder's state machine: it turns a watch into deltas, and accepts nothing that is not proved to continue the timeline.
//!
//! Every connection starts the watch a few revisions early and compares the replayed events with their recorded
//! fingerprints. The replayed events and the new events arrive on the same stream, so the cluster cannot be replaced
//! between the check and the recording.
//!
//! A timeline is one unbroken history of a cluster. A fingerprint is a hash of one revision's events.

use std::collections::VecDeque;

use jiff::{SignedDuration, Timestamp};
use prost::Message;
use quorate_proto::mvccpb::Event;
use quorate_proto::mvccpb::event::EventType;

use super::evidence::{Evidence, KvHash, lacks_tail};
use super::placement::has_lost_most_keys;
use crate::catalogue::Catalogue;
use crate::format::checkpoint::{Checkpoint, Confirmed, Dated, Gap};
use crate::format::delta::{Batch, Delta, by_revision, ceil_millis};
use crate::format::fingerprint::{Fingerprint, RowHash, StateDigest, Tail};
use crate::format::manifest::Manifest;
use crate::format::timeline_name::{cluster_of, selector};
use crate::resolve::{Target, resolve, windows};

/// A running recorder confirms its position more often than this. After a longer pause, arrival times are unreliable.
const STALL_THRESHOLD: SignedDuration = SignedDuration::from_secs(15);

/// Limits on the changes that are recorded although a backup already has their result. They are held in memory until the
/// watch has reached that backup, and delay the newer changes.
const OVERTAKEN_REVISIONS_MAX: i64 = 100_000;
const OVERTAKEN_BYTES_MAX: usize = 8 << 20;

/// Why recording cannot continue without a new full backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NeedsBackup {
    #[error("the store has no usable backup of this cluster")]
    NoBase,
    #[error("the cluster is at revision {now}, but revision {recorded} was already recorded")]
    WentBack { now: i64, recorded: i64 },
    #[error("the cluster's Raft log has restarted, so it was restored or recreated")]
    LogRestarted,
    #[error("revision {0} differs from the recorded one")]
    Diverged(i64),
    #[error("the changes after revision {0} have been compacted")]
    Compacted(i64),
    #[error("the watch skipped revision {0}")]
    Skipped(i64),
    #[error("cannot prove that the cluster continues revision {0}")]
    Unproved(i64),
}

/// Where the cluster stands, according to a linearizable read.
#[derive(Clone, Copy, Debug)]
pub struct ClusterPosition {
    pub revision: i64,
    /// Read after `revision`.
    pub raft_index: Option<u64>,
    /// The compact revision. 0 until a rejected watch has reported it.
    pub compact_revision: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchStart {
    pub revision: i64,
    /// Set if the watch cannot replay enough revisions to prove continuity. The caller must then request this HashKV
    /// from the member and call [`Recording::verify_by_hash`].
    pub hash: Option<KvHash>,
}

pub struct Recording {
    timeline: String,
    evidence: Evidence,
    /// The fingerprints of the timeline's last revisions, which each new connection has to replay. They can be ahead of
    /// the stored deltas.
    known_tail: Tail,
    /// The newest revision that the timeline is known to have reached.
    known_revision: i64,
    /// The revision of the backup that this recording continues.
    base_revision: i64,
    /// The end of the deltas, if that backup was taken after it while no agent recorded, as by `setup` during the restart.
    /// Recording resumes there if it can. Otherwise the revisions in between could never be restored.
    overtaken: Option<Tail>,
    /// The changes that are not stored yet.
    pending: Delta,
    pending_bytes: usize,
    /// The fingerprints up to the end of `pending`.
    tail: Tail,
    /// The last revision that this connection has delivered.
    cursor: i64,
    /// This connection has shown that the cluster continues the timeline.
    is_proved: bool,
    /// Changes up to this revision happened before this connection, so their arrival time is unreliable.
    late_until: i64,
    /// When a linearizable read last showed that the watch had caught up.
    caught_up_at: Option<Timestamp>,
    /// The last time up to which all changes are known to have been received, by this agent or an earlier one.
    seen_until: Timestamp,
    /// Reads that were made while received changes were waiting, oldest first.
    interim_reads: VecDeque<Confirmed>,
    dated: Dated,
    /// The last linearizable read whose revision the store is known to hold.
    confirmed: Option<Confirmed>,
    /// The read that the store's checkpoint had confirmed when this recording resumed, possibly by another agent.
    inherited_read: Option<Confirmed>,
    /// A linearizable read whose revision is still in `pending`. It becomes `confirmed` once that is stored.
    unstored_read: Option<Confirmed>,
    auth_revision_at_backup: Option<u64>,
    /// Excludes leased keys, while `keys_now` includes them: a deletion event does not say whether the key had a lease.
    keys_at_backup: u64,
    keys_now: u64,
}

impl Recording {
    /// Resumes after the newest state that can be restored from the timeline.
    pub fn resume(
        catalogue: &Catalogue,
        timeline: &str,
        evidence: Evidence,
    ) -> Result<Self, NeedsBackup> {
        let scope = selector(timeline);
        let plan = resolve(catalogue, Some(&scope), &Target::LatestRecorded);
        let plan = plan.map_err(|_| NeedsBackup::NoBase)?;
        let lineage = plan.base.lineage.as_ref();
        let checkpoint = catalogue.checkpoint(timeline);
        let inherited_read = checkpoint.and_then(|checkpoint| checkpoint.confirmed);
        let (dated, seen_until) = resume_dating(checkpoint, &plan.base, plan.last_revision());
        Ok(Self {
            timeline: timeline.to_owned(),
            known_tail: evidence.tail(),
            known_revision: evidence.tip,
            base_revision: plan.base.snapshot.revision,
            overtaken: overtaken_tail(catalogue, &plan.base, evidence.tip),
            evidence,
            pending: Delta { after: plan.last_revision(), ..Delta::default() },
            pending_bytes: 0,
            tail: Tail::default(),
            cursor: 0,
            is_proved: false,
            late_until: 0,
            caught_up_at: None,
            confirmed: None,
            seen_until,
            interim_reads: VecDeque::new(),
            dated,
            inherited_read,
            unstored_read: None,
            auth_revision_at_backup: lineage.and_then(|lineage| lineage.auth_revision),
            keys_at_backup: plan.base.permanent_keys().unwrap_or(plan.base.snapshot.total_keys),
            keys_now: plan.base.snapshot.total_keys,
        })
    }

    pub fn timeline(&self) -> &str {
        &self.timeline
    }

    /// The newest fingerprints, including those of changes that are not stored yet.
    pub fn tail(&self) -> &Tail {
        &self.tail
    }

    pub fn stored_revision(&self) -> i64 {
        self.pending.after
    }

    /// The auth revision in the backup that this recording continues.
    pub fn auth_revision_at_backup(&self) -> Option<u64> {
        self.auth_revision_at_backup
    }

    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    pub fn confirmed(&self) -> Option<Confirmed> {
        self.confirmed
    }

    pub fn checkpoint(&self, interval: Option<SignedDuration>) -> Checkpoint {
        let tail = if self.is_proved { &self.tail } else { &self.known_tail };
        Checkpoint {
            tail: tail.clone(),
            confirmed: self.confirmed.or(self.inherited_read),
            interval,
            received: self.unstored_read,
            dated: Some(self.dated.clone()),
        }
    }

    pub fn is_log_restarted(&self, cluster: ClusterPosition) -> bool {
        self.evidence.is_log_restarted(cluster.revision, cluster.raft_index)
    }

    /// Starts a new connection, and discards the changes that the previous connection had not stored.
    pub fn connect(&mut self, cluster: ClusterPosition) -> Result<WatchStart, NeedsBackup> {
        self.discard_pending();
        let (stored, recorded) = (self.stored_revision(), self.known_revision);
        if cluster.revision < recorded {
            return Err(NeedsBackup::WentBack { now: cluster.revision, recorded });
        }
        if self.is_log_restarted(cluster) {
            return Err(NeedsBackup::LogRestarted);
        }
        if cluster.compact_revision > stored {
            return Err(NeedsBackup::Compacted(stored));
        }
        // The watch starts one revision before the first one that is needed, and the events of that extra revision are
        // ignored. The reason is that etcd up to 3.5 accepts a watch at the compact revision but silently omits that
        // revision's deletions.
        let first_needed =
            self.known_tail.as_slice().first().map_or(stored + 1, |first| first.revision);
        self.cursor = (first_needed - 1).min(stored).max(cluster.compact_revision).max(1);
        self.late_until = cluster.revision;
        // Revision 1 is the empty store, which all histories share.
        self.is_proved = recorded <= 1;
        let can_replay = !self.known_tail.as_slice().is_empty() && self.cursor < recorded;
        // A recent compaction may leave too few revisions to compare: two different histories can end in the same few revisions.
        let hashes = &self.evidence.kv_hashes;
        let compacted = hashes.iter().map(|hash| hash.compact_revision).max().unwrap_or_default();
        let is_replay_too_short = lacks_tail(compacted.max(cluster.compact_revision), recorded);
        if self.is_proved || (can_replay && !is_replay_too_short) {
            self.include_overtaken(cluster.compact_revision);
            return Ok(WatchStart { revision: self.cursor, hash: None });
        }
        // A hash of an older revision is enough only if the watch replays the revisions after it.
        let hash = hashes.last().copied().filter(|hash| match can_replay {
            true => hash.revision >= cluster.compact_revision,
            false => hash.revision == recorded && stored == recorded,
        });
        let hash = hash.ok_or(NeedsBackup::Unproved(recorded))?;
        Ok(WatchStart { revision: self.cursor, hash: Some(hash) })
    }

    /// Starts the next delta where the last one ended, if the cluster still has those changes.
    fn include_overtaken(&mut self, compact_revision: i64) {
        let Some(tail) = self.overtaken.clone() else { return };
        let Some(last) = tail.as_slice().last().map(|last| last.revision) else { return };
        if compact_revision <= last {
            self.cursor = self.cursor.min(last);
            self.tail = tail;
            self.start_delta(last);
        }
    }

    /// Continues with a watch that started at the revision `start` before `backup` was taken, and has stayed open since.
    /// That proves continuity, whatever has been compacted. Returns false unless the timeline ends with that backup.
    pub fn adopt(&mut self, backup: &Manifest, start: i64) -> bool {
        let revision = backup.snapshot.revision;
        let ends_with_backup = backup.cluster_id == self.timeline
            && [self.stored_revision(), self.known_revision] == [revision; 2];
        if !ends_with_backup || start > revision {
            return false;
        }
        self.discard_pending();
        (self.cursor, self.late_until, self.is_proved) = (start, 0, true);
        true
    }

    fn discard_pending(&mut self) {
        let stored = self.stored_revision().max(self.base_revision);
        let older = self.known_tail.as_slice().iter().filter(|known| known.revision <= stored);
        self.tail = older.copied().collect();
        self.start_delta(stored);
        (self.is_proved, self.unstored_read) = (false, None);
    }

    /// Takes the member's answer to [`WatchStart::hash`], or `None` if it could not compute one.
    pub fn verify_by_hash(&mut self, answer: Option<KvHash>) -> Result<(), NeedsBackup> {
        let equal = answer.filter(|answer| self.evidence.kv_hashes.contains(answer));
        let equal = equal.ok_or(NeedsBackup::Unproved(self.known_revision))?;
        // The watch still has to replay the revisions after the hashed one.
        self.is_proved = equal.revision >= self.known_revision;
        Ok(())
    }

    /// How the answer for [`Self::verify_by_state`] must be computed.
    pub fn row_hash(&self) -> RowHash {
        self.evidence.state.map_or(RowHash::Crc32c, |(_, (hash, _))| hash)
    }

    /// The fallback if HashKV is not comparable: it changes with every compaction, and etcd does not compute it at the
    /// compact revision. Takes the member's keys at the same revision, or `None` if that revision is compacted.
    pub fn verify_by_state(&mut self, answer: Option<StateDigest>) -> Result<(), NeedsBackup> {
        let equal = self.evidence.state.filter(|(_, (_, known))| Some(*known) == answer);
        let (revision, _) = equal.ok_or(NeedsBackup::Unproved(self.known_revision))?;
        self.is_proved = revision >= self.known_revision;
        Ok(())
    }

    /// Takes the events of one watch response, which always holds whole revisions.
    pub fn receive(&mut self, mut events: Vec<Event>, at: Timestamp) -> Result<(), NeedsBackup> {
        let mut fingerprints = Vec::new();
        let mut n_replayed = 0;
        for events in by_revision(&events) {
            let fingerprint = Fingerprint::of(events);
            let revision = fingerprint.revision;
            if revision > self.cursor + 1 {
                return Err(NeedsBackup::Skipped(self.cursor + 1));
            }
            if revision > self.cursor && self.known_tail.contradicts(&fingerprint) {
                return Err(NeedsBackup::Diverged(revision));
            }
            match revision > self.cursor.max(self.stored_revision()) {
                true => fingerprints.push(fingerprint),
                false => n_replayed += events.len(),
            }
            self.cursor = self.cursor.max(revision);
        }
        let last_known = self.known_tail.as_slice().last();
        self.is_proved |= last_known.is_some_and(|last| last.revision <= self.cursor);
        events.drain(..n_replayed);
        let Some(first) = fingerprints.first() else { return Ok(()) };
        // These changes happened after any read that returned an earlier revision.
        while let Some(read) =
            self.interim_reads.pop_front_if(|read| read.revision < first.revision)
        {
            if self.is_proved && read.at > self.seen_until {
                (self.caught_up_at, self.seen_until) = (Some(read.at), read.at);
            }
        }
        let was_stalled =
            self.caught_up_at.is_some_and(|earlier| at.duration_since(earlier) > STALL_THRESHOLD);
        let is_late = first.revision <= self.late_until || was_stalled;
        if is_late && at.duration_since(self.seen_until) > STALL_THRESHOLD {
            let until = Timestamp::from_millisecond(ceil_millis(at)).unwrap_or(at);
            self.dated.add_gap(Gap { since: self.seen_until, until });
        }
        fingerprints.into_iter().for_each(|fingerprint| self.tail.push(fingerprint));
        events.iter().for_each(|event| self.count_keys(event));
        let batch = Batch { at_ms: ceil_millis(at), events, is_late };
        self.pending_bytes += batch.encoded_len();
        self.pending.batches.push(batch);
        if self.cursor < self.base_revision && self.pending_bytes > OVERTAKEN_BYTES_MAX {
            self.discard_pending();
        }
        Ok(())
    }

    /// Takes a linearizable read that was made before the changes up to its revision were [received](Self::receive).
    pub fn note_interim_read(&mut self, read: Confirmed) {
        self.interim_reads.push_back(read);
    }

    /// Whether the result of a linearizable read is consistent with the history that the watch delivers. Behind a load
    /// balancer, the read and the watch may reach different clusters.
    pub fn is_plausible(&self, cluster_id: &str, revision: i64) -> bool {
        cluster_of(&self.timeline) == cluster_id && revision >= self.cursor
    }

    /// Whether the watch has delivered everything up to a revision, including the replayed events that verify continuity.
    pub fn has_reached(&self, revision: i64) -> bool {
        self.is_proved && self.cursor >= revision
    }

    /// Takes the result of a linearizable read once the watch [has reached](Self::has_reached) it.
    pub fn confirm(&mut self, read: Confirmed) {
        if !self.has_reached(read.revision) {
            return;
        }
        (self.caught_up_at, self.seen_until) = (Some(read.at), read.at);
        self.interim_reads.clear();
        match read.revision <= self.stored_revision() {
            true => self.confirmed = Some(read),
            false => self.unstored_read = Some(read),
        }
    }

    /// The delta to store next, if there is one and it is proved to belong to the timeline.
    pub fn pending(&mut self) -> Option<&mut Delta> {
        (self.is_proved && !self.pending.batches.is_empty()).then_some(&mut self.pending)
    }

    /// Records that the [pending](Self::pending) delta is in the store.
    pub fn stored(&mut self) {
        (self.known_tail, self.known_revision) = (self.tail.clone(), self.pending.last());
        self.confirmed = self.unstored_read.take().or(self.confirmed);
        self.overtaken = None;
        self.start_delta(self.known_revision);
    }

    fn start_delta(&mut self, after: i64) {
        self.pending = Delta { after, previous: self.tail.as_slice().to_vec(), ..Delta::default() };
        self.pending_bytes = 0;
    }

    fn count_keys(&mut self, event: &Event) {
        match (event.r#type(), &event.kv) {
            // The backup has counted it.
            (_, Some(kv)) if kv.mod_revision <= self.base_revision => {}
            (EventType::Delete, _) => self.keys_now = self.keys_now.saturating_sub(1),
            (EventType::Put, Some(kv)) if kv.version == 1 => self.keys_now += 1,
            (EventType::Put, _) => {}
        }
    }

    /// Restarts the key count from a new backup. The count is an estimate, and only decides when to take the next backup.
    pub fn count_keys_from(&mut self, backup: &Manifest) {
        self.keys_now = backup.snapshot.total_keys;
        self.keys_at_backup = backup.permanent_keys().unwrap_or(self.keys_now);
    }

    /// Returns true if most keys have disappeared since the last backup. Each such loss is reported only once.
    pub fn take_key_loss(&mut self) -> bool {
        let has_lost = has_lost_most_keys(self.keys_at_backup, self.keys_now);
        if has_lost {
            self.keys_at_backup = self.keys_now;
        }
        has_lost
    }
}

/// The last recorded revisions, if `base` ends the timeline at `tip`, and no delta leads from them to it.
fn overtaken_tail(catalogue: &Catalogue, base: &Manifest, tip: i64) -> Option<Tail> {
    let checkpoint = catalogue.checkpoint(&base.cluster_id).filter(|it| it.interval.is_some())?;
    let last = checkpoint.tail.as_slice().last()?.revision;
    let is_overtaken = base.snapshot.revision == tip
        && (1..=OVERTAKEN_REVISIONS_MAX).contains(&(tip - last))
        && windows(catalogue, &base.cluster_id).iter().any(|window| window.to == last);
    // Only then was the backup compared with all of them.
    let is_continued = !lacks_tail(base.snapshot.compact_revision, last);
    (is_overtaken && is_continued).then(|| checkpoint.tail.clone())
}

/// Returns the period in which changes have been dated so far, and the time up to which the store has them all.
fn resume_dating(
    checkpoint: Option<&Checkpoint>,
    base: &Manifest,
    stored_revision: i64,
) -> (Dated, Timestamp) {
    let (read, captured_at) =
        (checkpoint.and_then(|last| last.last_read(stored_revision)), base.captured_at());
    let seen_until = read.map_or(captured_at, |read| read.at.max(captured_at));
    let Some((mut dated, read)) = checkpoint.and_then(|last| last.dated.clone()).zip(read) else {
        return (Dated { since: seen_until, gaps: Vec::new() }, seen_until);
    };
    // Another agent may still store the changes before the backup, with the wrong times.
    if read.revision < base.snapshot.revision
        && captured_at.duration_since(read.at) > STALL_THRESHOLD
    {
        dated.add_gap(Gap { since: read.at, until: captured_at });
    }
    (dated, seen_until)
}
