//! Replays the log on a database with missing rows, and reports the keys that may be wrong.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_input::go_quote::quote;
use quorate_proto::leasepb;

use super::apply::put_lease;
use super::describe::affected_keys;
use super::fill::Filled;
use super::state::State;
use super::store::Changes;
use super::write::{Replayed, replay};
use crate::datadir::{Survivor, TailPolicy};
use crate::error::Result;

/// The TTL of a lease that is known only from its keys, in seconds.
const LOST_LEASE_TTL: i64 = 3600;

/// Adds the keys that the missing rows may have affected to `filled.missing`.
pub(super) fn replay_on(
    state: &mut State<'_>,
    survivor: &Survivor,
    policy: TailPolicy,
    filled: &mut Filled,
) -> Result<Replayed> {
    if filled.lacks_leases {
        for (_, id) in orphaned_keys(state) {
            put_lease(state, leasepb::Lease { id, ttl: LOST_LEASE_TTL, remaining_ttl: 0 });
        }
    }
    // Replayed writes must get their original revisions, because later transactions compare them.
    let stored_revision = state.revision;
    let original_revision = stored_revision.max(filled.revision);
    state.revision = original_revision;
    // A write that is a no-op here may have succeeded originally: it may compare a missing row, or
    // a revision that an earlier no-op has shifted.
    let mut noop_keys = BTreeSet::new();
    let replayed = replay(state, survivor, policy, |entry| noop_keys.extend(affected_keys(entry)))?;
    filled.missing.extend(noop_keys.iter().map(|range| {
        let end = if range.range_end.is_empty() {
            String::new()
        } else {
            format!(" to {}", quote(&range.range_end))
        };
        format!(
            "key {}{end}: a recent write changed nothing, but may have succeeded originally",
            quote(&range.key)
        )
    }));
    // Delete the keys whose lease is gone, because they would never expire.
    let expired = orphaned_keys(state);
    let mut changes = Changes::begin(state);
    for (key, _) in expired {
        changes.delete(&key, &Bytes::new());
        filled
            .missing
            .push(format!("key {}: deleted, because its lease no longer exists", quote(&key)));
    }
    changes.finish();
    // If nothing was written, the file's newest row is still at the stored revision.
    if state.revision == original_revision {
        state.revision = stored_revision;
    }
    Ok(replayed)
}

/// The live keys whose lease does not exist, each with the lease ID.
fn orphaned_keys(state: &State<'_>) -> Vec<(Bytes, i64)> {
    let leased = state.live.iter().map(|(key, live)| (key.clone(), live.lease));
    leased.filter(|(_, id)| *id != 0 && !state.leases.contains_key(id)).collect()
}
