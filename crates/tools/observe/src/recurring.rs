//! The latencies that a member has shown repeatedly. With few samples, a p99 is just the slowest one, which proves
//! nothing.

use std::time::Duration;

use super::endpoint_cache::EndpointCache;

/// How many samples must be slow.
pub(super) const REPEATS: usize = 3;

/// For each latency, the highest value that [`REPEATS`] recent samples have reached. Zero with fewer samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recurring {
    pub fsync: Duration,
    pub commit: Duration,
    /// The latency of linearizable reads.
    pub read: Duration,
}

impl Recurring {
    pub(super) fn of(endpoint: &EndpointCache) -> Self {
        Self {
            fsync: endpoint.fsync.recurring(),
            commit: endpoint.commit.recurring(),
            read: endpoint.consensus.recurring_read(),
        }
    }
}

impl Default for Recurring {
    /// For a snapshot that lacks the samples. Rules cap the reported latencies at these values, so `MAX` caps nothing.
    fn default() -> Self {
        Self { fsync: Duration::MAX, commit: Duration::MAX, read: Duration::MAX }
    }
}
