//! The log entry that records the remaining time of leases.

use quorate_proto::etcdserverpb::{InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest};

/// Builds the entry from (id, seconds left). 0 seconds clears a lease's checkpoint.
pub fn checkpoint_request(leases: &[(i64, i64)]) -> InternalRaftRequest {
    let checkpoint = |&(id, remaining_ttl): &(i64, i64)| LeaseCheckpoint { id, remaining_ttl };
    let checkpoints = leases.iter().map(checkpoint).collect();
    let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints });
    InternalRaftRequest { lease_checkpoint, ..InternalRaftRequest::default() }
}
