//! Tracks running and finished actions: undo, the audit log, and the journal that detects interrupted actions. The
//! actions and their plans are defined in the cluster crate.

mod audit;
mod draft;
mod intent;
mod job;
mod journal;
mod undo;

pub use audit::{Audit, AuditLine};
pub use draft::{Draft, OldDraft};
pub use intent::Intent;
pub use job::{Job, JobOutcome, JobStep, Jobs, StepState};
pub use journal::{Entry, Head, Interrupted, Journal, LoggedState};
pub use undo::{Replaced, Undo};
