//! Converts gRPC responses to HTTP: one JSON object, or one line of JSON per streamed message.

use super::encode::{Escape, InvalidProtobuf, encode, write_string};
use super::frames::GrpcResponse;
use super::metadata::{http_status, to_headers};
use super::schema::Schema;
use crate::body::ResponseBody;
use crate::grpc_headers::Deadline;
use crate::status::deadline_exceeded;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, Response};
use http_body_util::StreamBody;
use hyper::body::Frame;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// `google.rpc.Status` as JSON; etcd sends no details.
fn status_json(status: &Status, escape: Escape) -> String {
    let mut out = format!("{{\"code\":{}", i32::from(status.code()));
    if !status.message().is_empty() {
        out.push_str(",\"message\":");
        write_string(status.message(), escape, &mut out);
    }
    out.push('}');
    out
}

fn response(status: http::StatusCode, body: ResponseBody) -> Response<ResponseBody> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

/// The response for a failed RPC.
pub fn error_response(status: &Status) -> Response<ResponseBody> {
    let body = ResponseBody::page(status_json(status, Escape::Plain).into());
    let mut response = response(http_status(status.code()), body);
    if status.code() == tonic::Code::Unauthenticated
        && let Ok(text) = HeaderValue::from_str(status.message())
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, text);
    }
    response
}

fn invalid_protobuf(_: InvalidProtobuf) -> Status {
    Status::internal(InvalidProtobuf.to_string())
}

/// Reads a unary response to its end. Stopping earlier would count the RPC as cancelled.
async fn read_unary_response(grpc: &mut GrpcResponse) -> Result<Bytes, Status> {
    let message = grpc.message().await?;
    while message.is_some() && grpc.message().await?.is_some() {}
    message.ok_or_else(|| Status::internal("the RPC ended without a response"))
}

/// Converts a unary response. `response_type` is the index of its message type in `schema`.
pub async fn unary(
    schema: &Schema,
    response_type: usize,
    mut grpc: GrpcResponse,
) -> Response<ResponseBody> {
    let json = match read_unary_response(&mut grpc).await {
        Ok(message) => {
            encode(schema, response_type, &message, Escape::Plain).map_err(invalid_protobuf)
        }
        Err(status) => Err(status),
    };
    match json {
        Ok(json) => {
            let body = ResponseBody::budgeted(json.into(), grpc.share.take());
            let mut response = response(http::StatusCode::OK, body);
            response.headers_mut().extend(to_headers(&grpc.metadata));
            response
        }
        Err(status) => error_response(&status),
    }
}

/// A streamed response, as lines of JSON.
struct Lines {
    schema: Arc<Schema>,
    response_type: usize,
    grpc: GrpcResponse,
    is_over: bool,
    deadline: Option<Deadline>,
    /// Counts towards the limit on concurrent RPCs.
    _permit: OwnedSemaphorePermit,
}

impl Lines {
    async fn message(&mut self) -> Result<Option<Bytes>, Status> {
        match self.deadline {
            None => self.grpc.message().await,
            // `timeout_at` never interrupts a stream that always has a message ready.
            Some(deadline) if deadline.has_passed() => Err(deadline_exceeded()),
            Some(Deadline(at)) => tokio::time::timeout_at(at.into(), self.grpc.message())
                .await
                .unwrap_or_else(|_| Err(deadline_exceeded())),
        }
    }

    /// The next line. If the line reports an error, also returns the error's status.
    async fn next(&mut self) -> Option<(Bytes, Option<Status>)> {
        if self.is_over {
            return None;
        }
        let result = match self.message().await {
            Ok(None) => return None,
            Ok(Some(message)) => encode(&self.schema, self.response_type, &message, Escape::Html)
                .map_err(invalid_protobuf),
            Err(status) => Err(status),
        };
        Some(match result {
            Ok(json) => (format!("{{\"result\":{json}}}\n").into(), None),
            Err(status) => {
                self.is_over = true;
                let json = status_json(&status, Escape::Html);
                (format!("{{\"error\":{json}}}\n").into(), Some(status))
            }
        })
    }
}

/// Converts a streamed response. The headers wait for the first message, because an error that occurs before that
/// message determines the HTTP status.
pub async fn stream(
    schema: Arc<Schema>,
    response_type: usize,
    grpc: GrpcResponse,
    permit: OwnedSemaphorePermit,
    deadline: Option<Deadline>,
) -> Response<ResponseBody> {
    let mut lines =
        Lines { schema, response_type, grpc, is_over: false, deadline: None, _permit: permit };
    let first = lines.next().await;
    // The caller enforces the deadline until the response headers are ready.
    lines.deadline = deadline;
    let code = match &first {
        Some((_, Some(status))) => http_status(status.code()),
        _ => http::StatusCode::OK,
    };
    let metadata: Vec<_> = to_headers(&lines.grpc.metadata).collect();
    let is_empty = first.is_none();
    let rest = futures::stream::unfold((first, lines), |(first, mut lines)| async move {
        let (line, _) = match first {
            Some(first) => first,
            None => lines.next().await?,
        };
        Some((Ok::<_, Status>(Frame::data(line)), (None, lines)))
    });
    let body = ResponseBody::plain(tonic::body::Body::new(StreamBody::new(rest)));
    let mut response = response(code, body);
    if is_empty {
        // grpc-go sees an empty stream as a trailers-only response, which has no metadata.
        response.headers_mut().remove(CONTENT_TYPE);
    } else {
        response.headers_mut().extend(metadata);
    }
    response
}
