//! From a restore target to a snapshot file. Every command that chooses a backup goes through [`resolve`].
//!
//! `resolver` plans from the catalogue alone, `replay` decides which recorded events to apply, and `materialize` does the I/O.

mod imported;
mod materialize;
mod refusal;
mod remnants;
mod replay;
mod resolver;
mod rows;
mod windows;

pub use materialize::{Materialized, Request, materialize};
pub use refusal::Refusal;
pub use replay::{Replay, ReplayError};
pub use resolver::{
    Plan, Stop, Target, find_backup, resolve, restorable_revision, select_timeline,
};
pub use windows::{Window, windows};
