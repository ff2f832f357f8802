//! The messages that a watch stream passes to its connection: a `WatchResponse` without the fields that only the
//! server's `api` module knows.

use super::EncodedEvents;
use std::sync::Arc;

/// The watch ID of a response that applies to all watchers of a stream.
pub(super) const ALL_WATCHERS: i64 = -1;

/// One message for the client.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    /// The watcher, or -1 for all watchers of the stream.
    pub watch_id: i64,
    /// `header.revision`; 0 for a watch that is canceled because of a compaction.
    pub revision: i64,
    pub body: DeliveryBody,
}

#[derive(Clone, Debug, PartialEq)]
pub enum DeliveryBody {
    /// The watcher was created (`created = true`). Always its first message.
    Created,
    /// The events of one or more complete revisions.
    Events {
        /// The changes, encoded and shared with all watchers that see the same ones.
        events: Arc<EncodedEvents>,
        /// Whether the client accepts a fragmented response (`fragment` in its request).
        may_fragment: bool,
    },
    /// All events up to the header's revision have been delivered.
    Progress,
    /// The client has canceled the watcher (`canceled = true`).
    Canceled,
    /// The next revision that the watcher needs is compacted (`canceled = true` and `compact_revision`).
    Compacted { compact_revision: i64 },
}

impl Delivery {
    pub(super) fn n_events(&self) -> usize {
        match &self.body {
            DeliveryBody::Events { events, .. } => events.n_events(),
            DeliveryBody::Created
            | DeliveryBody::Progress
            | DeliveryBody::Canceled
            | DeliveryBody::Compacted { .. } => 0,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match &self.body {
            DeliveryBody::Events { events, .. } => events.encoded_len(),
            DeliveryBody::Created
            | DeliveryBody::Progress
            | DeliveryBody::Canceled
            | DeliveryBody::Compacted { .. } => 0,
        }
    }
}
