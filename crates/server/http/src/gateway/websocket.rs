//! Websockets on the gateway's routes. Each incoming message is a request, and each line of the response is sent as a message.
//!
//! Browsers cannot set `Authorization`, so the token comes from the subprotocol `Bearer, <token>` or the cookie `token`. The
//! method is always POST. This follows `grpc-websocket-proxy` as etcd configures it.

use super::counted_io::{CountedIo, Unfinished};
use super::serve::{Calls, Gateway};
use crate::body::{RequestBody, ResponseBody};
use crate::request_budget::{RequestBudget, Reservation};
use bytes::{Bytes, BytesMut};
use futures::{SinkExt, StreamExt};
use http::header::{
    AUTHORIZATION, CONNECTION, CONTENT_TYPE, COOKIE, ORIGIN, REFERER, SEC_WEBSOCKET_ACCEPT,
    SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tonic::Status;

/// Incoming messages queued for the RPC.
const QUEUED_MAX: usize = 16;
/// The client is disconnected if sending one message takes longer than this.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of a frame header.
const FRAME_HEADER_BYTES: usize = 14;

type Socket = WebSocketStream<CountedIo<TokioIo<Upgraded>>>;

fn header_contains(headers: &HeaderMap, name: HeaderName, item: &str) -> bool {
    headers.get_all(name).iter().any(|value| {
        let text = value.to_str().unwrap_or_default();
        text.split(',').any(|part| part.trim().eq_ignore_ascii_case(item))
    })
}

/// Whether a request asks for a websocket.
pub fn is_upgrade(headers: &HeaderMap) -> bool {
    header_contains(headers, CONNECTION, "upgrade")
        && header_contains(headers, UPGRADE, "websocket")
}

/// The headers passed on to the RPC: the token, `Origin` and `Referer`.
fn call_headers(headers: &HeaderMap) -> HeaderMap {
    let mut forwarded = HeaderMap::new();
    for name in [ORIGIN, REFERER] {
        if let Some(value) = headers.get(&name) {
            forwarded.insert(name, value.clone());
        }
    }
    let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    let protocol = text(SEC_WEBSOCKET_PROTOCOL).and_then(|text| text.split_once("Bearer,"));
    let cookie = text(COOKIE)
        .and_then(|text| text.split(';').find_map(|part| part.trim().strip_prefix("token=")));
    let token = cookie.or(protocol.map(|(_, token)| token.trim_matches(' ')));
    if let Some(token) = token
        && let Ok(mut value) = HeaderValue::from_str(&format!("Bearer {token}"))
    {
        value.set_sensitive(true);
        forwarded.insert(AUTHORIZATION, value);
    }
    forwarded
}

/// Responds to the handshake, and runs the RPC in a new task.
pub fn upgrade(
    gateway: Arc<Gateway>,
    calls: Arc<dyn Calls>,
    mut request: Request<RequestBody>,
    message_bytes_max: usize,
    request_budget: Arc<RequestBudget>,
) -> Response<ResponseBody> {
    let headers = request.headers();
    let key = headers.get(SEC_WEBSOCKET_KEY).filter(|key| !key.is_empty());
    let has_version = header_contains(headers, SEC_WEBSOCKET_VERSION, "13");
    let (Some(key), true, true) = (key, has_version, request.method() == Method::GET) else {
        return bad_handshake();
    };
    let accept = derive_accept_key(key.as_bytes());
    let mut response = Response::new(ResponseBody::page(Bytes::new()));
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let handshake = response.headers_mut();
    handshake.insert(UPGRADE, HeaderValue::from_static("websocket"));
    handshake.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    if let Ok(accept) = HeaderValue::from_str(&accept) {
        handshake.insert(SEC_WEBSOCKET_ACCEPT, accept);
    }
    let protocol = headers.get(SEC_WEBSOCKET_PROTOCOL);
    if protocol.is_some_and(|value| value.as_bytes().starts_with(b"Bearer")) {
        handshake.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }
    let forwarded = call_headers(headers);
    let uri = request.uri().clone();
    let upgraded = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        let Ok(upgraded) = upgraded.await else { return };
        let config = WebSocketConfig::default()
            .max_message_size(Some(message_bytes_max))
            .max_frame_size(Some(message_bytes_max));
        let (io, unfinished) = CountedIo::new(TokioIo::new(upgraded), request_budget.clone());
        let socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = forwarded;
        let input = InputBudget { unfinished, request_budget };
        serve(socket, input, &gateway, calls, request).await;
    });
    response
}

fn bad_handshake() -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::page(Bytes::from_static(b"Bad Request\n")));
    *response.status_mut() = StatusCode::BAD_REQUEST;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
    response
}

/// Charges incoming messages to the request budget.
struct InputBudget {
    unfinished: Unfinished,
    request_budget: Arc<RequestBudget>,
}

impl InputBudget {
    /// Turns a message into a line of the request body. Returns `None` if the budget is full.
    fn reserve_line(&self, payload: &[u8]) -> Option<(Bytes, Reservation)> {
        self.unfinished.clear();
        let reservation = self.request_budget.reserve(payload.len() + 1).ok()?;
        let mut line = BytesMut::with_capacity(payload.len() + 1);
        line.extend_from_slice(payload);
        line.extend_from_slice(b"\n");
        Some((line.freeze(), reservation))
    }
}

/// Runs one RPC until it ends or the client disconnects.
async fn serve(
    socket: Socket,
    input: InputBudget,
    gateway: &Gateway,
    calls: Arc<dyn Calls>,
    request: Request<()>,
) {
    let (mut sink, mut source) = socket.split();
    let (sender, receiver) = mpsc::channel::<(Bytes, Reservation)>(QUEUED_MAX);
    let frames = futures::stream::unfold(receiver, |mut receiver| async move {
        let (line, _) = receiver.recv().await?;
        Some((Ok::<_, Status>(Frame::data(line)), receiver))
    });
    let request = request.map(|()| RequestBody::from_body(StreamBody::new(frames)));
    let reads = async {
        while let Some(Ok(message)) = source.next().await {
            let payload = match message {
                Message::Text(_) | Message::Binary(_) => message.into_data(),
                Message::Close(_) => return,
                other => {
                    input.unfinished.discount(other.len() + FRAME_HEADER_BYTES);
                    continue;
                }
            };
            let Some(line) = input.reserve_line(&payload) else { return };
            if sender.send(line).await.is_err() {
                // The RPC accepts no more requests. Keep reading from the socket, to detect a disconnect.
                while let Some(Ok(_)) = source.next().await {
                    input.unfinished.clear();
                }
                return;
            }
        }
    };
    let writes = async {
        let mut body = gateway.handle_http(calls, request).await.into_body();
        let mut lines = BytesMut::new();
        while let Some(Ok(frame)) = body.frame().await {
            let Ok(data) = frame.into_data() else { continue };
            lines.extend_from_slice(&data);
            while let Some(end) = lines.iter().position(|c| *c == b'\n') {
                let line = lines.split_to(end + 1);
                if send(&mut sink, &line[..end]).await.is_err() {
                    return;
                }
            }
        }
        if !lines.is_empty() && send(&mut sink, &lines).await.is_err() {
            return;
        }
        // The client may already be gone.
        let _ = sink.close().await;
    };
    tokio::select! {
        () = reads => {}
        () = writes => {}
    }
}

type Sink = futures::stream::SplitSink<Socket, Message>;

async fn send(sink: &mut Sink, line: &[u8]) -> Result<(), ()> {
    let text = String::from_utf8_lossy(line).into_owned();
    match tokio::time::timeout(SEND_TIMEOUT, sink.send(Message::text(text))).await {
        Ok(sent) => sent.map_err(drop),
        Err(_) => Err(()),
    }
}
