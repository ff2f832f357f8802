//! A member's background tasks. They read the state and change replicated data only by proposing to raft.

mod auto_compaction;
mod compactor;
mod corruption;
mod leases;
mod nospace;
mod promotion;
mod publish;
mod v2;
mod version;

pub use auto_compaction::{AutoCompaction, RetentionError};
pub use compactor::{COMPACTION_QUEUE, CompactorOptions, spawn_compactor};
pub use corruption::{CorruptionCheck, HASH_REQUEST, Inconsistent, serve_hash_request};
pub use leases::LeaseManager;
pub use nospace::NospaceRecovery;
pub use promotion::promote_learners;
pub use publish::publish_attributes;
pub use v2::V2Expirer;
pub use version::monitor_cluster_version;
