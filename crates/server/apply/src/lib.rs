//! Applies log entries, producing rows, an outcome and watch events. This is the only code that changes replicated
//! state.
//!
//! Applying is deterministic: it reads no clock, randomness, configuration or network. The proposer puts any such input
//! into the entry. A [`quorate_raft::Fatal`] stops the member.
//!
//! Effects happen in this order: rows are collected in one batch, the batch is written, in-memory state is published,
//! and outcomes are returned.

mod access;
mod applier;
mod auth;
mod image;
mod kv;
mod member;
mod observer;
mod outcome;
mod state;
mod txn;
mod v2;

pub use access::Authorizer;
pub use applier::Applier;
pub use image::{ImportError, Imported, import};
pub use observer::ApplyObserver;
pub use outcome::{Outcome, Reply};
pub use state::State;
pub use txn::read_only_txn;
