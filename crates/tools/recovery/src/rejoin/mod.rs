//! Adds this host's member to a cluster that has a quorum, in place of a failed member or in addition
//! to the others. `cluster` finds the cluster, `plan` checks that joining is safe, `losses` counts what it
//! sets aside, and `steps` joins.

mod cluster;
mod losses;
mod plan;
mod steps;

pub use plan::{Findings, Next, Options, Prepared, prepare};
pub use steps::Rejoin;
