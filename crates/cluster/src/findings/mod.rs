//! What is wrong with a cluster, how it is known, and what to do next. Pure rules over a snapshot.
//!
//! A rule that lacks its figures says so instead of passing: "not known" is not "fine".

mod leader;
mod host;
mod members;
mod quorum;
mod remedy;
mod report;
mod space;
mod latency;
mod thresholds;
mod versions;

pub use remedy::{Place, Remedy};
pub use report::{ClusterState, Finding, NotChecked, Report, Severity, evaluate};
pub use thresholds::Thresholds;

use report::{Verdict, all_unknown};

#[cfg(test)]
mod tests;
