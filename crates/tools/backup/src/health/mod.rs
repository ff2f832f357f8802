//! The health verdict: whether a store protects a cluster. `status`, `check` and the running agent all compute it with
//! [`Health::assess`]. `doctor` and the dashboard only relay it.

mod agent;
mod offer;
mod store_summary;
mod verdict;

pub use agent::{ABSENCE_MAX, AgentState, Cadence};
pub use offer::{NeededKey, Offer};
pub use store_summary::{StoreSummary, failing_stores, store_summaries};
pub use verdict::{Cause, Health, Limits, two_clusters_error};
