//! Answers the queries about backups and earlier states, and executes restores.

mod export;
mod index;
mod leftovers;
mod restore;
mod worker;

pub use restore::{PlannedWrites, execute};
pub use worker::PastWorker;
