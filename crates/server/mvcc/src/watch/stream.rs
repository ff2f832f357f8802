//! The hub's interface for one connection: create and cancel watchers, request progress, and receive messages.

use super::queue::Queue;
use super::watcher::{Interest, StreamKey};
use super::{Delivery, Hub};
use crate::{KeyRange, Store};
use bytes::Bytes;
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::WatchCreateRequest;
use quorate_proto::etcdserverpb::watch_create_request::FilterType;
use std::sync::Arc;

/// A validated request to create a watcher.
#[derive(Clone, Debug)]
pub struct WatchCreate {
    pub(super) watch_id: i64,
    pub(super) interest: Interest,
    pub(super) start_revision: i64,
    pub(super) progress_notify: bool,
    pub(super) may_fragment: bool,
}

impl WatchCreate {
    /// Validates a client's request. etcd first rejects a negative start revision, then checks permissions on the range
    /// as sent, and then rejects an empty range.
    ///
    /// # Errors
    /// The range is empty or the start revision is negative.
    pub fn from_request(request: &WatchCreateRequest) -> Result<WatchCreate, WatchCreateError> {
        if request.start_revision < 0 {
            return Err(WatchCreateError::NegativeRevision);
        }
        // Copy, so that the watcher does not retain the request buffer.
        let key = match request.key.as_ref() {
            [] => Bytes::from_static(&[0]),
            key => Bytes::copy_from_slice(key),
        };
        let range = KeyRange::new(key, Bytes::copy_from_slice(&request.range_end));
        if range.is_empty() {
            return Err(WatchCreateError::EmptyRange);
        }
        let filters = |filter| request.filters.contains(&i32::from(filter));
        Ok(WatchCreate {
            watch_id: request.watch_id,
            interest: Interest {
                range,
                no_put: filters(FilterType::Noput),
                no_delete: filters(FilterType::Nodelete),
                prev_kv: request.prev_kv,
            },
            start_revision: request.start_revision,
            progress_notify: request.progress_notify,
            may_fragment: request.fragment,
        })
    }
}

/// Why a watcher was not created. The client gets a response with `created`, `canceled` and ID -1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchCreateError {
    /// The id is in use on the stream.
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
    /// The range ends at or before its start.
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    /// The start revision is below zero.
    #[error("{}", EtcdError::Compacted.text())]
    NegativeRevision,
}

/// The watchers of one connection. They continue when a snapshot replaces the store. Dropping the stream cancels them.
///
/// Requests and [`WatchStream::recv`] may come from different tasks, but only one task may receive.
#[derive(Debug)]
pub struct WatchStream {
    hub: Arc<Hub>,
    key: StreamKey,
    queue: Arc<Queue>,
}

impl Store {
    /// Opens a stream without watchers.
    pub fn watch_stream(&self) -> WatchStream {
        let queue =
            Arc::new(Queue::new(self.hub.limits, Arc::clone(&self.counters), self.hub.budgets()));
        WatchStream { hub: Arc::clone(&self.hub), key: self.hub.open_stream(), queue }
    }
}

impl WatchStream {
    /// Creates a watcher and returns its ID. Its first message is [`super::DeliveryBody::Created`], with the store's
    /// revision. A watcher without a start revision sees the changes after that revision.
    ///
    /// # Errors
    /// The id is in use.
    pub fn create(&self, request: WatchCreate) -> Result<i64, WatchCreateError> {
        self.hub.create(self.key, &self.queue, request)
    }

    /// Cancels a watcher and queues [`super::DeliveryBody::Canceled`]. For an unknown ID, returns false and queues
    /// nothing.
    pub fn cancel(&self, watch_id: i64) -> bool {
        self.hub.cancel(self.key, watch_id, &self.queue)
    }

    /// The ID and key range of each watcher.
    pub fn ranges(&self) -> Vec<(i64, KeyRange)> {
        self.hub.ranges(self.key)
    }

    /// Requests one progress message for the whole stream. It is sent immediately, with the store's revision, if the
    /// stream has watchers and all are caught up and have reached their start revision. Otherwise it is deferred, and
    /// the condition is checked again whenever a watcher becomes synced.
    pub fn request_progress(&self) {
        self.hub.request_progress(self.key, &self.queue);
    }

    /// Call this at every progress interval. Sends progress to each watcher that requested it, is caught up, and has
    /// had no events since the last call.
    pub fn tick_progress(&self) {
        self.hub.tick_progress(self.key, &self.queue);
    }

    /// Waits for the next message. Cancel-safe.
    pub async fn recv(&self) -> Delivery {
        loop {
            if let Some(delivery) = self.try_recv() {
                return delivery;
            }
            self.queue.ready().await;
        }
    }

    /// The next message, if there is one.
    pub fn try_recv(&self) -> Option<Delivery> {
        let (delivery, starved) = self.queue.pop();
        if !starved.is_empty() {
            self.hub.enqueue_unsynced(starved);
        }
        delivery
    }

    /// Reports that the caller now accounts for the memory of the last received message. The message counts against the
    /// queues' memory budget until this call or the next receive.
    pub fn release_in_transit(&self) {
        self.queue.release_in_transit();
    }

    /// Number of queued messages. A connection should stop accepting requests while this is large, to bound the memory
    /// used by a client that sends requests but does not read.
    pub fn n_waiting(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn hub(&self) -> &Hub {
        &self.hub
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.hub.close_stream(self.key);
        self.queue.clear();
    }
}
