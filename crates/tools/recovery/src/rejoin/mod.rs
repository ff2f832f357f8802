//! Adds this host's member to a cluster that has a quorum, in place of a failed member or in addition
//! to the others. `cluster` finds the cluster, `plan` checks that joining is safe, `losses` counts what it
//! sets aside, `steps` joins, and `reclaim` frees the space that catching up has used.

mod cluster;
mod losses;
mod plan;
mod reclaim;
mod steps;

pub use plan::{Findings, Next, Options, Prepared, prepare};
pub use steps::Rejoin;
