//! Lets a member send requests over the connection that its peer has dialled, so that one direction is enough, as in etcd.
//!
//! The dialler opens one long request on each of its connections. The bodies of that request and of its response form a
//! byte stream, on which the roles are reversed: the other member is the HTTP/2 client, and the dialler serves it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use futures::{FutureExt, TryStreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::http::{Method, Request, Response, Uri};
use hyper::rt::Executor;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio::sync::oneshot;
use tokio_util::io::{ReaderStream, StreamReader};
use tonic::body::Body;
use tonic::codegen::StdError;
use tower::Service;

use super::connection::{Connection, http_server};
use super::server::Endpoint;
use super::wire::INCARNATION;
use crate::peer::transport::PeerError;
use quorate_tls::Socket;

pub(super) const PATH: &str = "/quoratepb.Peer/Tunnel";

const BUFFER_BYTES: usize = 64 << 10;
/// Smaller frames cannot hold up a ping, so they do not excuse a late one. After an outage, the peer's own pings can arrive
/// while TCP still backs off in the other direction.
const BULK_FRAME_MIN: usize = 1024;
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// Offers a tunnel on `connection`, and serves the peer's requests until the tunnel or the endpoint ends. `headers`
/// identify this member.
pub(super) async fn offer(connection: &Connection, headers: HeaderMap, endpoint: Endpoint) {
    let mut uri = connection.origin.clone().into_parts();
    uri.path_and_query = PATH.parse().ok();
    let Ok(uri) = Uri::from_parts(uri) else { return };
    let (writer, body) = outgoing();
    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.uri_mut() = uri;
    *request.headers_mut() = headers;
    request.headers_mut().insert(CONTENT_TYPE, GRPC);
    let Ok(response) = connection.channel().call(request).await else { return };
    if !response.headers().contains_key(INCARNATION) {
        return;
    }
    let stream = byte_stream(response.into_body(), writer, connection.progress.clone());
    let server = http_server(connection.tasks.clone()).http2_only();
    let port_closed = endpoint.port_closed.clone();
    let service =
        service_fn(move |request: Request<Incoming>| endpoint.serve(request.map(Body::new)));
    let serving = server.serve_connection(TokioIo::new(stream), service).into_owned().boxed();
    let (on_end, ended) = oneshot::channel::<()>();
    connection.tasks.execute(async move {
        // The peer notices an error, and this member offers another tunnel.
        let _ = port_closed.run_until_cancelled(serving).await;
        drop(on_end);
    });
    // Nothing is ever sent.
    let _ = ended.await;
}

/// Accepts an offer. Returns the connection through the tunnel, and the response that completes it.
pub(super) async fn accept(
    offer: Body,
    own_incarnation: u64,
) -> Result<(Arc<Connection>, Response<Body>), PeerError> {
    let (writer, body) = outgoing();
    let stream = byte_stream(offer, writer, Arc::default());
    let connection = Connection::open(stream, Uri::from_static("http://tunnel")).await?;
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response.headers_mut().insert(INCARNATION, own_incarnation.into());
    Ok((connection, response))
}

/// A body that carries whatever is written to the stream.
fn outgoing() -> (DuplexStream, Body) {
    let (writer, reader) = tokio::io::duplex(BUFFER_BYTES);
    let frames = ReaderStream::with_capacity(reader, BUFFER_BYTES).map_ok(Frame::data);
    (writer, Body::new(StreamBody::new(frames)))
}

fn byte_stream<B>(incoming: B, outgoing: DuplexStream, bulk_bytes: Arc<AtomicU64>) -> Socket
where
    B: hyper::body::Body<Data = Bytes> + Unpin + Send + 'static,
    B::Error: Into<StdError>,
{
    let count = move |data: &Bytes| {
        if data.len() >= BULK_FRAME_MIN {
            bulk_bytes.fetch_add(data.len() as u64, Relaxed);
        }
    };
    let data = incoming.into_data_stream().inspect_ok(count).map_err(io::Error::other);
    Box::new(tokio::io::join(StreamReader::new(data), outgoing))
}
