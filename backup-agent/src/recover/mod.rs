//! The guided recovery: a cluster that has lost its quorum for good is brought back from one survivor's data
//! directory, or from a backup.
//!
//! ```text
//! sources     every place that data can come from; compare: which of them loses least
//! inventory   what is there: the survivor's database and log, or a backup; what would be lost
//! request     what is asked for; the plan is a pure function of (request, inventory)
//! plan        steps in order, each with the etcdctl lines it equals and how to undo it
//! journal     what was done, on disk; a recovery that was cut short goes on where it stopped
//! execute     do, then check, step by step
//! steps       a file per kind of step
//! report      what was lost, how long it took, what clients have to do
//! ```
//! The survivor's directory is only ever read. Nothing runs before the plan was shown and confirmed.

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
    BackupFacts, Inventory, RecordedFacts, STOP_PATIENCE, ServerKind, SurvivorFacts, TailEntry,
    read_survivor, survivor_error,
};
pub use journal::{Journal, Progress, StepRecord};
pub use plan::{Plan, PlannedStep, make_plan};
pub use report::{RecoveryReport, StepReport};
pub use request::{MemberTarget, RecoverRequest, SourceRequest, Tail};
pub use sources::{Origin, Source, Trust, in_store, recorded_at};
pub use steps::check_dropped;
pub use urls::moved_client_url;
pub use workspace::{Access, JOURNAL, Seen, Workspace};
