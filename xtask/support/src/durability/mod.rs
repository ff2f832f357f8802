//! A write load that records acknowledged writes, faults to inject under it, and the reads that verify the writes.

mod fault;
mod ledger;
mod load;
pub mod reads;
mod soak;

pub use fault::{Fault, Injection};
pub use ledger::{Ledger, nothing_lost};
pub use load::{Load, PREFIX, Pace};
pub use soak::Soak;
