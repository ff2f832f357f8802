//! Guarded plans: what a change to a cluster would check, do and mean, as data, before anything is done.
//!
//! ```text
//! ClusterSnapshot + Act ──plan──► Plan ──(confirm: no check blocks)──► ConfirmedPlan ──Runner──► cluster
//!                                                                                      └► Progress, ActRecord
//! ```
//! The tools show a [`Plan`]; only a [`ConfirmedPlan`], which cannot be made in any other way, changes a cluster. The runner
//! makes the checks again before every step, on a fresh picture, and refuses to change anything when it is read-only. No
//! terminal here, and nothing is decided for the operator.

mod auth;
mod act;
mod checks;
pub(crate) mod command;
mod preconditions;
mod consistency;
mod defragment;
mod files;
mod keys;
mod lost_response;
mod execute;
mod members;
mod progress;
mod alarm_recovery;
mod replace;
mod run;
mod snapshot_file;
mod space;
mod step;
mod wait;

pub use act::{AccountChange, Act, Permission, Reach, plan};
pub(crate) use checks::ROOM_SHARE;
pub use command::{script, shell_word};
pub use defragment::defragment;
pub use execute::{Made, StepError};
pub use members::{
    add as member_add, move_leader, promote as member_promote, remove as member_remove,
};
pub use progress::{ActRecord, Outcome, Progress, StepRecord};
pub(crate) use alarm_recovery::room_to_win;
pub use run::{ConfirmedPlan, PlanError, Runner};
pub use step::{Action, Check, Confirmation, Plan, Step, Verdict};
