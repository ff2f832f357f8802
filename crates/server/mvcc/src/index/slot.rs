//! A key's history as stored in a leaf. Most keys have one row and no lease, and use a compact form a third of the
//! size.

use super::key_index::KeyIndex;
use crate::Revision;
use std::borrow::Cow;

#[derive(Debug)]
pub(super) enum Slot {
    /// The key's only row is a put.
    Pair { sub: u16, version: u32, main: i64, created: i64 },
    /// Everything else.
    History(Box<KeyIndex>),
}

const _: () =
    assert!(size_of::<Slot>() == 24, "the index holds one slot per key, so keep it small");

impl Slot {
    /// The history, rebuilt if it is stored in the compact form.
    pub(super) fn history(&self) -> Cow<'_, KeyIndex> {
        match self {
            Slot::History(history) => Cow::Borrowed(history),
            &Slot::Pair { sub, version, main, created } => {
                let revision = Revision { main, sub: sub.into() };
                Cow::Owned(KeyIndex::restored(revision, created, version.into(), 0))
            }
        }
    }

    /// Loads the history into the CPU cache. A tight loop over many slots overlaps their cache misses, which a loop
    /// that also visits them is too long to do.
    pub(super) fn prefetch(&self) {
        if let Slot::History(history) = self {
            std::hint::black_box(history.is_alive());
        }
    }

    /// Adds rows to the history.
    pub(super) fn grow<R>(&mut self, change: impl FnOnce(&mut KeyIndex) -> R) -> R {
        if let Slot::History(history) = self {
            return change(history);
        }
        let mut history = self.history().into_owned();
        let result = change(&mut history);
        *self = history.into();
        result
    }

    /// Trims the history as [`KeyIndex::compact`] does. Returns false if nothing is left.
    pub(super) fn compact(&mut self, at: i64, removed: impl FnMut(super::RowRef)) -> bool {
        // A live pair survives every compaction.
        let Slot::History(history) = self else { return true };
        let has_rows = history.compact(at, removed);
        if let Some(pair) = as_pair(history) {
            *self = pair;
        }
        has_rows
    }
}

impl From<KeyIndex> for Slot {
    fn from(history: KeyIndex) -> Slot {
        as_pair(&history).unwrap_or_else(|| Slot::History(Box::new(history)))
    }
}

/// The history as a [`Slot::Pair`], if it fits into one.
fn as_pair(history: &KeyIndex) -> Option<Slot> {
    let found = history.only_row().filter(|_| history.lease() == 0)?;
    Some(Slot::Pair {
        sub: found.modified.sub.try_into().ok()?,
        version: found.version.try_into().ok()?,
        main: found.modified.main,
        created: found.created,
    })
}
