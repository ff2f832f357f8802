//! The pod side of `kubectl quorate recover`, for a release of the Helm chart.
//!
//! The plugin has every pod describe its volume (`survey`), and asks one pod to pick where to recover
//! (`choice`). It sends any snapshot file to the chosen pod (`upload`), and runs `recover` there.
//! `unfinished` decides whether that pod's journal of an earlier recovery still applies.
//!
//! `planner/pods.rs` makes the request (`in_pods`), and `steps/pods.rs` carries it out through `control`.
//! `hints` adapts the errors on their way to the operator.

mod choice;
mod control;
mod hints;
mod survey;
mod unfinished;
mod upload;

pub use choice::Findings;
pub use control::{Sidecar, not_lost};
pub use hints::with_chart_hint;
pub use survey::{own_survivor, survey};
pub use unfinished::{Unfinished, is_current_rollback};
pub use upload::{discard_upload, receive};
