//! Fills the gaps of a damaged database from the log, a backup and unreferenced pages, and lists
//! what remains.
//!
//! A revision never changes once it is written, so any copy of it is right. Compaction is the
//! exception: it removes a deleted key together with its tombstone, so a copy from before the
//! compaction can bring the key back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::ops::Range;

use bytes::Bytes;

use super::permission::ROOT;
use super::rebuild;
use super::salvage::{Salvage, check_row};
use super::state::State;
use crate::bbolt::{Database, RewritePlan, rewrite};
use crate::error::{Error, Result};
use crate::rows::{Revision, RevisionKey, bucket, meta, user_key};
use quorate_input::go_quote::quote;

/// The end of an open-ended gap, which includes the newest revisions.
const OPEN_END: Revision = Revision { main: i64::MAX, sub: 0 };
/// The revision of a store's first write.
const FIRST: Revision = Revision { main: 2, sub: 0 };

/// A repaired database, as of the same log entry.
#[derive(Debug)]
pub(super) struct Filled {
    pub(super) database: Database,
    pub(super) missing: Vec<String>,
    pub(super) n_missing_revisions: u64,
    /// The highest main revision known to exist, whether or not its rows do.
    pub(super) revision: i64,
    pub(super) lacks_leases: bool,
}

struct Filler<'a> {
    salvage: &'a Salvage,
    filled: Filled,
    /// The remaining gaps of bucket `key`, in order.
    gaps: Vec<Range<Revision>>,
    /// Copies of the database made so far, which numbers their files.
    n_copies: u32,
}

/// Tries to replay the log first, because that is exact. If gaps remain, copies rows into them and
/// replays again.
pub(super) fn fill(salvage: &Salvage, backup: Option<&Database>) -> Result<Filled> {
    let database = salvage.survivor.database().clone();
    let revision_of = |key: &Option<Bytes>| Some(RevisionKey::decode(key.as_ref()?)?.revision);
    let gaps = salvage.gaps.get(bucket::KEY).into_iter().flatten().map(|gap| {
        let (start, end) =
            (revision_of(&gap.from).unwrap_or(FIRST), revision_of(&gap.to).unwrap_or(OPEN_END));
        start..end.max(next_sub(start))
    });
    let gaps = merge(gaps);
    let highest_known =
        gaps.iter().map(|gap| if gap.end == OPEN_END { gap.start.main } else { last_main(gap) });
    let revision = highest_known.max().unwrap_or(0);
    let filled = Filled {
        database,
        missing: Vec::new(),
        n_missing_revisions: 0,
        revision,
        lacks_leases: false,
    };
    let mut filler = Filler { salvage, filled, gaps, n_copies: 0 };
    filler.fill_other_buckets(backup)?;
    let is_state_exact = filler.filled.missing.is_empty();
    filler.replay_log(backup, is_state_exact)?;
    if !filler.gaps.is_empty() {
        let gap_start = filler.open_gap_start();
        filler.copy_rows(backup)?;
        filler.replay_log(None, is_state_exact)?;
        if let Some(gap_start) = filler.open_gap_start().and(gap_start) {
            filler.reopen_newest_revisions(gap_start)?;
        }
    }
    filler.list_gaps();
    Ok(filler.filled)
}

impl Filler<'_> {
    /// Replaces `filled.database` with a copy of `base` that has the changes of `plan`.
    fn switch_to_copy(&mut self, base: &Database, plan: RewritePlan) -> Result<()> {
        if plan.is_empty() {
            return Ok(());
        }
        let file_of = |number| self.salvage.options.scratch.join(format!("filled-{number}.db"));
        let path = file_of(self.n_copies + 1);
        rewrite(base, plan, File::create(&path).map_err(Error::io("create", &path))?, &path)?;
        self.filled.database = Database::open(&path)?;
        // The first call has no previous copy, and the directory is removed later in any case.
        let _ = std::fs::remove_file(file_of(self.n_copies));
        self.n_copies += 1;
        Ok(())
    }

    /// Takes leases, users and the like from the backup, brought up to date if the log allows.
    fn fill_other_buckets(&mut self, backup: Option<&Database>) -> Result<()> {
        let lost: Vec<_> =
            self.salvage.gaps.iter().filter(|(name, _)| *name != bucket::KEY).collect();
        if lost.is_empty() {
            return Ok(());
        }
        let database = self.filled.database.clone();
        let mut state = State::load_up_to(backup.unwrap_or(&database), 0)?;
        let is_exact = backup.is_some() && rebuild::catch_up(&mut state, self.salvage)?;
        let mut plan = RewritePlan::new();
        for (name, gaps) in lost {
            let rows = state.rows(name)?.into_iter();
            let rows = rows.filter(|(key, _)| gaps.iter().any(|gap| gap.contains(key)));
            let changes = &mut plan.entry(name.clone()).or_default().changes;
            changes.extend(rows.map(|(key, value)| (key.to_vec(), Some(value.to_vec()))));
            let consequence = match name.as_str() {
                _ if is_exact => continue,
                // The restore or the new cluster overwrites these buckets.
                bucket::CLUSTER | bucket::MEMBERS | bucket::MEMBERS_REMOVED | bucket::META => {
                    continue;
                }
                bucket::AUTH => {
                    let has_root = state.auth.users.contains_key(ROOT.as_bytes())
                        || State::load_up_to(&database, 0)?
                            .auth
                            .users
                            .contains_key(ROOT.as_bytes());
                    changes.insert(meta::AUTH_ENABLED.to_vec(), Some(vec![u8::from(has_root)]));
                    match has_root {
                        true => "authentication may have been off; it is now ON",
                        false => {
                            "authentication may have been on; it is now OFF, for lack of a root user"
                        }
                    }
                }
                bucket::LEASE => {
                    self.filled.lacks_leases = true;
                    "leases may be missing; those that have keys get a TTL of one hour"
                }
                _ if backup.is_some() => "some rows are as old as the backup",
                _ => "some rows are missing",
            };
            self.filled.missing.push(format!("bucket {name}: {consequence}"));
        }
        self.switch_to_copy(&database, plan)
    }

    /// Replays the log from before a gap, or from the end of the backup.
    fn replay_log(&mut self, backup: Option<&Database>, is_state_exact: bool) -> Result<()> {
        let Some(last) = self.gaps.len().checked_sub(1) else { return Ok(()) };
        let database = self.filled.database.clone();
        let revision = crate::snapfile::current_revision(&database)?.max(self.filled.revision);
        let target = rebuild::Target {
            survivor: &self.salvage.survivor,
            database: &database,
            revision: (self.gaps[last].end != OPEN_END).then_some(revision),
            is_state_exact,
        };
        // Each attempt is a base database, the revision up to which it is complete, and the number
        // of gaps that remain if the replay succeeds.
        let from_gap = |n_left: usize| (&database, self.gaps[n_left].start.main - 1, n_left);
        let mut attempts = vec![from_gap(0)];
        attempts.extend(backup.map(|backup| (backup, target.revision.unwrap_or(i64::MAX), 0)));
        attempts.extend((last > 0).then(|| from_gap(last)));
        for (base, complete_up_to, n_left) in attempts {
            if let Some(plan) = target.replay_onto(base, complete_up_to)? {
                self.gaps.truncate(n_left);
                return self.switch_to_copy(base, plan);
            }
        }
        Ok(())
    }

    /// Copies the rows of the gaps from the backup, and from pages that the tree does not reach.
    fn copy_rows(&mut self, backup: Option<&Database>) -> Result<()> {
        let database = self.filled.database.clone();
        let compacted = State::load_up_to(&database, 0)?.compact_revision;
        // Each row's value, and whether the row is certain to have survived the last compaction.
        let mut found = BTreeMap::new();
        if let Some(backup) = backup {
            let state = State::load_up_to(backup, compacted)?;
            for row in backup
                .bucket(bucket::KEY)?
                .map(|keys| keys.rows())
                .transpose()?
                .into_iter()
                .flatten()
            {
                let (key, value) = row?;
                let Some(row) = self.revision_in_gap(&key) else { continue };
                let live_at_compaction =
                    user_key(&value).and_then(|name| Some(state.live.get(&name)?.modified));
                let survives_compaction = live_at_compaction == Some(row.revision);
                if row.revision.main > compacted || row.is_tombstone || survives_compaction {
                    found.insert(row, (value, state.revision >= compacted));
                }
            }
            // A later compaction of the backup has removed tombstones that are still needed here.
            let lacks_up_to =
                if state.compact_revision > compacted { state.compact_revision } else { 0 };
            let covered = start_of(lacks_up_to + 1)..start_of(state.revision + 1);
            self.gaps = subtract(&self.gaps, &covered);
        }
        for (key, value) in self.salvage.file.iter().flat_map(Database::scavenge) {
            let is_valid = || check_row(database.path(), bucket::KEY, &key, &value).is_ok();
            if let Some(row) = self.revision_in_gap(&key).filter(|_| is_valid()) {
                found.entry(row).or_insert((Bytes::copy_from_slice(&value), false));
            }
        }
        self.close_gaps(found.keys().map(|row| row.revision).filter(|row| row.main > compacted));
        let mut plan = RewritePlan::new();
        let mut doubtful = BTreeSet::new();
        for (row, (value, is_certain)) in found {
            if !is_certain && row.revision.main <= compacted {
                doubtful.insert(row.revision);
            }
            let mut key = Vec::new();
            row.encode_to(&mut key);
            plan.entry(bucket::KEY.to_owned())
                .or_default()
                .changes
                .insert(key, Some(value.to_vec()));
        }
        self.switch_to_copy(&database, plan)?;
        if !doubtful.is_empty() {
            let live = State::load(&self.filled.database)?.live.into_iter();
            let keys = live.filter(|(_, live)| doubtful.contains(&live.modified));
            let line = |(key, _): (Bytes, _)| format!("key {}: may have been deleted", quote(&key));
            self.filled.missing.extend(keys.map(line));
        }
        Ok(())
    }

    fn open_gap_start(&self) -> Option<Revision> {
        self.gaps.last().filter(|gap| gap.end == OPEN_END).map(|gap| gap.start)
    }

    /// Copied rows may come from a later bbolt transaction than the one in use. The pending entries that
    /// wrote them would then be applied twice. So this marks the newest revisions as a gap again: one per
    /// pending entry (no entry writes more), and none before `gap_start`.
    fn reopen_newest_revisions(&mut self, gap_start: Revision) -> Result<()> {
        let survivor = &self.salvage.survivor;
        let n_pending = survivor.replay().last_index().saturating_sub(survivor.consistent_index());
        let newest = crate::snapfile::current_revision(&self.filled.database)?;
        let doubtful =
            start_of(newest.saturating_sub_unsigned(n_pending) + 1).max(gap_start)..OPEN_END;
        self.gaps = merge(subtract(&self.gaps, &doubtful).into_iter().chain([doubtful]));
        Ok(())
    }

    fn revision_in_gap(&self, key: &[u8]) -> Option<RevisionKey> {
        let row = RevisionKey::decode(key)?;
        let gap = self.gaps.get(self.gaps.partition_point(|gap| gap.end <= row.revision))?;
        gap.contains(&row.revision).then_some(row)
    }

    /// Removes ascending revisions from the gaps. Revisions above a compaction are consecutive, so
    /// nothing is missing between a row and the first row of the next main revision.
    fn close_gaps(&mut self, found: impl Iterator<Item = Revision>) {
        let (mut found, mut remaining) = (found.peekable(), Vec::new());
        for gap in &self.gaps {
            let mut rest = gap.clone();
            let mut keep = |part: Range<Revision>| {
                let is_between_rows =
                    part.start != gap.start && part.end == start_of(part.start.main + 1);
                remaining.extend((!part.is_empty() && !is_between_rows).then_some(part));
            };
            while let Some(row) = found.next_if(|row| *row < gap.end) {
                if row >= rest.start {
                    keep(rest.start..row);
                    rest.start = next_sub(row);
                }
            }
            keep(rest);
        }
        self.gaps = remaining;
    }

    fn list_gaps(&mut self) {
        let skipped = self.salvage.options.staged.iter().flat_map(|staged| &staged.skipped);
        let keys = skipped.filter(|(row, _)| self.revision_in_gap(row).is_some());
        let keys: BTreeSet<_> = keys.filter_map(|(_, key)| key.as_ref()).collect();
        let whole_revisions =
            |gap: &Range<Revision>| start_of(gap.start.main)..start_of(last_main(gap) + 1);
        let mut gaps = merge(self.gaps.iter().map(whole_revisions));
        // Without bucket `meta`, the compact revision is unknown. Each revision that a compaction
        // has removed then looks like a gap, so the gaps cannot be listed as losses one by one.
        if let [first, .., last] = &gaps[..]
            && self.salvage.gaps.contains_key(bucket::META)
        {
            let span = first.start..last.end;
            gaps = vec![span];
        }
        for gap in &gaps {
            let (first, last) = (gap.start.main, last_main(gap));
            let (revisions, count) = match last - first {
                _ if gap.end == OPEN_END => (format!("revisions {first} and later"), 1),
                0 => (format!("revision {first}"), 1),
                more => (format!("revisions {first} to {last}"), more.unsigned_abs() + 1),
            };
            self.filled.n_missing_revisions += count;
            let effect =
                "keys changed there may be missing or outdated, and deleted ones may be back";
            self.filled.missing.push(format!("{revisions}: {effect}"));
        }
        let line = |key: &Bytes| format!("key {}: probably changed in a lost revision", quote(key));
        self.filled.missing.extend(keys.into_iter().map(line));
    }
}

fn start_of(main: i64) -> Revision {
    Revision { main, sub: 0 }
}

fn next_sub(row: Revision) -> Revision {
    Revision { sub: row.sub.saturating_add(1), ..row }
}

fn last_main(gap: &Range<Revision>) -> i64 {
    gap.end.main - i64::from(gap.end.sub == 0)
}

/// Joins adjacent ranges, which are in order.
fn merge(gaps: impl Iterator<Item = Range<Revision>>) -> Vec<Range<Revision>> {
    let mut merged: Vec<Range<Revision>> = Vec::new();
    for gap in gaps {
        match merged.last_mut() {
            Some(last) if last.end >= gap.start => last.end = gap.end,
            _ => merged.push(gap),
        }
    }
    merged
}

fn subtract(gaps: &[Range<Revision>], part: &Range<Revision>) -> Vec<Range<Revision>> {
    let sides = |gap: &Range<Revision>| {
        [gap.start..gap.end.min(part.start), gap.start.max(part.end)..gap.end]
    };
    merge(gaps.iter().flat_map(sides).filter(|side| !side.is_empty()))
}
