//! Watches with failover. After a disconnect, the watcher resumes on the next endpoint from the
//! revision after the last one seen. Events arrive exactly once and in order; an unrecoverable gap
//! is an error.

use crate::call::Client;
use crate::error::{ClientError, Result};
use bytes::Bytes;
use quorate_proto::etcdserverpb as pb;
use quorate_proto::mvccpb::Event;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Requests waiting to be sent on one watch stream: a create and a few progress requests.
const REQUEST_QUEUE: usize = 16;

/// Reconnect backoff. Doubles up to the maximum, with jitter.
const PAUSE_FIRST: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// What to watch.
#[derive(Clone, Debug, Default)]
pub struct WatchOptions {
    /// The key, or the start of a range.
    pub key: Bytes,
    /// Exclusive end of the range; empty for a single key (see [`crate::prefix_end`]).
    pub range_end: Bytes,
    /// Revision to start at; 0 means now.
    pub start_revision: i64,
    /// Include the previous key-value pair in each event.
    pub prev_kv: bool,
    /// Request periodic progress notifications while there are no events.
    pub progress_notify: bool,
    /// Filter out puts or deletes.
    pub filters: Vec<pb::watch_create_request::FilterType>,
    /// Allow the server to fragment large messages. The watcher reassembles them.
    pub fragment: bool,
}

/// Client for the Watch service.
#[derive(Clone)]
pub struct WatchClient(Client);

impl Client {
    /// Returns a client for the Watch service.
    pub fn watch(&self) -> WatchClient {
        WatchClient(self.clone())
    }
}

impl WatchClient {
    /// Creates a watcher. The first [`Watcher::next`] opens the stream.
    pub fn start(&self, options: WatchOptions) -> Watcher {
        let next_revision = options.start_revision;
        Watcher {
            client: self.0.clone(),
            options,
            link: None,
            next_revision,
            fragments: Vec::new(),
            pause: PAUSE_FIRST,
            is_over: false,
            was_rejected: false,
            closing: None,
        }
    }
}

/// An open watch stream, and the endpoint that serves it.
struct Link {
    requests: mpsc::Sender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
    endpoint_index: usize,
    endpoint: String,
}

/// One watch. Dropping it cancels it.
pub struct Watcher {
    client: Client,
    options: WatchOptions,
    link: Option<Link>,
    /// Where to resume after a disconnect; 0 until the server has reported a revision.
    next_revision: i64,
    /// Events of a fragmented message that is still incomplete.
    fragments: Vec<Event>,
    pause: Duration,
    is_over: bool,
    /// The last attempt to create the watch was rejected, so the next one uses a new token.
    was_rejected: bool,
    /// The message with which the server canceled the watch.
    closing: Option<pb::WatchResponse>,
}

/// A handle for requesting progress notifications on a running watch.
#[derive(Clone)]
pub struct Progress(mpsc::Sender<pb::WatchRequest>);

impl Progress {
    /// Requests a notification, which arrives as a message without events. Returns false if the
    /// stream is closed or its queue is full.
    pub fn request(&self) -> bool {
        let union = pb::watch_request::RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
        self.0.try_send(pb::WatchRequest { request_union: Some(union) }).is_ok()
    }
}

impl Watcher {
    /// Returns the next message: events, a progress notification (no events), or a creation
    /// confirmation (`created`, repeated after each reconnect). Cancel-safe.
    ///
    /// # Errors
    /// [`ClientError::Compacted`] if the revision was compacted, [`ClientError::WatchCanceled`] if
    /// the server cancels the watch, or any error that reconnecting cannot fix. After an error,
    /// returns `None`.
    pub async fn next(&mut self) -> Option<Result<pb::WatchResponse>> {
        while !self.is_over {
            if self.link.is_none()
                && let Err(error) = self.open().await
            {
                if let Some(error) = self.back_off(error).await {
                    return self.end(error);
                }
                continue;
            }
            let Some(link) = &mut self.link else { continue };
            let error = match link.responses.message().await {
                // The token may have expired since the last connection. That is reported as a cancellation, and some
                // releases of etcd call it "permission denied", so any rejection gets a second attempt.
                Ok(Some(message)) if message.created && message.canceled && !self.was_rejected => {
                    (self.link, self.was_rejected) = (None, true);
                    continue;
                }
                Ok(Some(message)) => match self.process(message) {
                    Ok(Some(message)) => return Some(Ok(message)),
                    Ok(None) => continue,
                    Err(error) => return self.end(error),
                },
                Ok(None) => {
                    let status = tonic::Status::unavailable("the server closed the watch stream");
                    ClientError::from_status(&link.endpoint, status)
                }
                Err(status) => ClientError::from_status(&link.endpoint, status),
            };
            self.client.pool.move_on(link.endpoint_index);
            self.link = None;
            self.fragments.clear();
            if let Some(error) = self.back_off(error).await {
                return self.end(error);
            }
        }
        None
    }

    /// A handle for progress requests on the current stream, if one is open.
    pub fn progress(&self) -> Option<Progress> {
        self.link.as_ref().map(|link| Progress(link.requests.clone()))
    }

    /// Fails over to the next endpoint without losing events. Call this when the current member has
    /// stopped responding.
    pub fn move_on(&mut self) {
        if let Some(link) = self.link.take() {
            self.client.pool.move_on(link.endpoint_index);
            self.fragments.clear();
        }
    }

    /// The message with which the server canceled the watch, if it did.
    pub fn closing(&self) -> Option<&pb::WatchResponse> {
        self.closing.as_ref()
    }

    /// The revision to resume from after a disconnect; 0 until the server has reported one.
    pub fn next_revision(&self) -> i64 {
        self.next_revision
    }

    fn end(&mut self, error: ClientError) -> Option<Result<pb::WatchResponse>> {
        self.is_over = true;
        self.link = None;
        Some(Err(error))
    }

    async fn open(&mut self) -> Result<()> {
        if self.was_rejected {
            self.client.session.forget_any().await;
        }
        let create = pb::WatchCreateRequest {
            key: self.options.key.clone(),
            range_end: self.options.range_end.clone(),
            start_revision: self.next_revision,
            progress_notify: self.options.progress_notify,
            filters: self.options.filters.iter().map(|filter| *filter as i32).collect(),
            prev_kv: self.options.prev_kv,
            watch_id: 0,
            fragment: self.options.fragment,
        };
        let union = pb::watch_request::RequestUnion::CreateRequest(create);
        let (requests, receiver) = mpsc::channel(REQUEST_QUEUE);
        // Queue this before opening the stream: servers send response headers only after the first
        // request.
        let _ = requests.try_send(pb::WatchRequest { request_union: Some(union) });
        let (endpoint_index, responses) =
            self.client.bidi_stream(WATCH, ReceiverStream::new(receiver)).await?;
        let endpoint = self.client.current_endpoint();
        self.link = Some(Link { requests, responses, endpoint_index, endpoint });
        Ok(())
    }

    /// Backs off before the next attempt, or returns the error if a retry cannot help.
    async fn back_off(&mut self, error: ClientError) -> Option<ClientError> {
        let token_refused = error.etcd() == Some(crate::EtcdError::InvalidAuthToken);
        if token_refused {
            self.client.session.forget_any().await;
        }
        let is_stream_broken =
            error.is_retryable() || matches!(error.code(), Code::Internal | Code::Unknown);
        let is_rejected_by_etcd = error.etcd().is_some_and(|_| !error.is_unavailable());
        // Another member may accept the watch, and the pool has already advanced past this one.
        let can_fail_over = error.is_learner_or_leaderless() && self.client.pool.len() > 1;
        if !token_refused && !can_fail_over && (!is_stream_broken || is_rejected_by_etcd) {
            return Some(error);
        }
        tokio::time::sleep(self.pause.mul_f64(rand::random_range(0.75..1.25))).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        None
    }

    /// Tracks the revision, reassembles fragments, and turns cancellations into errors.
    fn process(&mut self, mut message: pb::WatchResponse) -> Result<Option<pb::WatchResponse>> {
        (self.pause, self.was_rejected) = (PAUSE_FIRST, false);
        if message.compact_revision != 0 || message.canceled {
            self.closing = Some(message.clone());
        }
        if message.compact_revision != 0 {
            return Err(ClientError::Compacted { compact_revision: message.compact_revision });
        }
        if message.canceled {
            let reason = if message.cancel_reason.is_empty() {
                crate::EtcdError::FutureRevision.text().to_owned()
            } else {
                message.cancel_reason
            };
            return Err(ClientError::WatchCanceled { reason });
        }
        if message.fragment {
            self.fragments.append(&mut message.events);
            return Ok(None);
        }
        if !self.fragments.is_empty() {
            let mut events = std::mem::take(&mut self.fragments);
            events.append(&mut message.events);
            message.events = events;
        }
        let revision = message.header.as_ref().map_or(0, |header| header.revision);
        let last = message.events.last().and_then(|event| event.kv.as_ref());
        match last {
            Some(kv) => self.next_revision = kv.mod_revision + 1,
            // A progress notification guarantees that all events up to its revision were sent. The
            // revision of a creation confirmation only counts for a watch that starts now: one that
            // starts at an earlier revision has yet to receive its events.
            None if message.created && self.next_revision != 0 => {}
            None => self.next_revision = self.next_revision.max(revision + 1),
        }
        Ok(Some(message))
    }

    /// The messages as a stream.
    pub fn into_stream(self) -> impl futures::Stream<Item = Result<pb::WatchResponse>> + Send {
        futures::stream::unfold(self, |mut watcher| async move {
            watcher.next().await.map(|message| (message, watcher))
        })
    }
}
