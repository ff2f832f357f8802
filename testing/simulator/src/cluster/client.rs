//! A gRPC channel over the simulated network, for tonic's generated clients. Requests are passed directly to the
//! member's router.

use std::future::ready;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::Frame;
use quorate_http::RequestBody;
use tonic::body::Body;
use tonic::{Response, Status};

use super::Machine;
use crate::world::net::{self, Reset};

/// Waits for a unary response.
///
/// # Errors
/// The member's error, or `DEADLINE_EXCEEDED`.
pub async fn call<T>(
    timeout_ms: u64,
    request: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    let response = tokio::time::timeout(Duration::from_millis(timeout_ms), request).await;
    Ok(response.map_err(|_| Status::deadline_exceeded("client deadline exceeded"))??.into_inner())
}

#[derive(Clone, Copy)]
pub struct Channel(pub &'static Machine);

enum Message {
    Headers(http::response::Parts),
    Frame(Frame<Bytes>),
}

fn reset(_: Reset) -> Status {
    Status::unavailable("connection reset")
}

impl tower::Service<http::Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    /// Sends the request over a simulated stream. `serve` runs in the member's process, and the
    /// rest in the caller's.
    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let (headers, body) = request.into_parts();
        let server = self.0.server();
        let serve = async move |mut data: net::Receiver<Bytes>| {
            // The empty first message stands for the headers.
            data.next().await.unwrap_or(Err(Reset)).map_err(reset)?;
            let router = server.router.ok_or_else(|| Status::unavailable("connection refused"))?;
            let body =
                RequestBody::from_body(StreamBody::new(data.map_ok(Frame::data).map_err(reset)));
            let request = http::Request::from_parts(headers, body);
            let (headers, body) = router.call_in_process(request).await.into_parts();
            let frames = BodyStream::new(body).map_ok(Message::Frame);
            let frames = frames.map_err(|error| Status::from_error(error.into()));
            Ok::<_, Status>(stream::once(ready(Ok(Message::Headers(headers)))).chain(frames))
        };
        let data = body.into_data_stream().filter_map(|data| ready(data.ok()));
        let data = stream::once(ready(Bytes::new())).chain(data);
        let responses =
            net::open(server.process, data, |data| serve(data).try_flatten_stream().boxed());
        let mut responses = responses.map(|message| message.map_err(reset)?);
        Box::pin(async move {
            let Some(Message::Headers(headers)) = responses.try_next().await? else {
                return Err(reset(Reset));
            };
            let frames = responses.and_then(|message| match message {
                Message::Frame(frame) => ready(Ok(frame)),
                Message::Headers(_) => ready(Err(reset(Reset))),
            });
            Ok(http::Response::from_parts(headers, Body::new(StreamBody::new(frames))))
        })
    }
}
