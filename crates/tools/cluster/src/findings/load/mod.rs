//! Rules about the load that clients cause: large reads, write storms, lease leaks, slow watchers and failing requests.
//!
//! A high request rate alone is never a finding. On Quorate, a finding also names the client and the prefix.

mod culprit;
mod disk;
mod rules;
#[cfg(test)]
mod tests;

pub use rules::needs_longer_observation;

pub(super) use disk::attribute_slowness;
pub(super) use rules::{error_rate, large_reads, lease_leak, slow_watchers, write_storm};
