//! Measures a watch stream: the watchers that it creates, the events that it is sent, and how far its client lags.

use super::meter::{client, stream_message, unary_call};
use super::{Call, Client, Text};
use crate::api::auth_caller::Credentials;
use crate::api::context::SharedContext;
use crate::api::slow_log::Rpc;
use crate::mvcc::watch::{AsyncWatchStream, Delivery, DeliveryBody};
use parking_lot::Mutex;
use prost::Message;
use quorate_proto::etcdserverpb::WatchCreateRequest;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Event bytes are summed locally. The sum is recorded at the first event after `BATCH_TIME`, or once it reaches
/// `BATCH_BYTES`.
const BATCH_TIME: Duration = Duration::from_millis(100);
const BATCH_BYTES: usize = 16 * 1024;

/// A stream is reported as lagging once this many messages are queued for its client.
const LAGGING_MESSAGES: usize = 4;

/// The open watch streams. A stream cannot report its own backlog, because it is not polled while its client is not reading.
/// The report inspects the streams through this registry instead.
///
/// The lock is taken when a watcher is created and when a stream ends, never for an event.
#[derive(Debug, Default)]
pub(super) struct WatchStreams(Mutex<Registry>);

#[derive(Debug, Default)]
struct Registry {
    streams: BTreeMap<u64, OpenStream>,
    last_id: u64,
}

#[derive(Debug)]
struct OpenStream {
    client: Client,
    /// The longest common prefix of the stream's watchers.
    prefix: Text,
    stream: Weak<AsyncWatchStream>,
}

#[derive(Debug)]
pub(super) struct LaggingStream {
    pub client: Client,
    pub prefix: Text,
    pub queued_messages: usize,
}

impl WatchStreams {
    /// The longest queue comes first.
    pub(super) fn lagging(&self) -> Vec<LaggingStream> {
        let lag = |open: &OpenStream| {
            let queued_messages = open.stream.upgrade()?.n_waiting();
            let (client, prefix) = (open.client, open.prefix);
            (queued_messages >= LAGGING_MESSAGES).then_some(LaggingStream {
                client,
                prefix,
                queued_messages,
            })
        };
        let mut lagging: Vec<_> = self.0.lock().streams.values().filter_map(lag).collect();
        lagging.sort_by_key(|stream| Reverse(stream.queued_messages));
        lagging
    }
}

/// Records one watch stream in the request statistics. Event bytes are summed first, because sending an event is so
/// cheap that recording each one would add noticeable CPU time.
pub struct WatchMeter {
    context: SharedContext,
    rpc: Rpc,
    client: Client,
    /// The stream's entry in the registry, once it has had a watcher.
    id: Option<u64>,
    /// The prefix of the first watcher, which the others usually share.
    prefix: Text,
    /// The watchers with another prefix, by watch ID.
    other_prefixes: HashMap<i64, Text>,
    /// The bytes sent under `prefix` since `recorded_at`.
    unrecorded_bytes: usize,
    recorded_at: Option<Instant>,
}

impl WatchMeter {
    pub fn new(context: SharedContext, rpc: Rpc) -> WatchMeter {
        WatchMeter {
            context,
            rpc,
            client: Client::default(),
            id: None,
            prefix: Text::default(),
            other_prefixes: HashMap::new(),
            unrecorded_bytes: 0,
            recorded_at: None,
        }
    }

    /// Records a create request. `watch_id` is `None` if it was rejected.
    pub fn created(
        &mut self,
        request: &WatchCreateRequest,
        watch_id: Option<i64>,
        credentials: &Credentials,
        stream: &Arc<AsyncWatchStream>,
    ) {
        self.client = client(&self.rpc, credentials);
        let (client, prefix) = (self.client, Text::new(&request.key).prefix());
        let call = unary_call(&self.rpc, client, request.encoded_len(), watch_id.map(|_| 0));
        self.context.load.record(&Call { key: prefix, took: None, ..call });
        let Some(watch_id) = watch_id else { return };
        let mut registry = self.context.load.watch_streams.0.lock();
        let Some(open) = self.id.and_then(|id| registry.streams.get_mut(&id)) else {
            registry.last_id += 1;
            let (id, stream) = (registry.last_id, Arc::downgrade(stream));
            registry.streams.insert(id, OpenStream { client, prefix, stream });
            (self.id, self.prefix) = (Some(id), prefix);
            return;
        };
        open.prefix = open.prefix.common_prefix(&prefix);
        if prefix != self.prefix {
            self.other_prefixes.insert(watch_id, prefix);
        }
    }

    pub fn delivered(&mut self, delivery: &Delivery, now: Instant) {
        match &delivery.body {
            DeliveryBody::Events { events, .. } => {
                match self.other_prefixes.get(&delivery.watch_id) {
                    Some(prefix) => self.record(*prefix, events.encoded_len()),
                    None => self.add_to_batch(events.encoded_len(), now),
                }
            }
            DeliveryBody::Canceled | DeliveryBody::Compacted { .. } => {
                self.other_prefixes.remove(&delivery.watch_id);
            }
            DeliveryBody::Created | DeliveryBody::Progress => {}
        }
    }

    fn add_to_batch(&mut self, bytes: usize, now: Instant) {
        self.unrecorded_bytes += bytes;
        let is_due = self.recorded_at.is_none_or(|at| now >= at + BATCH_TIME);
        if is_due || self.unrecorded_bytes >= BATCH_BYTES {
            self.record(self.prefix, self.unrecorded_bytes);
            (self.unrecorded_bytes, self.recorded_at) = (0, Some(now));
        }
    }

    fn record(&self, prefix: Text, bytes: usize) {
        self.context.load.record(&stream_message(&self.rpc, self.client, prefix, bytes));
    }
}

impl Drop for WatchMeter {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.record(self.prefix, self.unrecorded_bytes);
            self.context.load.watch_streams.0.lock().streams.remove(&id);
        }
    }
}
