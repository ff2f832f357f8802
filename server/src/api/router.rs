//! The client port's router: sends gRPC requests to their handlers, and all others to the gateway or the HTTP endpoints.
//!
//! The steps common to all RPCs happen here: metrics, learner and leader requirements, the error for oversized messages, and
//! slow-request warnings. Handlers see only requests that passed these checks.

use super::context::SharedContext;
use super::http_access::Access;
use super::load::RouterMeter;
use super::slow_log::Rpc;
use super::unary_fast_path::{CallTracker, CallerParts, FastCall, Handlers};
use super::{http_endpoints, v2};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, Version};
use hyper::body::Body;
use quorate_http::gateway::{Calls, Gateway, SchemaError};
use quorate_http::{
    CallCounters, CertificateName, ClientService, CountedCall, Deadline, IncomingBody, Leaderless,
    METHODS, Method, PREFIX_BYTES, Paced, Reply, ReplyFuture, RequestBody, RequestBudget,
    RequestHead, ResponseBody, ResponseFuture, Serves, Shape, Share, Shares, is_grpc, validate_rpc,
};
use quorate_proto::errors::EtcdError;
use std::collections::HashMap;
use std::convert::Infallible;
use std::future::{Future, ready};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Status};
use tower::Service;

use super::services::{Encoding, GRPC_OVERHEAD_BYTES, Services};

#[derive(Debug)]
struct Route {
    shape: Shape,
    /// Whether a learner may serve the method.
    on_learner: bool,
    counters: Arc<CallCounters>,
    /// Set if the method has a fast path.
    fast_path: Option<FastCall>,
}

/// Each client connection gets a clone, which also holds that connection's listener type, TLS identity and address.
#[derive(Clone)]
pub struct Router {
    inner: Arc<Inner>,
    serves: Serves,
    is_tls: bool,
    certificate_name: Option<CertificateName>,
    remote: Option<SocketAddr>,
}

struct Inner {
    context: SharedContext,
    services: Services,
    /// The services for gzip-compressed requests.
    gzip: Services,
    fast_handlers: Handlers,
    methods: HashMap<&'static str, Arc<Route>>,
    access: Access,
    /// None with `--enable-grpc-gateway=false`.
    gateway: Option<Arc<Gateway>>,
}

impl Router {
    /// Builds the method table, the gRPC services and, if it is enabled, the JSON gateway.
    ///
    /// # Errors
    /// The protobuf descriptors do not match the gateway's routes, which is a build defect.
    pub fn new(context: SharedContext) -> Result<Router, SchemaError> {
        let route = |method: &'static Method| {
            let counters =
                Arc::new(CallCounters::new(&context.metrics, &context.request_budget, method));
            let fast_path = FastCall::of(method.path);
            let (shape, on_learner) = (method.shape, method.on_learner);
            let route = Route { shape, on_learner, counters, fast_path };
            (method.path, Arc::new(route))
        };
        let methods = METHODS.iter().map(route).collect();
        let services = Services::new(&context, Encoding::Identity);
        let gzip = Services::new(&context, Encoding::Gzip);
        let fast_handlers = Handlers::new(&context);
        let limits = &context.limits;
        let message_max = limits.request_bytes_max + GRPC_OVERHEAD_BYTES;
        let gateway = match context.http.has_gateway {
            true => Some(Arc::new(Gateway::new(
                message_max,
                limits.concurrent_streams_max,
                &context.request_budget,
            )?)),
            false => None,
        };
        let access = Access::new(&context.http);
        let inner =
            Arc::new(Inner { context, services, gzip, fast_handlers, methods, access, gateway });
        Ok(Router {
            inner,
            serves: Serves::All,
            is_tls: false,
            certificate_name: None,
            remote: None,
        })
    }
}

impl ClientService for Router {
    fn on_connection(
        self,
        serves: Serves,
        is_tls: bool,
        certificate_name: Option<CertificateName>,
    ) -> Router {
        Router { serves, is_tls, certificate_name, ..self }
    }

    fn with_remote(self, remote: Option<SocketAddr>) -> Router {
        Router { remote, ..self }
    }

    /// The regular path, for every request that does not take the fast path (`reply`). Routes synchronously and
    /// returns a small future, because a large one would be copied when it is boxed.
    fn call(&self, mut request: Request<IncomingBody>) -> ResponseFuture {
        let inner = Arc::clone(&self.inner);
        let (serves, is_tls, remote) = (self.serves, self.is_tls, self.remote);
        if let Some(name) = &self.certificate_name {
            request.extensions_mut().insert(name.clone());
        }
        let is_rpc = serves.accepts_rpcs()
            && request.version() == Version::HTTP_2
            && is_grpc(request.headers());
        if is_rpc && let Err((code, status)) = validate_rpc(request.method(), request.headers()) {
            let mut response = refusal(&status);
            *response.status_mut() = code;
            return Box::pin(ready(response));
        }
        let route = inner.methods.get(request.uri().path()).filter(|_| is_rpc);
        match route.cloned() {
            Some(route) => inner.serve_grpc(route, request.map(RequestBody::incoming), remote),
            None if is_rpc => reject_unknown(request.uri().path()),
            // The rest is plain HTTP, without or with a request body.
            None if request.body().is_end_stream() => Box::pin(async move {
                inner.serve_http(request.map(RequestBody::incoming), serves, is_tls, remote).await
            }),
            None => Box::pin(async move {
                let (parts, body) = request.into_parts();
                let (body, unread) = RequestBody::tracked(body);
                let request = Request::from_parts(parts, body);
                // Drain what the handler leaves of the request body, except with `Expect: 100-continue`: reading would
                // then make the client send a body that is not needed.
                let expects_continue = request.headers().contains_key(http::header::EXPECT);
                let response = inner.serve_http(request, serves, is_tls, remote).await;
                if !expects_continue {
                    unread.settled().await;
                }
                response.map(|body| unread.before(body))
            }),
        }
    }

    /// The request size limit if this RPC can take the fast path (`reply`); `None` if it must go through `call`.
    fn message_max(&self, head: &RequestHead) -> Option<usize> {
        let headers = head.headers();
        let is_rpc = self.serves.accepts_rpcs() && head.is_valid_rpc();
        let route = self.inner.methods.get(head.path()).filter(|_| is_rpc)?;
        let is_uncompressed = headers.get("grpc-encoding").is_none_or(|name| name == "identity");
        let limit = self.inner.context.limits.request_bytes_max + GRPC_OVERHEAD_BYTES;
        (route.fast_path.is_some() && is_uncompressed).then_some(limit)
    }

    /// Serves a unary RPC on the fast path, from its complete request message.
    fn reply(&self, head: &RequestHead, message: Bytes, deadline: Option<Deadline>) -> ReplyFuture {
        let known = self.inner.methods.get(head.path());
        let known = known.and_then(|route| Some((route, route.fast_path?)));
        let Some((route, method)) = known else {
            return Box::pin(ready(Err(Status::unimplemented(unknown_method(head.path())))));
        };
        let bytes = message.len() - PREFIX_BYTES;
        let call = CallTracker::begin(route.counters.start(deadline), bytes);
        if let Err(status) = self.inner.admit(route, head.headers()) {
            return Box::pin(ready(call.end(Err(status))));
        }
        let (inner, mut caller) = (self.inner.clone(), self.caller(head));
        let rpc = inner.rpc(route, self.remote);
        let stats = rpc.track(&mut caller.extensions);
        let meter = RouterMeter::start(&inner.context, rpc, &mut caller.extensions, bytes);
        Box::pin(async move {
            let _stats = stats;
            let reply = method.handle(&inner.fast_handlers, caller, message).await;
            if let Some(meter) = meter {
                meter.finish(reply.as_ref().ok().map(Reply::message_bytes));
            }
            call.end(reply)
        })
    }

    fn request_budget(&self) -> &Arc<RequestBudget> {
        &self.inner.context.request_budget
    }
}

impl Router {
    /// Collects the caller's credentials, if authentication needs them.
    fn caller(&self, head: &RequestHead) -> CallerParts {
        if !self.inner.context.needs_credentials() {
            return CallerParts::default();
        }
        let mut extensions = Extensions::new();
        if let Some(name) = &self.certificate_name {
            extensions.insert(name.clone());
        }
        CallerParts { metadata: MetadataMap::from_headers(head.headers().clone()), extensions }
    }
}

impl Router {
    /// Serves a gRPC or HTTP request that did not arrive on a socket.
    pub fn call_in_process(&self, request: Request<RequestBody>) -> ResponseFuture {
        let inner = self.inner.clone();
        match is_grpc(request.headers()) {
            true => Arc::new(GatewayCalls { inner, remote: None }).call(request),
            false => Box::pin(inner.serve_http(request, self.serves, self.is_tls, None)),
        }
    }
}

/// Routes the RPCs that the gateway makes for one client.
struct GatewayCalls {
    inner: Arc<Inner>,
    remote: Option<SocketAddr>,
}

impl Calls for GatewayCalls {
    fn call(self: Arc<Self>, request: Request<RequestBody>) -> ResponseFuture {
        match self.inner.methods.get(request.uri().path()).cloned() {
            Some(route) => self.inner.clone().serve_grpc(route, request, self.remote),
            None => reject_unknown(request.uri().path()),
        }
    }
}

impl Inner {
    /// Serves an RPC on the regular path, through its tonic service.
    fn serve_grpc(
        self: Arc<Self>,
        route: Arc<Route>,
        mut request: Request<RequestBody>,
        remote: Option<SocketAddr>,
    ) -> ResponseFuture {
        let encoding = match encoding(request.headers_mut()) {
            Ok(encoding) => encoding,
            Err(status) => return Box::pin(ready(refusal(&status))),
        };
        let mut call = route.counters.start(request.extensions().get().copied());
        if let Err(status) = self.admit(&route, request.headers()) {
            call.finish(status.code());
            return Box::pin(ready(refusal(&status)));
        }
        let leaderless = self.leaderless(&route, request.headers());
        let rpc = self.rpc(&route, remote);
        let stats = (route.shape == Shape::Unary).then(|| rpc.track(request.extensions_mut()));
        let meter = RouterMeter::start(&self.context, rpc, request.extensions_mut(), 0);
        let request = request.map(|body| body.metered(route.counters.clone()));
        let pending = self.dispatch(route.counters.path(), encoding, request);
        Box::pin(async move {
            let response = pending.await.unwrap_or_else(|never| match never {});
            drop(stats);
            if let Some(meter) = meter {
                // Only a failed RPC has its status in the headers. The body has not been encoded yet.
                meter.finish((!response.headers().contains_key("grpc-status")).then_some(0));
            }
            counted(response, call, leaderless)
        })
    }

    /// Serves a non-gRPC request from the gateway or the HTTP endpoints, after the host and CORS checks.
    async fn serve_http(
        self: Arc<Self>,
        mut request: Request<RequestBody>,
        serves: Serves,
        is_tls: bool,
        remote: Option<SocketAddr>,
    ) -> Response<ResponseBody> {
        let is_rpc_path = self.methods.contains_key(request.uri().path());
        let refused = http_endpoints::reject_without_host(&request)
            .or_else(|| http_endpoints::reject_unserved(&request, serves, is_rpc_path));
        if let Some(page) = refused {
            return page.map(ResponseBody::page);
        }
        if serves == Serves::Metrics {
            return self.serve_endpoint(request).await;
        }
        let has_auth = self.context.state.auth.is_enabled();
        let cors = match self.access.admit(&mut request, is_tls, has_auth) {
            Ok(cors) => cors,
            Err(response) => return response.map(ResponseBody::page),
        };
        let mut response = match &self.gateway {
            Some(gateway) if request.uri().path().starts_with("/v3/") => {
                gateway
                    .answer(Arc::new(GatewayCalls { inner: self.clone(), remote }), request)
                    .await
            }
            _ if self.context.http.has_v2 && v2::is_path(request.uri().path()) => {
                // Boxed, so that this rare path does not enlarge every request's future.
                Box::pin(v2::handle(&self.context, request)).await
            }
            _ => self.serve_endpoint(request).await,
        };
        cors.write(response.headers_mut());
        response
    }

    async fn serve_endpoint(&self, request: Request<RequestBody>) -> Response<ResponseBody> {
        let (parts, _) = request.into_parts();
        http_endpoints::handle(&self.context, &parts).await.map(ResponseBody::page)
    }

    fn rpc(&self, route: &Route, remote: Option<SocketAddr>) -> Rpc {
        let (path, slow) = (route.counters.path(), self.context.limits.slow_request_threshold);
        Rpc { path, remote, started: Instant::now(), slow }
    }

    /// A stream that requires a leader ends if there is none for too long.
    fn leaderless(&self, route: &Route, headers: &HeaderMap) -> Option<Leaderless> {
        let is_stream = route.shape != Shape::Unary;
        (is_stream && needs_leader(headers)).then(|| {
            let context = self.context.clone();
            Leaderless::new(context.limits.election, move || context.raft.leader().is_some())
        })
    }

    /// The checks that etcd's interceptors make before a handler runs (`etcd:server/etcdserver/api/v3rpc/interceptor.go`).
    fn admit(&self, route: &Route, headers: &HeaderMap) -> Result<(), Status> {
        if !route.on_learner && self.context.state.cluster.is_local_learner() {
            return Err(EtcdError::NotSupportedForLearner.into());
        }
        let version = headers.get("client-api-version").map(HeaderValue::as_bytes);
        if version.is_some_and(|version| std::str::from_utf8(version).is_err()) {
            return Err(EtcdError::InvalidClientApiVersion.into());
        }
        self.context.metrics.grpc.versions.count(route.counters.is_stream(), version);
        if needs_leader(headers) && self.context.raft.leader().is_none() {
            return Err(EtcdError::NoLeader.into());
        }
        Ok(())
    }

    fn dispatch(&self, path: &str, encoding: Encoding, request: Request<RequestBody>) -> Pending {
        let services = match encoding {
            Encoding::Identity => &self.services,
            Encoding::Gzip => &self.gzip,
        };
        match path.split('/').nth(1).unwrap_or_default() {
            "etcdserverpb.KV" => services.kv.clone().call(request),
            "etcdserverpb.Watch" => {
                let watch = services.watch.clone();
                Box::pin(async move { Ok(watch.call(request).await) })
            }
            "etcdserverpb.Lease" => services.lease.clone().call(request),
            "etcdserverpb.Cluster" => services.cluster.clone().call(request),
            "etcdserverpb.Auth" => services.auth.clone().call(request),
            "etcdserverpb.Maintenance" => services.maintenance.clone().call(request),
            "v3lockpb.Lock" => services.lock.clone().call(request),
            "v3electionpb.Election" => services.election.clone().call(request),
            _ => services.health.clone().call(request),
        }
    }
}

/// A handler's pending response.
type Pending =
    Pin<Box<dyn Future<Output = Result<Response<tonic::body::Body>, Infallible>> + Send>>;

/// Reads the request's compression. An unknown one is rejected with grpc-go's message before any other check.
fn encoding(headers: &mut HeaderMap) -> Result<Encoding, Status> {
    let Some(name) = headers.get("grpc-encoding") else { return Ok(Encoding::Identity) };
    match name.as_bytes() {
        b"identity" => Ok(Encoding::Identity),
        b"gzip" => {
            headers.insert("grpc-accept-encoding", HeaderValue::from_static("gzip"));
            Ok(Encoding::Gzip)
        }
        other => {
            let name = String::from_utf8_lossy(other);
            let text = format!("grpc: Decompressor is not installed for grpc-encoding \"{name}\"");
            Err(Status::unimplemented(text))
        }
    }
}

fn needs_leader(headers: &HeaderMap) -> bool {
    headers.get("hasleader").is_some_and(|value| value == "true")
}

/// grpc-go's messages for an unknown method or service.
fn unknown_method(path: &str) -> String {
    let (service, method) = path.trim_start_matches('/').rsplit_once('/').unwrap_or((path, ""));
    if METHODS.iter().any(|known| known.names().0 == service) {
        format!("unknown method {method} for service {service}")
    } else {
        format!("unknown service {service}")
    }
}

fn reject_unknown(path: &str) -> ResponseFuture {
    Box::pin(ready(refusal(&Status::unimplemented(unknown_method(path)))))
}

/// A trailers-only response, sent without waiting for the rest of the request. Waiting would keep the response body open, so
/// the headers would not end the stream, and some gRPC clients would ignore the status in them.
fn refusal(status: &Status) -> Response<ResponseBody> {
    status.clone().into_http::<tonic::body::Body>().map(|_| ResponseBody::page(bytes::Bytes::new()))
}

/// Wraps the response so that its completion is counted, and translates decoding errors to grpc-go's code and message.
fn counted(
    mut response: Response<tonic::body::Body>,
    mut call: CountedCall,
    leaderless: Option<Leaderless>,
) -> Response<ResponseBody> {
    let status = Status::from_header_map(response.headers());
    if let Some(status) = &status
        && let Some(translated) = to_grpc_go_error(status)
    {
        let headers = response.headers_mut();
        headers.insert("grpc-status", HeaderValue::from(i32::from(translated.code())));
        if let Ok(text) = HeaderValue::from_str(translated.message()) {
            headers.insert("grpc-message", text);
        }
        call.finish(translated.code());
        return response.map(ResponseBody::plain);
    }
    if let Some(status) = status {
        call.finish(status.code());
        return response.map(ResponseBody::plain);
    }
    let paced = response.extensions_mut().remove::<Shares>().map(Paced::new);
    let share = response.extensions_mut().remove::<Share>();
    let response = response.map(|body| ResponseBody::counted(body, call, leaderless, paced));
    match share {
        Some(share) => response.map(|body| body.with_share(share)),
        None => response,
    }
}

/// Translates tonic's decoding errors to grpc-go's, which clients recognize.
fn to_grpc_go_error(status: &Status) -> Option<Status> {
    let status_message = status.message();
    if let Some(rest) =
        status_message.strip_prefix("Error, decoded message length too large: found ")
    {
        let (found, rest) = rest.split_once(" bytes, the limit is: ")?;
        let limit = rest.strip_suffix(" bytes")?;
        let text = format!("grpc: received message larger than max ({found} vs. {limit})");
        return Some(Status::resource_exhausted(text));
    }
    if let Some(rest) = status_message.strip_prefix("Error decompressing: size limit, of ") {
        let (limit, _) = rest.split_once(' ')?;
        let text = format!("grpc: received message after decompression larger than max {limit}");
        return Some(Status::resource_exhausted(text));
    }
    if let Some(rest) = status_message.strip_prefix("Error decompressing: ") {
        let reason = rest.strip_suffix(", while sending request")?;
        let text = match reason.contains("gzip header") {
            true => "grpc: failed to decompress the message: gzip: invalid header".to_owned(),
            false => format!("grpc: failed to read decompressed data: {reason}"),
        };
        return Some(Status::internal(text));
    }
    let lacks_encoding =
        status_message.starts_with("protocol error: received message with compressed-flag");
    lacks_encoding
        .then(|| Status::internal("grpc: compressed flag set with identity or empty encoding"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_message_errors_match_grpc_go() {
        let text = "Error, decoded message length too large: found 3 bytes, the limit is: 2 bytes";
        let status = to_grpc_go_error(&Status::out_of_range(text)).unwrap();
        assert_eq!(status.code(), tonic::Code::ResourceExhausted);
        assert_eq!(status.message(), "grpc: received message larger than max (3 vs. 2)");
        assert!(to_grpc_go_error(&Status::out_of_range("x")).is_none());
    }

    /// The messages are grpc-go's.
    #[test]
    fn unknown_methods() {
        assert_eq!(unknown_method("/a.B/C"), "unknown service a.B");
        assert_eq!(
            unknown_method("/etcdserverpb.KV/Nope"),
            "unknown method Nope for service etcdserverpb.KV"
        );
    }
}
