//! The log on disk and in memory: etcd's write-ahead log underneath, openraft's storage traits on top.
//!
//! Reading order: [`codec`] (an entry in both worlds), [`view`] (what is in memory), [`writer`] (who writes when),
//! [`group`] (how a group is written), [`open`] (start), [`reconcile`] (log and state), [`store`] (openraft's traits). Replication
//! and commitment are decided elsewhere.

pub(super) mod codec;
mod group;
mod open;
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
