//! Scenarios that random faults do not produce, because they need a long fault, much data or an operator's mistake.
//! Each runs on a small share of the seeds, except `distant_members`, `failover_time`, `no_new_connections`, `renewal_burst` and
//! `silent_network`, which run on request.

mod distant_members;
mod failover_time;
mod host_pause;
mod lost_files;
mod new_member;
mod no_new_connections;
mod refounding;
mod renewal_burst;
mod rollback;
mod sick_minority;
mod silent_network;

pub use distant_members::run as distant_members;
pub use failover_time::{LeaderFault, run as failover_time};
pub use host_pause::run as host_pause;
pub use lost_files::run as lost_files;
pub use new_member::run as new_member;
pub use no_new_connections::run as no_new_connections;
pub use refounding::run as refounding;
pub use renewal_burst::run as renewal_burst;
pub use rollback::run as rollback;
pub use sick_minority::run as sick_minority;
pub use silent_network::{Silence, run as silent_network};
