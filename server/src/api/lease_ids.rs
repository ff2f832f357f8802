//! Generates lease IDs for clients that do not choose one. As in etcd, IDs are sequential and not secret. New leases then
//! share database pages, whereas random IDs would make each flush write one page per lease.

use std::sync::atomic::{AtomicI64, Ordering};

#[derive(Debug)]
pub struct LeaseIds(AtomicI64);

impl LeaseIds {
    /// Starts at a random ID, so that members and restarts do not collide regardless of their clocks. IDs are positive and have
    /// 16 hex digits.
    pub fn random_start() -> LeaseIds {
        LeaseIds(AtomicI64::new((1 << 60) + (quorate_threads::random() % (6 << 60)).cast_signed()))
    }

    /// Returns the next ID, skipping those that clients have chosen themselves.
    pub(super) fn next(&self, is_taken: impl Fn(i64) -> bool) -> i64 {
        loop {
            let id = self.0.fetch_add(1, Ordering::Relaxed);
            if !is_taken(id) {
                return id;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_sequential_from_a_random_start() {
        let (ids, others) = (LeaseIds::random_start(), LeaseIds::random_start());
        let first = ids.next(|_| false);
        assert!(first > 0);
        assert_eq!(ids.next(|id| id == first + 1), first + 2);
        assert!(others.next(|_| false).abs_diff(first) > 1_000_000);
    }
}
