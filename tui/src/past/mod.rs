//! Earlier states of the keys: what a backup store offers, the point in time or file that is open, and restores from it.
//!
//! This module is pure data. `workers::past` reads the stores and the files, and writes the keys.

mod agent;
mod backups;
mod export;
mod query;
mod restore;
mod restore_plan;
mod state;
mod transfer;

pub use agent::{Agent, is_agent, pastable};
pub use backups::{alerts, backups_of};
pub use export::Export;
pub use query::{Activity, Comparison, KeyDifference, PastQuery, PastReply};
pub use quorate_keyspace::diff::DifferenceKind;
pub use quorate_observe::agent_json::{Backup, Backups};
pub use restore::{Impact, KeyRestore, KeySample, KeySelection, NOTHING_WRITTEN, Restore};
pub use restore_plan::{PreparedRestore, resume_command};
pub use state::{Origin, PastState, Source};
pub use transfer::KeyTransfer;
