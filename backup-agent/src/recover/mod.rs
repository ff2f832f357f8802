//! Guided recovery: rebuilds a cluster that has permanently lost quorum, from a survivor's data directory or from a backup.
//!
//! - `sources` and `compare` find the available data and rank it by data loss.
//! - `inventory` reads the chosen source.
//! - `request` is what the operator asked for, and `plan` is a pure function of request and inventory.
//! - `execute` runs and verifies the `steps`, and records them in the `journal` so that an interrupted recovery can resume.
//! - `report` states what was lost, how long it took, and what clients must do.
//! - `in_place` extends a request with hosts. Its steps then stop, `edit` and start the members through `host`, after the `preflight`.
//! - `rejoin` adds one host to a running cluster, with the same parts.
//!
//! A survivor's data is never modified or deleted. Nothing runs before the plan is confirmed.

mod compare;
mod edit;
mod execute;
pub mod host;
mod in_place;
mod inventory;
mod journal;
mod k3s;
mod learner;
mod left_running;
mod plan;
pub mod preflight;
pub mod rejoin;
mod report;
mod request;
mod sources;
mod steps;
mod survivor;
mod urls;
mod workspace;

pub use compare::{Comparison, Unreadable, age};
pub use execute::{execute, undo};
pub use in_place::{HostPlan, InPlace, leftovers, new_id};
pub use inventory::{BackupFacts, Inventory, RecordedFacts, ServerKind, SurvivorFacts, TailEntry};
pub use journal::{Journal, Progress, StepRecord};
pub use plan::{Plan, PlannedStep, make_plan};
pub use report::{RecoveryReport, StepReport};
pub use request::{MemberTarget, RecoverRequest, SourceRequest, Tail};
pub use sources::{Origin, Source, Trust, in_store, recorded_at};
pub use steps::{check_dropped, check_old_members};
pub use survivor::{Exported, Values, export_survivor, read_survivor};
pub use urls::moved_client_url;
pub use workspace::{Access, JOURNAL, StepCache, Workspace};
