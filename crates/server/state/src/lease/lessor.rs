//! The lessor: every lease with its keys, and, on the leader only, the deadlines.
//!
//! Grants, revocations, attachments and checkpoints are replicated through `apply`. Deadlines are the only volatile
//! state: the leader holds them, and a new leader recomputes them (`etcd:server/lease/lessor.go`).

use crate::clock::SharedClock;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_proto::errors::EtcdError;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use super::LEASE_TTL_SECONDS_MAX;
use super::keys::Keys;

/// What `LeaseTimeToLive` reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseInfo {
    /// Granted time to live in seconds.
    pub granted_ttl: i64,
    /// Whole seconds left; the granted TTL if this member is not the leader.
    pub remaining_ttl: i64,
    /// Attached keys in key order; empty unless requested.
    pub keys: Vec<Bytes>,
}

/// Outcome of a keep-alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// Renewed for this many seconds.
    Renewed(i64),
    /// The lease has expired and its revocation is not applied yet, or a checkpoint of the lease is in flight. The
    /// outcome is known once the revocation or checkpoint is applied.
    Pending,
    /// Renewed on this member, but the next leader would start from an older checkpoint. The caller must clear the
    /// checkpoint through the log.
    Checkpointed,
    /// No such lease.
    NotFound,
    /// This member is not tracking deadlines as the leader of the requested term.
    NotLeading,
}

/// A revocation or checkpoint that the leader of the given term has proposed and that is not applied yet. It can still
/// be applied until that term ends, even if the leader loses its quorum in the meantime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InFlight {
    Revocation(u64),
    Checkpoint(u64),
}

#[derive(Debug)]
struct Lease {
    granted_ttl: i64,
    /// Seconds left at the last checkpoint, 0 for none.
    checkpoint_ttl: i64,
    keys: Keys,
    /// Monotonic time of expiry; `None` while this member is not the leader.
    deadline: Option<Duration>,
    in_flight: Option<InFlight>,
}

impl Lease {
    fn new(granted_ttl: i64, checkpoint_ttl: i64) -> Lease {
        let keys = Keys::default();
        Lease { granted_ttl, checkpoint_ttl, keys, deadline: None, in_flight: None }
    }

    /// The time that the lease gets when a leader starts tracking it.
    fn starting_ttl(&self) -> Duration {
        seconds(if self.checkpoint_ttl > 0 { self.checkpoint_ttl } else { self.granted_ttl })
    }
}

#[derive(Debug, Default)]
struct Table {
    leases: HashMap<i64, Lease>,
    /// (deadline, id) of every lease while this member leads.
    by_deadline: BTreeSet<(Duration, i64)>,
    /// The term in which this member tracks the deadlines.
    term: Option<u64>,
}

impl Table {
    fn set_deadline(&mut self, id: i64, deadline: Option<Duration>) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        if let Some(old) = lease.deadline {
            self.by_deadline.remove(&(old, id));
        }
        lease.deadline = deadline;
        if let Some(new) = deadline {
            self.by_deadline.insert((new, id));
        }
    }
}

/// All leases of the cluster as this member has applied them.
#[derive(Debug)]
pub struct Lessor {
    clock: SharedClock,
    table: Mutex<Table>,
}

impl Lessor {
    pub fn new(clock: SharedClock) -> Lessor {
        Lessor { clock, table: Mutex::default() }
    }

    /// Removes all leases. Used when a snapshot replaces the state.
    pub fn clear(&self) {
        let mut table = self.table.lock();
        table.leases.clear();
        table.by_deadline.clear();
    }

    /// Loads a stored lease at startup. Times are in seconds.
    pub fn restore(&self, id: i64, granted_ttl: i64, checkpoint_ttl: i64) {
        let mut table = self.table.lock();
        table.leases.insert(id, Lease::new(granted_ttl, checkpoint_ttl));
        self.start_deadline(&mut table, id, Duration::ZERO);
    }

    /// Grants a lease.
    ///
    /// # Errors
    /// The id is 0 or in use, or the TTL is too large.
    pub fn grant(&self, id: i64, ttl: i64) -> Result<(), EtcdError> {
        if id == 0 {
            return Err(EtcdError::LeaseNotFound);
        }
        if ttl > LEASE_TTL_SECONDS_MAX {
            return Err(EtcdError::LeaseTtlTooLarge);
        }
        let mut table = self.table.lock();
        if table.leases.contains_key(&id) {
            return Err(EtcdError::LeaseExists);
        }
        table.leases.insert(id, Lease::new(ttl, 0));
        self.start_deadline(&mut table, id, Duration::ZERO);
        Ok(())
    }

    /// Removes a lease and returns its keys in key order; the caller deletes them.
    pub fn revoke(&self, id: i64) -> Option<Vec<Bytes>> {
        let mut table = self.table.lock();
        table.set_deadline(id, None);
        let lease = table.leases.remove(&id)?;
        Some(lease.keys.to_vec())
    }

    /// Records a lease's remaining seconds (0 clears the checkpoint). Returns its granted TTL, or `None` for an unknown
    /// lease.
    pub fn checkpoint(&self, id: i64, remaining_ttl: i64) -> Option<i64> {
        let mut table = self.table.lock();
        let lease = table.leases.get_mut(&id)?;
        // A checkpoint never adds time.
        lease.checkpoint_ttl = remaining_ttl.clamp(0, lease.granted_ttl);
        if remaining_ttl > 0 {
            lease.in_flight.take_if(|entry| matches!(entry, InFlight::Checkpoint(_)));
        }
        Some(lease.granted_ttl)
    }

    pub fn exists(&self, id: i64) -> bool {
        self.table.lock().leases.contains_key(&id)
    }

    /// Moves a key from one lease to another; 0 means no lease.
    pub fn move_key(&self, key: &[u8], from: i64, to: i64) {
        if from == to {
            return;
        }
        let mut table = self.table.lock();
        if let Some(lease) = table.leases.get_mut(&from) {
            lease.keys.remove(key);
        }
        if let Some(lease) = table.leases.get_mut(&to) {
            // Copy the key. It is a slice of its row, and would keep the value in memory for the life of the lease.
            lease.keys.insert(Bytes::copy_from_slice(key));
        }
    }

    /// Keys attached to a lease, in key order; `None` for an unknown lease.
    pub fn keys(&self, id: i64) -> Option<Vec<Bytes>> {
        Some(self.table.lock().leases.get(&id)?.keys.to_vec())
    }

    /// Number of keys that are attached to a lease.
    pub fn n_keys(&self, id: i64) -> usize {
        self.table.lock().leases.get(&id).map_or(0, |lease| lease.keys.len())
    }

    pub fn len(&self) -> usize {
        self.table.lock().leases.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All lease IDs, earliest deadline first.
    pub fn ids(&self) -> Vec<i64> {
        let table = self.table.lock();
        let mut ids: Vec<_> =
            table.leases.iter().map(|(id, lease)| (lease.deadline, *id)).collect();
        // Renewals must not wait for the sort.
        drop(table);
        ids.sort_unstable();
        ids.into_iter().map(|(_, id)| id).collect()
    }

    /// A lease's TTLs and, optionally, its keys; `None` for an unknown lease.
    pub fn info(&self, id: i64, with_keys: bool) -> Option<LeaseInfo> {
        let now = self.clock.now();
        let table = self.table.lock();
        let lease = table.leases.get(&id)?;
        let remaining = lease.deadline.map(|deadline| deadline.saturating_sub(now).as_secs());
        let remaining_ttl =
            remaining.map_or(lease.granted_ttl, |s| i64::try_from(s).unwrap_or(i64::MAX));
        let keys = if with_keys { lease.keys.to_vec() } else { Vec::new() };
        Some(LeaseInfo { granted_ttl: lease.granted_ttl, remaining_ttl, keys })
    }

    /// Starts tracking deadlines as the leader. Every lease gets its full or checkpointed TTL plus `extension`, so that
    /// no client loses time to the election.
    pub fn lead(&self, term: u64, extension: Duration) {
        let mut table = self.table.lock();
        table.term = Some(term);
        let ids: Vec<i64> = table.leases.keys().copied().collect();
        for id in ids {
            self.start_deadline(&mut table, id, extension);
        }
    }

    /// Stops tracking deadlines.
    pub fn follow(&self) {
        let mut table = self.table.lock();
        table.term = None;
        table.by_deadline.clear();
        for lease in table.leases.values_mut() {
            lease.deadline = None;
        }
    }

    /// The term in which this member tracks the deadlines. This does not imply that it is still the leader.
    pub fn term(&self) -> Option<u64> {
        self.table.lock().term
    }

    /// Resets a lease's deadline to its granted TTL from now. Report success to the client only if a quorum has
    /// confirmed this member as the leader of `term` since the request arrived.
    pub fn renew(&self, term: u64, id: i64) -> Renewal {
        let now = self.clock.now();
        let mut table = self.table.lock();
        if table.term != Some(term) {
            return Renewal::NotLeading;
        }
        let Some(lease) = table.leases.get(&id) else { return Renewal::NotFound };
        if lease.deadline.is_some_and(|deadline| deadline <= now) {
            return Renewal::Pending;
        }
        let renewal = match lease.checkpoint_ttl {
            _ if lease.in_flight == Some(InFlight::Checkpoint(term)) => Renewal::Pending,
            0 => Renewal::Renewed(lease.granted_ttl),
            _ => Renewal::Checkpointed,
        };
        let deadline = now + seconds(lease.granted_ttl);
        table.set_deadline(id, Some(deadline));
        renewal
    }

    /// Whether any deadline has passed.
    pub fn has_expired(&self) -> bool {
        let now = self.clock.now();
        self.table.lock().by_deadline.first().is_some_and(|(deadline, _)| *deadline <= now)
    }

    /// Returns up to `limit` expired leases, oldest first. They stay expired for the rest of the term.
    pub fn begin_revocations(&self, limit: usize) -> Vec<i64> {
        let now = self.clock.now();
        let Table { leases, by_deadline, term } = &mut *self.table.lock();
        let due = by_deadline.iter().take_while(|(deadline, _)| *deadline <= now);
        let mark = |(_, id): &(Duration, i64)| {
            leases.get_mut(id)?.in_flight = term.map(InFlight::Revocation);
            Some(*id)
        };
        due.take(limit).filter_map(mark).collect()
    }

    /// The leases with more than `threshold` left.
    pub fn long_lived(&self, threshold: Duration) -> Vec<i64> {
        let from = (self.clock.now() + threshold, i64::MAX);
        self.table.lock().by_deadline.range(from..).map(|(_, id)| *id).collect()
    }

    /// Returns (ID, whole seconds left) for those of `ids` that have not expired. Until the checkpoint is applied,
    /// renewing one of these leases returns [`Renewal::Pending`], because the checkpoint would otherwise undo the
    /// renewal.
    pub fn begin_checkpoints(&self, ids: &[i64]) -> Vec<(i64, i64)> {
        let now = self.clock.now();
        let Table { leases, term, .. } = &mut *self.table.lock();
        let mark = |id: &i64| {
            let lease = leases.get_mut(id)?;
            let left = lease.deadline?.checked_sub(now)?.as_secs().max(1);
            lease.in_flight = term.map(InFlight::Checkpoint);
            Some((*id, left.cast_signed()))
        };
        ids.iter().filter_map(mark).collect()
    }

    /// Gives a lease its starting TTL plus `extension`, if this member tracks deadlines. A lease whose revocation was
    /// proposed in this term stays expired.
    fn start_deadline(&self, table: &mut Table, id: i64, extension: Duration) {
        let (Some(term), Some(lease)) = (table.term, table.leases.get(&id)) else { return };
        let deadline = match lease.in_flight == Some(InFlight::Revocation(term)) {
            true => Duration::ZERO,
            false => self.clock.now() + lease.starting_ttl() + extension,
        };
        table.set_deadline(id, Some(deadline));
    }
}

fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.max(0).unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::ManualClock;
    use std::sync::Arc;

    fn lessor() -> (Arc<ManualClock>, Lessor) {
        let clock = Arc::new(ManualClock::default());
        (clock.clone(), Lessor::new(clock))
    }

    /// Only a leader lets leases expire, and a renewal moves the deadline.
    #[test]
    fn only_the_leader_tracks_deadlines() {
        let (clock, lessor) = lessor();
        lessor.grant(7, 10).unwrap();
        clock.advance(Duration::from_secs(60));
        assert!(lessor.begin_revocations(10).is_empty());
        assert_eq!(lessor.renew(1, 7), Renewal::NotLeading);
        lessor.lead(1, Duration::from_secs(1));
        clock.advance(Duration::from_secs(10));
        assert_eq!(lessor.info(7, false).unwrap().remaining_ttl, 1);
        assert_eq!(lessor.renew(1, 7), Renewal::Renewed(10));
        clock.advance(Duration::from_secs(10));
        assert_eq!(lessor.renew(1, 7), Renewal::Pending);
        assert_eq!(lessor.begin_revocations(10), vec![7]);
        lessor.follow();
        assert!(lessor.begin_revocations(10).is_empty());
    }

    /// A new leader starts from the checkpoint, not from the granted TTL, and a checkpoint never adds time.
    #[test]
    fn checkpoints_bound_the_ttl_after_a_leader_change() {
        let (clock, lessor) = lessor();
        lessor.grant(1, 100).unwrap();
        lessor.checkpoint(1, 500);
        assert_eq!(lessor.checkpoint(1, 40), Some(100));
        lessor.lead(1, Duration::ZERO);
        clock.advance(Duration::from_secs(39));
        assert!(lessor.begin_revocations(10).is_empty());
        clock.advance(Duration::from_secs(1));
        assert_eq!(lessor.begin_revocations(10), vec![1]);
    }

    /// A leader that regains its quorum within a term must not renew a lease whose revocation is still in its log.
    #[test]
    fn a_revocation_in_flight_holds_for_the_term() {
        let (clock, lessor) = lessor();
        lessor.grant(7, 10).unwrap();
        lessor.lead(1, Duration::ZERO);
        clock.advance(Duration::from_secs(10));
        assert_eq!(lessor.begin_revocations(10), [7]);
        lessor.follow();
        lessor.lead(1, Duration::ZERO);
        assert_eq!(lessor.renew(1, 7), Renewal::Pending);
        lessor.follow();
        lessor.lead(3, Duration::ZERO);
        assert_eq!(lessor.renew(1, 7), Renewal::NotLeading);
        assert_eq!(lessor.renew(3, 7), Renewal::Renewed(10));
    }

    /// A renewal must also clear the checkpoint. Otherwise the next leader would expire the lease earlier than its
    /// holder was promised.
    #[test]
    fn a_renewal_is_complete_only_without_a_checkpoint() {
        let (clock, lessor) = lessor();
        lessor.grant(7, 100).unwrap();
        lessor.lead(1, Duration::ZERO);
        clock.advance(Duration::from_secs(60));
        assert_eq!(lessor.begin_checkpoints(&[7, 8]), [(7, 40)]);
        assert_eq!(lessor.renew(1, 7), Renewal::Pending);
        lessor.checkpoint(7, 40);
        assert_eq!(lessor.renew(1, 7), Renewal::Checkpointed);
        lessor.checkpoint(7, 0);
        assert_eq!(lessor.renew(1, 7), Renewal::Renewed(100));
    }

    /// A key belongs to one lease at a time; revoking returns what is attached, in key order.
    #[test]
    fn keys_move_between_leases() {
        let (_, lessor) = lessor();
        lessor.grant(1, 10).unwrap();
        lessor.grant(2, 10).unwrap();
        let (a, b) = (Bytes::from_static(b"a"), Bytes::from_static(b"b"));
        lessor.move_key(&b, 0, 1);
        lessor.move_key(&a, 0, 1);
        lessor.move_key(&b, 1, 2);
        lessor.move_key(&b, 2, 1);
        assert_eq!(lessor.revoke(2), Some(vec![]));
        assert_eq!(lessor.revoke(1), Some(vec![a, b]));
        assert_eq!(lessor.revoke(1), None);
    }

    /// Kubernetes attaches a lease to each event. The lease must not keep the events' values in memory.
    #[test]
    fn a_lease_does_not_hold_the_row_of_its_key() {
        let (_, lessor) = lessor();
        lessor.grant(1, 10).unwrap();
        let row = Bytes::from(b"key and a long value".to_vec());
        lessor.move_key(&row.slice(..3), 0, 1);
        assert!(row.is_unique());
        assert_eq!(lessor.keys(1).unwrap(), ["key"]);
    }

    /// Invalid grants get the same errors as in etcd.
    #[test]
    fn invalid_grants_are_rejected() {
        let (_, lessor) = lessor();
        assert_eq!(lessor.grant(0, 10), Err(EtcdError::LeaseNotFound));
        assert_eq!(lessor.grant(1, LEASE_TTL_SECONDS_MAX + 1), Err(EtcdError::LeaseTtlTooLarge));
        lessor.grant(1, 10).unwrap();
        assert_eq!(lessor.grant(1, 10), Err(EtcdError::LeaseExists));
    }
}
