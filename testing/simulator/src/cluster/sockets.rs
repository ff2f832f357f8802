//! Runs the production gRPC transport, for scenarios about connections. Each connection is one simulated stream of bytes.

use std::future::ready;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use quorate_server::config::Config;
use quorate_server::raft::grpc::{Dialer, GrpcTransport, Identity, http_server};
use quorate_server::raft::{Lane, PeerError};
use quorate_server::tls::Socket;
use tokio::io::DuplexStream;
use tokio_util::io::{ReaderStream, StreamReader};

use super::{CLUSTER, Machine};
use crate::world::net::{self, NetFault, Receiver};
use crate::world::{Process, trace};

const SEND_BUFFER_BYTES: usize = 64 << 10;
/// The connections that a member may have dialled to one peer: for each lane, one and its replacement.
const CONNECTIONS_MAX: usize = 4;

pub(super) fn transport(identity: Identity, config: &Config) -> GrpcTransport {
    GrpcTransport::new(
        identity,
        Arc::<SimulatedDialer>::default(),
        config.heartbeat,
        config.election,
    )
}

#[derive(Default)]
struct SimulatedDialer {
    /// The URL of each socket, for as long as it is open.
    open: Mutex<Vec<Weak<str>>>,
}

impl Dialer for SimulatedDialer {
    fn dial(
        &self,
        url: &str,
        _: Lane,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Socket, PeerError>> {
        let url = Arc::<str>::from(url);
        let mut open = self.open.lock();
        open.retain(|known| known.strong_count() > 0);
        open.push(Arc::downgrade(&url));
        if open.iter().filter_map(Weak::upgrade).filter(|to| *to == url).count() > CONNECTIONS_MAX {
            trace::fail(&format!("the connections to {url} are not bounded"));
        }
        Box::pin(async move {
            connect(url, limit).await.map_err(|error| PeerError::Unreachable(error.to_string()))
        })
    }
}

async fn connect(url: Arc<str>, limit: Duration) -> io::Result<Socket> {
    let is_at_url = |machine: &&Machine| url.starts_with(&format!("http://m{}:", machine.number));
    let to = CLUSTER.wait().machines().into_iter().find(is_at_url);
    let Some(to) = to else { return Err(io::Error::other("no such host")) };
    if net::has(NetFault::NoNewConnections) {
        return Err(io::Error::other("the lookup failed"));
    }
    let from = Process::current().map_or(0, |process| process.machine);
    if !net::can_call(from, to.number) || net::has(NetFault::Off(to.number)) {
        tokio::time::sleep(limit).await;
        return Err(io::ErrorKind::TimedOut.into());
    }
    let server = to.server();
    let port = server.peer_port.filter(|_| !server.process.is_dead());
    let service = TowerToHyperService::new(port.ok_or(io::ErrorKind::ConnectionRefused)?);
    let (writer, sent) = send_buffer();
    let received = net::open(server.process, sent, move |received| {
        let (writer, sent) = send_buffer();
        let socket = TokioIo::new(socket(received, writer, "accepted".into()));
        let http = http_server(TokioExecutor::new()).http2_only();
        tokio::spawn(async move { http.serve_connection(socket, service).await });
        sent
    });
    Ok(socket(received, writer, url))
}

fn send_buffer() -> (DuplexStream, BoxStream<'static, Bytes>) {
    let (writer, reader) = tokio::io::duplex(SEND_BUFFER_BYTES);
    (writer, ReaderStream::new(reader).filter_map(|bytes| ready(bytes.ok())).boxed())
}

/// `label` is dropped with the socket.
fn socket(received: Receiver<Bytes>, writer: DuplexStream, label: Arc<str>) -> Socket {
    let reset = move |_| io::Error::new(io::ErrorKind::ConnectionReset, label.to_string());
    Box::new(tokio::io::join(StreamReader::new(received.map_err(reset)), writer))
}
