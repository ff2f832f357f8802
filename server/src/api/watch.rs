//! The Watch service: one stream, many watchers (`etcd:server/etcdserver/api/v3rpc/watch.go`).
//!
//! A stream does not have its own task. When the connection polls the stream for the next message, the stream handles the
//! client's requests and the deliveries from the watch hub. A client that stops reading therefore costs only the memory of
//! its bounded queue.

use super::auth_caller::Credentials;
use super::context::SharedContext;
use super::load::WatchMeter;
use super::services::{Encoding, GRPC_OVERHEAD_BYTES};
use super::status::grpc_text;
use super::watch_auth::WatchAuth;
use super::watch_codec::{WatchCodec, WatchFrame};
use crate::mvcc::watch::{AsyncWatchStream, Delivery, DeliveryBody, WatchCreate, WatchCreateError};
use futures::Stream;
use http::{Request as HttpRequest, Response as HttpResponse};
use quorate_http::{RequestBody, Shares};
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::watch_request::RequestUnion;
use quorate_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;
use tokio::sync::watch;
use tonic::codec::CompressionEncoding;
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};

/// The watch ID in the response to a failed create request.
const NO_WATCHER: i64 = -1;
/// Requests are not read while this many messages wait for the client.
const WAITING_MAX: usize = 1024;
/// Maximum consecutive deliveries before the stream polls its other inputs.
const CONSECUTIVE_DELIVERIES_MAX: u32 = 16;

type Frames = Pin<Box<dyn Stream<Item = Result<WatchFrame, Status>> + Send>>;

/// Handler of the Watch service.
#[derive(Clone)]
pub struct WatchApi {
    context: SharedContext,
    request_bytes_max: usize,
    encoding: Encoding,
}

impl WatchApi {
    pub fn new(context: SharedContext, request_bytes_max: usize, encoding: Encoding) -> WatchApi {
        WatchApi { context, request_bytes_max, encoding }
    }

    pub async fn call(&self, request: HttpRequest<RequestBody>) -> HttpResponse<tonic::body::Body> {
        let mut grpc = Grpc::new(WatchCodec)
            .apply_max_message_size_config(Some(self.request_bytes_max), Some(i32::MAX as usize));
        if self.encoding == Encoding::Gzip {
            let gzip = CompressionEncoding::Gzip;
            grpc = grpc.accept_compressed(gzip).send_compressed(gzip);
        }
        grpc.streaming(Handler(self.context.clone()), request).await
    }
}

struct Handler(SharedContext);

impl tower::Service<Request<Streaming<WatchRequest>>> for Handler {
    type Response = Response<Frames>;
    type Error = Status;
    type Future = std::future::Ready<Result<Response<Frames>, Status>>;

    fn poll_ready(&mut self, _cx: &mut TaskContext<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Streaming<WatchRequest>>) -> Self::Future {
        let credentials = Credentials::of(request.metadata(), request.extensions());
        let auth = WatchAuth::new(self.0.clone(), credentials);
        let meter = request.extensions().get().map(|rpc| WatchMeter::new(self.0.clone(), *rpc));
        let session = Session::new(self.0.clone(), request.into_inner(), auth, meter);
        let shares = session.shares.clone();
        let frames = futures::stream::unfold(session, |mut session| async move {
            let frame = session.next().await?;
            Some((frame, session))
        });
        let mut response: Self::Response = Response::new(Box::pin(frames));
        response.extensions_mut().insert(shares);
        std::future::ready(Ok(response))
    }
}

/// One stream of one client.
struct Session {
    context: SharedContext,
    requests: Streaming<WatchRequest>,
    /// A client may close its sending side and keep receiving.
    is_request_side_open: bool,
    stream: Arc<AsyncWatchStream>,
    auth: WatchAuth,
    meter: Option<WatchMeter>,
    outbox: VecDeque<WatchFrame>,
    /// Memory reservations of the large messages that are being sent.
    shares: Shares,
    progress: tokio::time::Interval,
    stop: watch::Receiver<bool>,
    has_failed: bool,
    consecutive_deliveries: u32,
}

/// An event that wakes a stream.
enum Input {
    Delivery(Delivery),
    Request(Option<WatchRequest>),
    ProgressTick,
    AuthChanged,
    Stopped,
}

/// Waits until `stop` turns true; a dropped sender counts as true.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await.map(|_| ());
}

fn interval(period: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval_at(tokio::time::Instant::now() + period, period);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    interval
}

/// Like etcd, adds up to 10% so that the progress notifications of many streams are spread out.
fn jittered(period: Duration) -> Duration {
    period + period.mul_f64((quorate_threads::random() % 1000) as f64 / 10_000.0)
}

impl Session {
    fn new(
        context: SharedContext,
        requests: Streaming<WatchRequest>,
        auth: WatchAuth,
        meter: Option<WatchMeter>,
    ) -> Session {
        Session {
            requests,
            is_request_side_open: true,
            stream: Arc::new(context.state.store().async_watch_stream()),
            auth,
            meter,
            outbox: VecDeque::new(),
            shares: Shares::of_resumable(),
            progress: interval(jittered(context.limits.progress_interval)),
            stop: context.stop.clone(),
            has_failed: false,
            consecutive_deliveries: 0,
            context,
        }
    }

    async fn next(&mut self) -> Option<Result<WatchFrame, Status>> {
        loop {
            if let Some(frame) = self.outbox.front() {
                // Keep the message in the outbox while waiting for memory, so that cancelling this future does not lose it.
                let share = self.context.response_budget.share_of_stream(frame.events_len()).await;
                share.into_iter().for_each(|share| self.shares.push(share));
                let frame = self.outbox.pop_front();
                if self.outbox.is_empty() {
                    // The response budget now counts these bytes, so the watch queue no longer has to.
                    self.stream.release_in_transit();
                }
                return frame.map(Ok);
            }
            if self.has_failed {
                return None;
            }
            if let Err(status) = self.step().await {
                self.has_failed = true;
                return Some(Err(status));
            }
        }
    }

    /// Handles one input and queues the resulting messages in the outbox.
    async fn step(&mut self) -> Result<(), Status> {
        let input = match self.take_ready() {
            Some(delivery) => Input::Delivery(delivery),
            None => self.wait().await?,
        };
        // Refresh first: events published after a permission change must be checked against the new permissions.
        self.auth.refresh(&self.stream).await;
        match input {
            Input::Delivery(delivery) => self.deliver_timed(delivery),
            Input::Request(Some(request)) => self.handle_request(request).await,
            Input::AuthChanged => {}
            Input::Request(None) => self.is_request_side_open = false,
            Input::ProgressTick => self.stream.tick_progress().await,
            Input::Stopped => return Err(EtcdError::Stopped.into()),
        }
        Ok(())
    }

    /// Takes a delivery that is already queued, so that a busy stream polls its other inputs only occasionally.
    fn take_ready(&mut self) -> Option<Delivery> {
        let delivery = (self.consecutive_deliveries < CONSECUTIVE_DELIVERIES_MAX)
            .then(|| self.stream.try_recv())
            .flatten();
        self.consecutive_deliveries =
            if delivery.is_some() { self.consecutive_deliveries + 1 } else { 0 };
        delivery
    }

    async fn wait(&mut self) -> Result<Input, Status> {
        let accepts_requests = self.is_request_side_open && self.stream.n_waiting() < WAITING_MAX;
        Ok(tokio::select! {
            delivery = self.stream.recv() => Input::Delivery(delivery),
            request = self.requests.message(), if accepts_requests => Input::Request(request?),
            _ = self.progress.tick() => Input::ProgressTick,
            () = self.auth.changed() => Input::AuthChanged,
            () = stopped(&mut self.stop) => Input::Stopped,
        })
    }

    async fn handle_request(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                let created = self.create(&create).await;
                if let Some(meter) = &mut self.meter {
                    let watch_id = created.as_ref().ok().copied();
                    meter.created(&create, watch_id, self.auth.credentials(), &self.stream);
                }
                if let Err(reason) = created {
                    self.reject_create(reason).await;
                }
            }
            Some(RequestUnion::CancelRequest(cancel)) => {
                self.stream.cancel(cancel.watch_id).await;
            }
            Some(RequestUnion::ProgressRequest(_)) => self.stream.request_progress().await,
            None => {}
        }
    }

    /// Creates a watch and returns its ID, or returns the cancel reason.
    async fn create(&mut self, create: &WatchCreateRequest) -> Result<i64, String> {
        let refused = |refusal: WatchCreateError| refusal.to_string();
        // A negative start revision is rejected before the permission check, and an empty range after it.
        if create.start_revision >= 0 {
            self.auth.authorize(create).await.map_err(grpc_text)?;
        }
        let create = WatchCreate::from_request(create).map_err(refused)?;
        self.stream.create(create).await.map_err(refused)
    }

    async fn reject_create(&mut self, cancel_reason: String) {
        // Send the responses to earlier requests first.
        while let Some(delivery) = self.stream.try_recv() {
            self.auth.refresh(&self.stream).await;
            self.deliver_timed(delivery);
        }
        let response = WatchResponse {
            header: self.context.current_header(),
            watch_id: NO_WATCHER,
            created: true,
            canceled: true,
            cancel_reason,
            ..WatchResponse::default()
        };
        self.outbox.push_back(WatchFrame { response, events: None });
    }

    /// Queues a delivery and records how long that took.
    fn deliver_timed(&mut self, delivery: Delivery) {
        let context = self.context.clone();
        let metrics = &context.metrics.watch;
        let n_events = match &delivery.body {
            DeliveryBody::Events { events, .. } => Some(events.n_events()),
            _ => None,
        };
        let is_progress = matches!(delivery.body, DeliveryBody::Progress);
        let started = std::time::Instant::now();
        if let Some(meter) = &mut self.meter {
            meter.delivered(&delivery, started);
        }
        self.deliver(delivery);
        let took = started.elapsed().as_secs_f64();
        match n_events {
            Some(n) => {
                metrics.events_send.observe(took);
                metrics.event_send.observe(took / n.max(1) as f64);
            }
            None if is_progress => metrics.progress_send.observe(took),
            None => metrics.control_send.observe(took),
        }
    }

    /// Converts a delivery into frames in the outbox. Oversized events are fragmented if the watcher allows it.
    fn deliver(&mut self, delivery: Delivery) {
        let header = self.context.header(delivery.revision);
        let mut response =
            WatchResponse { header, watch_id: delivery.watch_id, ..WatchResponse::default() };
        match delivery.body {
            DeliveryBody::Created => response.created = true,
            DeliveryBody::Progress => {}
            DeliveryBody::Canceled => {
                response.canceled = true;
                response.cancel_reason = self.auth.take_reason(delivery.watch_id);
            }
            DeliveryBody::Compacted { compact_revision } => {
                response.canceled = true;
                response.compact_revision = compact_revision;
            }
            DeliveryBody::Events { .. } if self.auth.is_ended(delivery.watch_id) => return,
            DeliveryBody::Events { events, may_fragment } => {
                let bytes_max = self.context.limits.request_bytes_max + GRPC_OVERHEAD_BYTES;
                let n_events = events.n_events();
                if !may_fragment || events.encoded_len() <= bytes_max {
                    self.outbox
                        .push_back(WatchFrame { response, events: Some((events, 0..n_events)) });
                    return;
                }
                for range in events.fragments(bytes_max) {
                    let fragment = range.end < n_events;
                    let response = WatchResponse { fragment, ..response.clone() };
                    self.outbox
                        .push_back(WatchFrame { response, events: Some((events.clone(), range)) });
                }
                return;
            }
        }
        self.outbox.push_back(WatchFrame { response, events: None });
    }
}
