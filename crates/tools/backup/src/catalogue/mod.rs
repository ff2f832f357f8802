//! The catalogue: what a store holds. It is read once and then queried without I/O.

mod contents;
mod coverage;
mod delta_parts;
mod index;
pub mod lease_watch;
pub mod notes;
pub mod pins;
pub mod quarantine;
mod read;
pub mod replaced;
mod selector;
pub mod succession;
pub mod takeover;

pub use contents::{Catalogue, UNFINISHED_AGE};
pub use delta_parts::{read_delta, read_deltas, read_parts};
pub use selector::BackupSelector;
