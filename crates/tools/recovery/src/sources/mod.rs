//! Finds the data that a recovery could start from, and ranks it by data loss before anything is stopped.
//!
//! `choose` lists the candidates. `examine` exports the best survivor and compares it with the
//! store's `history`, so that `ranking` knows its exact revision and condition.

mod candidates;
mod choose;
mod examine;
mod history;
mod latest;
mod mismatch;
mod ranking;
mod source;
mod wal;

pub use candidates::{Candidates, Wal};
pub use choose::{Choice, choose, inventory_of};
pub use examine::{Examined, Inspected, Survivor};
pub use history::{History, unusable_store, use_the_store};
pub use ranking::{Comparison, Unreadable};
pub use source::Trust;
pub use source::{Origin, RecoverySource, is_wanted, stored_revision};
pub use wal::export_on_base;
