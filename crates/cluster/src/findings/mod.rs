//! Diagnostic rules: pure functions that turn a snapshot into findings with evidence and advice.
//!
//! A rule that lacks its input reports "not checked" instead of passing.

mod host;
mod latency;
mod leader;
mod members;
mod quorum;
mod remedy;
mod report;
mod space;
mod thresholds;
mod versions;

pub use remedy::{Location, Remedy};
pub use report::{ClusterState, Finding, NotChecked, Report, Severity, evaluate};
pub use thresholds::Thresholds;

use report::{Verdict, all_unknown};

#[cfg(test)]
mod tests;
