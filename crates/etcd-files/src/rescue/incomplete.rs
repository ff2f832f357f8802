//! Rescues a database from which damaged rows were removed, and limits what their absence does to other keys.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;

use super::describe::{KeyRange, affected_keys};
use super::state::State;
use super::store::Changes;
use super::write::{Rescued, replay, write};
use crate::datadir::{Survivor, TailPolicy};
use crate::error::Result;

/// The keys that the missing rows may have affected, besides their own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SideEffects {
    /// The targets of replayed writes that changed nothing. A write may have succeeded originally, because it compared a
    /// missing row, or a revision that an earlier such write has shifted.
    pub unwritten: BTreeSet<KeyRange>,
    /// Keys that were deleted because their lease no longer exists. They would otherwise never expire.
    pub expired: Vec<Bytes>,
}

/// Like [`super::rescue`], for a database that lacks rows. `newest_missing` is the highest main revision among them.
pub fn rescue_incomplete(
    survivor: &Survivor,
    policy: TailPolicy,
    target: &Path,
    newest_missing: i64,
) -> Result<(Rescued, SideEffects)> {
    let mut state = State::load(survivor.database())?;
    // Replayed writes must get their original revisions, because later transactions compare them.
    let stored = state.revision;
    let original = stored.max(newest_missing);
    state.revision = original;
    let mut unwritten = BTreeSet::new();
    let replayed =
        replay(&mut state, survivor, policy, |entry| unwritten.extend(affected_keys(entry)))?;
    let expired = delete_expired(&mut state);
    if state.revision == original {
        state.revision = stored;
    }
    Ok((write(state, replayed, survivor, target)?, SideEffects { unwritten, expired }))
}

fn delete_expired(state: &mut State<'_>) -> Vec<Bytes> {
    let leased = state.live.iter().filter(|(_, live)| live.lease != 0);
    let expired = leased.filter(|(_, live)| !state.leases.contains_key(&live.lease));
    let expired: Vec<Bytes> = expired.map(|(key, _)| key.clone()).collect();
    let mut changes = Changes::begin(state);
    expired.iter().for_each(|key| changes.delete(key, &Bytes::new()));
    changes.finish();
    expired
}
