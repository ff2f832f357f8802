//! Metadata keys, limits and identities shared by both ends of a peer connection. The messages are in `quorate_proto`.

use bytes::{Buf, Bytes};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

use crate::peer::transport::{Lane, PeerError};
use quorate_state::types::MemberId;

/// Metadata key: the sender's cluster ID.
pub(super) const CLUSTER: &str = "quorate-cluster-id";
/// Metadata key: the caller's member ID.
pub(super) const CALLER: &str = "quorate-member-id";
/// Metadata key: the intended recipient's member ID.
pub(super) const TARGET: &str = "quorate-target-id";
/// Metadata key: the caller's founding ID. On an error: the caller belongs to another founding.
pub(super) const FOUNDING: &str = "quorate-founding-id";
/// Metadata key that is present if the caller's founding ID is settled.
pub(super) const SETTLED: &str = "quorate-founding-settled";
/// Metadata key that is present on streams of bulk data.
pub(super) const BULK: &str = "quorate-bulk";
/// Metadata key: a random number that changes whenever the sender's process restarts.
pub(super) const INCARNATION: &str = "quorate-incarnation";
/// Metadata key on an error: the caller has been removed from the cluster.
pub(super) const REMOVED: &str = "quorate-removed";
/// Maximum message size. A single entry may hold the largest request that an operator allows.
pub(super) const MESSAGE_MAX: usize = 512 << 20;
/// The kind of forwarded request that serves as a ping. The transport answers it immediately, with a [`Pong`].
/// The request lists the caller's advertised peer URLs, separated by commas.
pub(super) const KIND_PING: u32 = 0;

/// The IDs that a member presents to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster_id: u64,
    pub member_id: MemberId,
}

pub(super) fn mark_lane(metadata: &mut MetadataMap, lane: Lane) {
    if lane == Lane::Bulk {
        metadata.insert(BULK, AsciiMetadataValue::from_static("1"));
    }
}

/// The response to a ping.
pub(super) struct Pong {
    /// The bulk data that the sender has received from the caller.
    pub(super) delivered_bytes: u64,
    /// The sender's [`INCARNATION`].
    pub(super) incarnation: u64,
}

impl Pong {
    pub(super) fn encode(&self) -> Bytes {
        [self.delivered_bytes, self.incarnation].into_iter().flat_map(u64::to_be_bytes).collect()
    }

    /// # Errors
    /// A field is missing, as in the response of a release before 0.4.0. A connection is used only after a ping, so such
    /// a peer gets no other request.
    pub(super) fn decode(mut body: Bytes) -> Result<Pong, PeerError> {
        let mut field = || body.try_get_u64().map_err(|_| PeerError::TooOld);
        Ok(Pong { delivered_bytes: field()?, incarnation: field()? })
    }
}
