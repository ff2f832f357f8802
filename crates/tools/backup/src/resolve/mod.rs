//! From a restore target to a snapshot file. Every command that chooses a backup goes through [`resolve`].
//!
//! `resolver` plans from the catalogue alone, `replay` decides which recorded events to apply, and `materialize` does the I/O.
//! `view` carries out the same plans for reading keys. `shortfall` and `key_loss` object to a result that is not what was asked for.

mod approximations;
mod imported;
mod key_loss;
mod materialize;
mod preview;
mod refusal;
mod remnants;
mod replay;
mod resolver;
mod rows;
mod shortfall;
mod view;
mod windows;

pub use key_loss::reject_key_loss;
pub use materialize::{Materialized, Purpose, Request, materialize, materialize_best};
pub use refusal::Refusal;
pub use resolver::{Plan, Target, find_backup, resolve, restorable_revision, select_timeline};
pub use view::{Listing, open_view};
pub use windows::{Window, windows, windows_of};
#[cfg(test)]
pub use {materialize::Failure, materialize::replay_object, replay::Replay, rows::Rows};
