//! Guided recovery: rebuilds a cluster that has permanently lost quorum, from a survivor's data or from
//! a backup. This is a library; the crate `quorate-backup-agent` parses the flags and prints.
//!
//! ```text
//! Options ──plan──► Next ─┬─► Recovery ──(the operator confirms its Plan)──► run ──► Outcome
//!    ▲                    └─► Question or Offer ─┐
//!    └──────────────── Answer ◄──────────────────┘
//! ```
//!
//! - The `planner` takes a `survey` of the hosts and the store, from which a pure `decision` follows. If that
//!   is to recover, it ranks the `sources` and runs the `preflight`. Its result is a `request`, from which the
//!   `plan` and its `summary` are derived.
//! - The `succession` says whether the new cluster takes the old one's place, or may be a rehearsal.
//! - `steps` has one list for each mode. The `journal` records their progress, so that an interrupted
//!   recovery resumes, and `undo` reverses them.
//! - A `rollback` returns a working cluster to an earlier state, with the same steps.
//! - Where a person could decide, the planner returns a [`Question`] or an [`Offer`]. A `situation` has the gentler remedies.
//! - In place, the steps stop, edit and start each member through `quorate_control`. `host` reads and moves its data.
//! - In a release of the Helm chart, `pods` finds the pod that recovers, and controls the others.
//! - `rejoin` adds one host to a running cluster, with the same parts.
//!
//! A survivor's data is never modified or deleted. Nothing changes before the plan is confirmed.

mod access;
mod addresses;
mod afterwards;
mod answer;
pub mod chart;
pub mod decision;
pub mod error;
mod examined;
pub mod facts;
mod hook_processes;
pub mod host;
mod in_place;
mod in_pods;
mod inventory;
mod journal;
mod k3s;
mod losses;
mod member;
mod operator;
mod options;
mod plan;
mod planner;
pub mod pods;
mod preflight;
mod prober;
mod recovery;
pub mod rejoin;
mod report;
mod request;
mod rollback;
pub mod situation;
mod snapshot;
mod sources;
mod steps;
mod succession;
mod summary;
mod survivor;
mod text;
mod undo;
mod workspace;
mod write_test;

pub use access::Access;
pub use answer::{Answer, State};
pub use in_place::id_at;
pub use operator::{Operator, Store};
pub use options::{
    Directory, Goal, HostOptions, ManualOptions, Options, StoreChoice, TargetOptions, WalChoice,
    Wanted,
};
pub use plan::Plan;
pub use planner::{
    Next, Offer, OpenQuestion, Question, Task, backups, check_data_dir, data_dir_of,
    may_use_service_store, plan,
};
pub use recovery::{Outcome, Recovery};
pub use report::RecoveryReport;
pub use sources::{Comparison, Origin, RecoverySource, Trust};
pub use survivor::Tail;
pub use text::{list, section};
pub use undo::Undone;
