//! The raft log, on disk and in memory: openraft's storage traits implemented on etcd's write-ahead log (WAL).
//!
//! Reading order: [`codec`] (entry conversion), [`view`] (in-memory index and cache), [`writer`] (queue and writer
//! thread), [`group`] (group commit), [`open`] (startup), [`reconcile`] (checking the log against the state), [`store`]
//! (openraft's traits).

pub(super) mod codec;
mod group;
mod open;
#[cfg(test)]
mod purge_tests;
mod reconcile;
#[cfg(test)]
mod replaced_tests;
mod store;
#[cfg(test)]
mod tests;
mod view;
mod writer;

pub(super) use open::{LogEnvironment, LogIdentity, Opened, open};
pub use reconcile::{StateSide, join_log_and_state};
pub(super) use store::LogStore;
