//! Everything that a run has observed. Each sibling module adds methods for the part that it checks.

use std::sync::LazyLock;

use parking_lot::Mutex;

use super::kv::KvOperation;
use super::leases::{Hold, LeaseRecord};
use super::revisions::Revision;
use super::watches::Delivery;

pub static HISTORY: LazyLock<Mutex<History>> = LazyLock::new(Mutex::default);

#[derive(Default)]
pub struct History {
    /// All revisions from 2 on. Revision 1 is the empty store.
    pub(super) revisions: Vec<Revision>,
    /// The highest revision in any response so far.
    pub(super) acknowledged: i64,
    /// The highest revision that the operator has asked to compact.
    pub(super) compacted: i64,
    pub(super) kv: Vec<KvOperation>,
    /// Ordered by lease ID. The first lease has ID 1.
    pub(super) leases: Vec<LeaseRecord>,
    pub(super) holds: Vec<Hold>,
    pub(super) deliveries: Vec<Delivery>,
}

/// Fails the run if a correct server could not have produced the history.
pub fn check_history() {
    let history = HISTORY.lock();
    history.check_kv();
    history.check_watches();
    history.check_leases();
    history.check_locks();
}
