//! Acts that run or have run, how they are taken back, the audit file with a line before and after each of their steps, and the
//! journal that tells of an act that was broken off. What can be done, and its plans, are in the cluster crate.

mod audit;
mod draft;
mod job;
mod journal;
mod undo;

pub use audit::{Audit, AuditLine};
pub use draft::Draft;
pub use job::{Job, JobStep, Jobs, StepState, job_word};
pub use journal::{BrokenOff, Entry, Head, Journal};
pub use undo::{Replaced, WayBack};
