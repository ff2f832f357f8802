//! Guided recovery: rebuilds a cluster that has permanently lost quorum, from a survivor's data or from
//! a backup. This is a library; the crate `quorate-backup-agent` parses the flags and prints.
//!
//! ```text
//! Options ──plan──► Next ─┬─► Recovery ──(the operator confirms its Plan)──► run ──► Outcome
//!    ▲                    └─► Question or Offer ─┐
//!    └──────────── an answer changes ────────────┘
//! ```
//!
//! The modules form layers. Each imports only those that are named after it in this table, which `cargo xtask check` enforces.
//!
//! | Layer | Modules | Job |
//! |---|---|---|
//! | commands | `planner`, `undo`, `recovery`, `rejoin` | [`plan()`] surveys the hosts and the store, and returns a [`Recovery`] or the next [`Question`]. `rejoin` adds one host to a running cluster, with the same parts. |
//! | steps | `report`, `plan`, `steps` | One list of steps for each mode, and what is printed before and after it. |
//! | checks | `pods`, `write_test`, `succession`, `preflight`, `question`, `situation`, `examined` | Whether the cluster is lost, and whether the new one takes its place. A `situation` has the gentler remedies. `pods` finds the pod of a Helm release that recovers, and controls the others. |
//! | workspace | `afterwards`, `unprotected`, `summary`, `losses`, `snapshot`, `workspace` | What the steps share, and its description for the operator. |
//! | request | `rollback`, `journal`, `request`, `in_pods`, `in_place` | What is stored, so that an interrupted recovery resumes, or is undone. |
//! | choice | `decision`, `sources`, `options` | What the operator wants, the ranking of the sources, and the pure decision that follows from a survey. |
//! | hosts | `addresses`, `host`, `survivor`, `member`, `operator`, `access`, `prober` | Reads members and their data, and moves that data. `quorate_control` stops, edits and starts them. |
//! | basics | `hook_processes`, `chart`, `k3s`, `inventory`, `facts`, `text`, `error` | Types and helpers that know nothing of a plan. |
//!
//! A survivor's data is never modified or deleted. Nothing changes before the plan is confirmed.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod access;
mod addresses;
mod afterwards;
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
mod question;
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
mod unprotected;
mod workspace;
mod write_test;

pub use access::Access;
pub use addresses::address_of;
pub use in_place::id_at;
pub use operator::{Operator, Store};
pub use options::{
    Directory, Goal, HostOptions, ManualOptions, Options, StoreChoice, WalChoice, Wanted,
};
pub use plan::Plan;
pub use planner::{
    Next, Offer, Task, backups, check_data_dir, data_dir_of, may_use_service_store, plan, rebuild,
};
pub use question::Question;
pub use recovery::{Outcome, Recovery};
pub use report::RecoveryReport;
pub use sources::{Comparison, Origin, RecoverySource, Trust};
pub use survivor::Tail;
pub use text::{list, section};
pub use undo::Undone;
pub use unprotected::{MemberHost, Unprotected, keep_encrypting, setup_everywhere};
