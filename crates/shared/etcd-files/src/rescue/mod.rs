//! Exports a dead member as a snapshot file, by replaying its unapplied log entries onto its
//! database with etcd's semantics. Needs no server and does not modify the directory.
//!
//! [`rescue`] needs intact files; [`Salvage`] also handles damaged ones. Membership is not carried over: a snapshot
//! is restored into a new cluster.

mod apply;
mod auth;
mod continuity;
mod describe;
mod etcd_v2;
mod fill;
mod incomplete;
mod member_log;
mod overlap;
mod permission;
mod rebuild;
mod salvage;
mod state;
mod store;
mod txn;
mod v2;
mod write;

pub use continuity::OTHER_HISTORY;
pub(crate) use continuity::{Joined, prove};
pub use describe::{KeyRange, affected_keys, describe, may_write, request_of};
pub use member_log::MemberLog;
pub use salvage::{Findings, Salvage, SalvageOptions, Salvaged, Staged, write_empty_database};
pub use write::{Rescued, rescue};
