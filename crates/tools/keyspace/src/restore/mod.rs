//! Writes keys from a view into a live cluster, in four steps:
//!
//! 1. [`Plan::new`] compares the view with the cluster at one revision. It changes nothing, and keeps the values
//!    that it has read from the cluster.
//! 2. [`Plan::review`] finds what would make the restore unsafe, and orders its writes.
//! 3. [`Journal::create`] saves the plan with the old and new values, and syncs it. This is the undo file.
//! 4. [`execute`] applies the journal, and checks that no other client deletes the keys again.
//!    Each write succeeds only if its key is still as the plan saw it.
//!
//! To resume, execute the journal again. To undo, [`Plan::undo`] turns the journal into a new plan.
//! [`Plan::transfer`] plans to delete, copy or rename live keys instead.

mod deletions;
mod executor;
mod frame;
mod journal;
mod key_file;
mod kubernetes;
mod plan;
mod quota;
mod review;
mod run;
mod states;
mod transaction;
mod transfer;
mod undo;

pub use executor::Outcome;
pub use journal::{Journal, Mirror};
pub use kubernetes::leader::{INTERIM_LEADER, Leader};
pub use kubernetes::volumes::LostClaim;
pub use plan::{Action, LeasePolicy, Options, Plan, SkipReason, Step};
pub use review::{Finding, Review, Safeguards};
pub use run::execute;
pub use transfer::{NewPrefix, OldNames, Transfer};
