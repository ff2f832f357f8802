//! Checks that a lease lasts as long as promised and is never revived, and that a lock has one holder at a time.

use bytes::Bytes;

use super::history::History;
use crate::cluster::CLOCK_DRIFT;
use crate::world::{now, trace};

pub const LOCK_NAME: &str = "lock";
const LEASE_PREFIX: &str = "lease/";

#[derive(Clone, Copy, Debug)]
pub enum LockKind {
    Lock,
    Election,
}

pub fn lease_key(id: i64) -> Bytes {
    format!("{LEASE_PREFIX}{id}").into()
}

#[derive(Default)]
pub struct LeaseRecord {
    ttl_secs: u64,
    /// When each successful grant or renewal was sent.
    pub confirmed: Vec<u64>,
    /// The send time of each request whose response showed that the lease exists.
    pub seen_alive: Vec<u64>,
    /// When a client first asked to revoke it.
    pub given_up_at: Option<u64>,
    /// The first time at which it was known to be gone.
    ended_at: Option<u64>,
}

impl LeaseRecord {
    pub fn record_end(&mut self) {
        self.ended_at.get_or_insert(now());
    }

    /// The time until which the holder may rely on the lease, allowing for clock drift and rounding.
    fn promised_until(&self) -> u64 {
        let ttl_ms = self.ttl_secs * 1_000_000 / (1000 + CLOCK_DRIFT) - 2;
        let promised = self.confirmed.iter().max().map_or(0, |sent| sent + ttl_ms);
        promised.min(self.given_up_at.unwrap_or(u64::MAX))
    }
}

/// One period in which a client held the lock or led the election.
pub(super) struct Hold {
    lease: i64,
    key: Bytes,
    acquired_at: u64,
    released_at: u64,
}

impl History {
    /// Returns the new lease's id.
    pub fn begin_lease(&mut self, ttl: i64) -> i64 {
        self.leases.push(LeaseRecord { ttl_secs: ttl.unsigned_abs(), ..Default::default() });
        self.leases.len() as i64
    }

    pub fn lease(&mut self, id: i64) -> &mut LeaseRecord {
        &mut self.leases[id as usize - 1]
    }

    pub fn has_ended(&mut self, id: i64) -> bool {
        self.lease(id).ended_at.is_some()
    }

    /// Records that a lease has ended if `key` is its [`lease_key`]. Nothing else deletes such a key.
    pub(super) fn record_deleted(&mut self, key: &[u8]) {
        let id = std::str::from_utf8(key)
            .ok()
            .and_then(|key| key.strip_prefix(LEASE_PREFIX)?.parse().ok());
        if let Some(id) = id {
            self.lease(id).record_end();
        }
    }

    pub fn record_acquired(&mut self, lease: i64, key: Bytes) {
        self.holds.push(Hold { lease, key, acquired_at: now(), released_at: u64::MAX });
    }

    pub fn record_released(&mut self, lease: i64) {
        self.holds
            .iter_mut()
            .filter(|hold| hold.lease == lease)
            .for_each(|hold| hold.released_at = now());
    }

    pub(super) fn check_leases(&self) {
        for (id, lease) in (1..).zip(&self.leases) {
            let Some(ended_at) = lease.ended_at else { continue };
            // A request sent after the lease ended must not find it alive. That includes one sent in the same
            // millisecond, because it cannot have arrived before the lease ended.
            if let Some(sent) =
                lease.confirmed.iter().chain(&lease.seen_alive).find(|sent| **sent >= ended_at)
            {
                let reason = format!(
                    "lease {id} had ended by {ended_at}, but a request sent at {sent} confirmed it"
                );
                trace::fail_at(*sent, &reason);
            }
            if ended_at < lease.promised_until() {
                let reason = format!(
                    "lease {id} was promised until {}, but ended early",
                    lease.promised_until()
                );
                trace::fail_at(ended_at, &reason);
            }
        }
    }

    /// Checks that each holder was once first in the queue, and that no two holds overlap. A hold
    /// ends at its release, or when its lease is no longer promised.
    pub(super) fn check_locks(&self) {
        let held_until = |hold: &Hold| {
            hold.released_at.min(self.leases[hold.lease as usize - 1].promised_until())
        };
        for (index, hold) in self.holds.iter().enumerate() {
            let was_first = self.revisions.iter().any(|revision| {
                let queue = revision
                    .pairs
                    .values()
                    .filter(|pair| pair.key.starts_with(LOCK_NAME.as_bytes()));
                queue
                    .min_by_key(|pair| pair.create_revision)
                    .is_some_and(|first| first.key == hold.key)
            });
            if !was_first {
                let reason = format!(
                    "lease {} won the lock without ever being first in its queue",
                    hold.lease
                );
                trace::fail_at(hold.acquired_at, &reason);
            }
            let overlaps =
                |earlier: &&Hold| hold.acquired_at < held_until(earlier).min(held_until(hold));
            if let Some(earlier) = self.holds[..index].iter().find(overlaps) {
                let reason =
                    format!("leases {} and {} both hold the lock", earlier.lease, hold.lease);
                trace::fail_at(hold.acquired_at, &reason);
            }
        }
    }
}
