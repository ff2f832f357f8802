//! Guarded plans: the checks, steps and impact of a change, as data that can be reviewed before anything runs.
//!
//! ```text
//! ClusterSnapshot + Operation ──plan──► Plan ──(confirm: no check blocks)──► ConfirmedPlan ──Runner──► cluster
//!                                                                                      └► Progress, AuditRecord
//! ```
//! The tools display a [`Plan`]. Only a [`ConfirmedPlan`] can change a cluster, and confirming is the only way to get
//! one. The runner repeats the checks on a fresh snapshot before each step, and rejects all changes when it is
//! read-only. This module has no terminal code and leaves every decision to the operator.

mod checks;
pub(crate) mod command;
mod compaction;
mod consistency;
mod defragment;
mod execute;
mod files;
mod keys;
mod lost_response;
mod members;
mod min_gain;
mod nospace;
mod operation;
mod peer_names;
mod preconditions;
mod progress;
mod promote;
mod release;
mod repair;
mod replace;
mod run;
mod snapshot_file;
mod space;
mod start_command;
mod step;
mod target;
mod unattended;
mod wait;
mod writable;

pub(crate) use checks::QUOTA_HEADROOM_LIMIT;
pub(crate) use command::Etcdctl;
pub use command::{script, shell_word};
pub use defragment::defragment;
pub use execute::{StepError, StepOutput};
pub use keys::{REGISTRY, write_checks};
pub use members::{add as member_add, move_leader, remove as member_remove};
pub use min_gain::MinGain;
pub(crate) use nospace::{
    blocking_learners, down_members, is_down, reclaim_without_down_voters, reclaimable_space,
    returning_members, shrink_a_learner,
};
pub(crate) use operation::advised_step;
pub use operation::{KeyScope, Operation, plan};
pub use peer_names::unresolved_peer_name;
pub use progress::Progress;
pub use promote::promote as member_promote;
pub(crate) use promote::{doubt_about_learner, ready_share};
pub use quorate_observe::{AuditRecord, Outcome, StepRecord, runs_quorate};
pub use release::Feature;
pub use replace::remove_before_rejoin;
pub use run::{ConfirmedPlan, PlanError, Runner};
pub(crate) use space::{alarm_name, started_learners};
pub use step::{Action, Check, Confirmation, Plan, Step, Verdict};
pub use target::Target;
pub use unattended::{Obstacle, defragment_member_unattended, defragment_unattended};
