//! Request statistics by client and by key prefix, which root reads at `/quorate/load`.
//!
//! ```text
//! handler ──► Meter ──► LoadTracker ──► this thread's Shard ──► Sketch     per request
//! GET /quorate/load ──► Report ◄── all shards, and the open watch streams  on demand
//! ```
//! Memory is fixed, the values of keys are never recorded, and nothing here changes how a request
//! is served. A serving thread uses about 160 KiB, a watch stream 400 bytes, and each further prefix that it watches 100.

mod endpoint;
mod flow;
mod meter;
mod report;
mod shard;
mod sketch;
#[cfg(test)]
mod tests;
mod tracker;
mod watch_meter;

pub use flow::{Call, Client, Text};
pub use tracker::LoadTracker;

pub(super) use endpoint::handle;
pub(super) use meter::{RouterMeter, SharedUser};
pub(super) use watch_meter::WatchMeter;
