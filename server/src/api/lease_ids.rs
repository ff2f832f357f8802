//! Ids for leases whose clients name none. They count up, as etcd's do: the rows of new leases then share their pages, where
//! random ones would make each flush write a page for every lease. They are no secret.

use std::sync::atomic::{AtomicI64, Ordering};

/// See the module.
#[derive(Debug)]
pub struct LeaseIds(AtomicI64);

impl LeaseIds {
    /// Ids that begin anywhere, so that no other member and no other start has them, whatever the clocks say. They are positive
    /// and have sixteen digits.
    pub fn anywhere() -> LeaseIds {
        LeaseIds(AtomicI64::new((1 << 60) + (quorate_threads::random() % (6 << 60)).cast_signed()))
    }

    /// An id that was not given yet, and that no client has chosen by itself.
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

    /// One member's ids are neighbours, those of two are not.
    #[test]
    fn ids_count_up_from_anywhere() {
        let (ids, others) = (LeaseIds::anywhere(), LeaseIds::anywhere());
        let first = ids.next(|_| false);
        assert!(first > 0);
        assert_eq!(ids.next(|id| id == first + 1), first + 2);
        assert!(others.next(|_| false).abs_diff(first) > 1_000_000);
    }
}
