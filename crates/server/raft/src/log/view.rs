//! The in-memory part of the log: a cache of recent entries, and the file position of every unpurged entry.
//!
//! Plain data under one lock that is held for microseconds; nothing here touches a file.

use std::collections::{BTreeMap, VecDeque};

use quorate_etcd_files::wal::EntryRef;

use super::codec::size;
use crate::membership::Membership;
use crate::type_config::{Entry, LogId, ORIGIN, Vote};

/// Bytes of already written entries to keep cached: a quarter of a second at peak write throughput. Entries for a
/// follower that lags further are read from the files.
const CACHE_BYTES: usize = 4 << 20;
/// An entry counts as at least this many bytes, so that a limit in bytes also bounds the memory of the slots.
const ENTRY_BYTES_MIN: u64 = 1024;

#[derive(Debug)]
struct Slot {
    /// A number that increases with each appended entry, so that the file position of a truncated entry is not assigned
    /// to its replacement.
    sequence: u64,
    /// The total size of the entries before this one, from an arbitrary start.
    offset: u64,
    entry: Option<Entry>,
    entry_ref: Option<EntryRef>,
}

/// Where an entry can be read from.
#[derive(Clone, Debug)]
pub(super) enum Found {
    Cached(Entry),
    /// Only on disk. Includes the resulting membership for a configuration entry that does not carry it.
    OnDisk(EntryRef, Option<Membership>),
}

#[derive(Debug)]
pub(super) struct View {
    /// The last purged entry. All later entries are available.
    pub(super) purged: LogId,
    /// The last entry, or `purged` if the log is empty.
    pub(super) last: LogId,
    /// The vote that is on disk.
    pub(super) vote: Option<Vote>,
    /// The last commit position passed to the writer.
    pub(super) committed: Option<LogId>,
    slots: VecDeque<Slot>,
    /// By index: the membership after each configuration entry that etcd wrote. Such entries do not carry one.
    computed_memberships: BTreeMap<u64, Membership>,
    /// All entries below this index have been evicted from the cache.
    cached_from: u64,
    cached_bytes: usize,
    /// [`CACHE_BYTES`], or less in tests.
    pub(super) cache_max: usize,
    next_sequence: u64,
    next_offset: u64,
}

impl View {
    /// Builds the view of a log just read from disk. `entry_refs` are the file positions of the entries after `purged`.
    pub(super) fn new(
        purged: LogId,
        last: LogId,
        entry_refs: impl IntoIterator<Item = EntryRef>,
        computed_memberships: BTreeMap<u64, Membership>,
    ) -> View {
        let mut next_offset = 0;
        let slot = |entry_ref: EntryRef| {
            let offset = next_offset;
            next_offset += ENTRY_BYTES_MIN.max(entry_ref.position.length.into());
            Slot { sequence: 0, offset, entry: None, entry_ref: Some(entry_ref) }
        };
        let slots: VecDeque<Slot> = entry_refs.into_iter().map(slot).collect();
        debug_assert_eq!(purged.index + slots.len() as u64, last.index);
        View {
            purged,
            last,
            vote: None,
            committed: None,
            cached_from: last.index + 1,
            slots,
            computed_memberships,
            cached_bytes: 0,
            cache_max: CACHE_BYTES,
            next_sequence: 1,
            next_offset,
        }
    }

    /// Appends entries and returns the sequence number of the first.
    ///
    /// # Errors
    /// The entries would leave a gap.
    pub(super) fn append(&mut self, entries: &[Entry]) -> Result<u64, String> {
        let first_sequence = self.next_sequence;
        for entry in entries {
            if entry.log_id.index != self.last.index + 1 {
                return Err(format!(
                    "entry {} does not follow entry {}",
                    entry.log_id.index, self.last.index
                ));
            }
            self.cached_bytes += size(entry);
            self.last = entry.log_id;
            let sequence = self.next_sequence;
            self.next_sequence += 1;
            let offset = self.next_offset;
            self.next_offset += ENTRY_BYTES_MIN.max(size(entry) as u64);
            self.slots.push_back(Slot {
                sequence,
                offset,
                entry: Some(entry.clone()),
                entry_ref: None,
            });
        }
        Ok(first_sequence)
    }

    /// Records the file positions of written entries, and trims the cache.
    pub(super) fn set_entry_refs(
        &mut self,
        first_index: u64,
        first_sequence: u64,
        entry_refs: &[EntryRef],
    ) {
        for (offset, entry_ref) in (0..).zip(entry_refs) {
            let Some(position) = self.position(first_index + offset) else { continue };
            let slot = &mut self.slots[position];
            if slot.sequence == first_sequence + offset {
                slot.entry_ref = Some(*entry_ref);
            }
        }
        self.evict(0);
    }

    /// Evicts written entries from the cache: all up to index `evict_through`, then more until the cache is within its
    /// limit.
    pub(super) fn evict(&mut self, evict_through: u64) {
        while (self.cached_from <= evict_through || self.cached_bytes > self.cache_max)
            && self.cached_from <= self.last.index
        {
            if let Some(position) = self.position(self.cached_from) {
                let slot = &mut self.slots[position];
                if slot.entry_ref.is_none() {
                    return;
                }
                if let Some(entry) = slot.entry.take() {
                    self.cached_bytes -= size(&entry);
                }
            }
            self.cached_from += 1;
        }
    }

    /// Drops all entries after `keep`.
    pub(super) fn truncate_after(&mut self, keep: LogId) {
        while self.last.index > keep.index {
            let Some(slot) = self.slots.pop_back() else { break };
            self.cached_bytes -= slot.entry.as_ref().map_or(0, size);
            self.next_offset = slot.offset;
            self.last.index -= 1;
        }
        self.last = keep;
        self.cached_from = self.cached_from.min(self.last.index + 1);
        self.computed_memberships.split_off(&(keep.index + 1));
    }

    /// Drops all entries up to `upto`, which may be beyond the last one.
    pub(super) fn purge(&mut self, upto: LogId) {
        while self.purged.index < upto.index {
            let Some(slot) = self.slots.pop_front() else { break };
            self.cached_bytes -= slot.entry.as_ref().map_or(0, size);
            self.purged.index += 1;
        }
        self.purged = upto;
        if self.last.index <= upto.index {
            self.last = upto;
        }
        self.cached_from = self.cached_from.max(upto.index + 1);
        self.computed_memberships = self.computed_memberships.split_off(&(upto.index + 1));
    }

    /// The available entries in `start..end`. Stops once their size exceeds `bytes_max`.
    pub(super) fn find(&self, start: u64, end: u64, bytes_max: usize) -> Vec<Found> {
        let mut found = Vec::new();
        let mut bytes = 0;
        let Some(position) = self.position(start) else { return found };
        for (index, slot) in (start..end).zip(self.slots.range(position..)) {
            if bytes > bytes_max {
                break;
            }
            found.push(match (&slot.entry, slot.entry_ref) {
                (Some(entry), _) => {
                    bytes += size(entry);
                    Found::Cached(entry.clone())
                }
                (None, Some(entry_ref)) => {
                    bytes += entry_ref.position.length as usize;
                    Found::OnDisk(entry_ref, self.computed_memberships.get(&index).cloned())
                }
                // Cannot happen: an entry stays cached until its file position is known.
                (None, None) => break,
            });
        }
        found
    }

    /// The size of the available entries after `after` and up to `upto`.
    pub(super) fn bytes_between(&self, after: u64, upto: u64) -> u64 {
        let end_of = |index: u64| {
            let next = self.position(index.max(self.purged.index).saturating_add(1));
            next.map_or(self.next_offset, |position| self.slots[position].offset)
        };
        end_of(upto).saturating_sub(end_of(after))
    }

    fn position(&self, index: u64) -> Option<usize> {
        let position = usize::try_from(index.checked_sub(self.purged.index + 1)?).ok()?;
        (position < self.slots.len()).then_some(position)
    }

    /// The last purged and the last log ID, in openraft's form.
    pub(super) fn state(&self) -> (Option<LogId>, Option<LogId>) {
        debug_assert!(self.purged >= ORIGIN);
        (Some(self.purged), Some(self.last))
    }
}
