//! Runs the production gRPC transport, for scenarios about connections. Each connection is one simulated stream of bytes.

use std::future::ready;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use quorate_server::config::Config;
use quorate_server::raft::PeerError;
use quorate_server::raft::grpc::{ChannelSettings, Dialer, GrpcTransport, Identity};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio_util::io::{ReaderStream, StreamReader};
use tonic::transport::{Channel, Uri};

use super::CLUSTER;
use crate::world::net::{self, NetFault, Receiver};

const SEND_BUFFER_BYTES: usize = 64 << 10;

pub(super) fn transport(identity: Identity, config: &Config) -> GrpcTransport {
    GrpcTransport::new(identity, Arc::new(SimulatedDialer), config.heartbeat, config.election)
}

struct SimulatedDialer;

impl Dialer for SimulatedDialer {
    fn dial(&self, url: &str, settings: &ChannelSettings) -> Result<Channel, PeerError> {
        let uri = url.parse().map_err(|_| PeerError::Unreachable(format!("invalid URL {url}")))?;
        let connector = tower::service_fn(|uri| ready(connect(uri)));
        Ok(settings.endpoint(uri).connect_with_connector_lazy(connector))
    }
}

fn connect(uri: Uri) -> io::Result<TokioIo<impl AsyncRead + AsyncWrite>> {
    let mut machines = CLUSTER.wait().machines().into_iter();
    let to = machines.find(|machine| uri.host() == Some(&format!("m{}", machine.number)));
    let to = to.filter(|_| !net::has(NetFault::NoNewConnections));
    let server = to.ok_or_else(|| io::Error::other("no such host"))?.server();
    let port = server.peer_port.filter(|_| !server.process.is_dead());
    let service = TowerToHyperService::new(port.ok_or(io::ErrorKind::ConnectionRefused)?);
    let (writer, sent) = send_buffer();
    let received = net::open(server.process, sent, move |received| {
        let (writer, sent) = send_buffer();
        let mut http = http2::Builder::new(TokioExecutor::new());
        // The real date would make runs differ.
        http.auto_date_header(false);
        tokio::spawn(http.serve_connection(socket(received, writer), service));
        sent
    });
    Ok(socket(received, writer))
}

fn send_buffer() -> (DuplexStream, BoxStream<'static, Bytes>) {
    let (writer, reader) = tokio::io::duplex(SEND_BUFFER_BYTES);
    (writer, ReaderStream::new(reader).filter_map(|bytes| ready(bytes.ok())).boxed())
}

fn socket(received: Receiver<Bytes>, writer: DuplexStream) -> TokioIo<impl AsyncRead + AsyncWrite> {
    let reader = StreamReader::new(received.map_err(|_| io::ErrorKind::ConnectionReset));
    TokioIo::new(tokio::io::join(reader, writer))
}
