//! The health verdict: whether a store protects a cluster. `status`, `check` and the running agent all compute it here.

mod store_summary;
mod verdict;

pub use store_summary::{StoreSummary, store_summaries};
pub use verdict::{Cause, Health, Limits};
