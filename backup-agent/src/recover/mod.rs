//! Guided recovery: rebuilds a cluster that has permanently lost quorum, from a survivor's data directory or from a backup.
//!
//! - `sources` and `compare` find the available data and rank it by data loss.
//! - `inventory` reads the chosen source.
//! - `request` is what the operator asked for, and `plan` is a pure function of request and inventory.
//! - `execute` runs and verifies the `steps`, and records them in the `journal` so that an interrupted recovery can resume.
//! - `report` states what was lost, how long it took, and what clients must do.
//!
//! The survivor's directory is never modified. Nothing runs before the plan is confirmed.

mod compare;
mod execute;
mod inventory;
mod journal;
mod left_running;
mod plan;
mod report;
mod request;
mod sources;
mod steps;
mod urls;
mod workspace;

pub use compare::{Comparison, Unreadable, age};
pub use execute::{execute, undo};
pub use inventory::{
    BackupFacts, Inventory, RecordedFacts, STOP_TIMEOUT, ServerKind, SurvivorFacts, TailEntry,
    read_survivor, survivor_error,
};
pub use journal::{Journal, Progress, StepRecord};
pub use plan::{Plan, PlannedStep, make_plan};
pub use report::{RecoveryReport, StepReport};
pub use request::{MemberTarget, RecoverRequest, SourceRequest, Tail};
pub use sources::{Origin, Source, Trust, in_store, recorded_at};
pub use steps::check_dropped;
pub use urls::moved_client_url;
pub use workspace::{Access, JOURNAL, StepCache, Workspace};
