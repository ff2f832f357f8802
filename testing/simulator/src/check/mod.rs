//! Checks that a correct server could have produced what the clients observed.
//!
//! The sequence of revisions that the members apply is the order in which the cluster claims that all writes happened.
//! Every response names its revision, so checking linearizability needs no search: the order must explain each
//! response, and agree with real time.

mod history;
mod kv;
mod leases;
mod revisions;
mod watches;

pub use history::{HISTORY, check_history};
pub use kv::{KEYS, KvOutcome, KvRequest, key_range, value_of};
pub use leases::{LOCK_NAME, LockKind, lease_key};
pub use revisions::record_revisions;
