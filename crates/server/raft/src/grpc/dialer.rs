//! Turns a peer URL into a gRPC channel. Sockets and TLS are handled by the `tls` crate.

use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::peer::transport::{Lane, PeerError};
use quorate_etcd_files::datadir::url_to_dial;
use quorate_tls::TlsDialer;

/// HTTP/2 flow-control window of one stream on the bulk connection, in bytes.
const STREAM_WINDOW: u32 = 4 << 20;
/// HTTP/2 flow-control window of the whole bulk connection, in bytes.
const CONNECTION_WINDOW: u32 = 16 << 20;

/// The lane and the timeouts of a connection.
#[derive(Clone, Copy, Debug)]
pub struct ChannelSettings {
    pub lane: Lane,
    /// Limit for connecting to one address, and for the TLS handshake. Name lookups have a separate limit.
    pub connect_timeout: Duration,
    /// Interval between keepalive pings on the control connection.
    pub ping_interval: Duration,
    /// The control connection is closed if a ping gets no response within this time.
    pub ping_timeout: Duration,
}

/// Creates channels, which connect on first use and reconnect after a failure.
pub trait Dialer: Send + Sync + 'static {
    /// Creates a channel to the peer at `url`.
    ///
    /// # Errors
    /// The URL cannot be used.
    fn dial(&self, url: &str, settings: &ChannelSettings) -> Result<Channel, PeerError>;
}

impl ChannelSettings {
    /// The HTTP/2 settings of the lane.
    pub fn endpoint(&self, uri: Uri) -> Endpoint {
        let endpoint = Endpoint::from(uri);
        match self.lane {
            Lane::Control => endpoint
                .http2_keep_alive_interval(self.ping_interval)
                .keep_alive_timeout(self.ping_timeout)
                .keep_alive_while_idle(true),
            Lane::Bulk => endpoint
                .initial_stream_window_size(STREAM_WINDOW)
                .initial_connection_window_size(CONNECTION_WINDOW),
        }
    }
}

/// The URI that requests carry. TLS is handled by a lower layer, so the scheme is always `http`. A Unix socket has no
/// host, so it gets a placeholder.
fn request_uri(url: &str) -> Option<Uri> {
    let (scheme, address) = url.split_once("://")?;
    let address = if scheme.starts_with("unix") { "unix.socket" } else { address };
    format!("http://{address}").parse().ok()
}

impl Dialer for TlsDialer {
    fn dial(&self, url: &str, settings: &ChannelSettings) -> Result<Channel, PeerError> {
        let url = url_to_dial(url);
        self.check(&url).map_err(|error| PeerError::Unreachable(error.to_string()))?;
        let uri = request_uri(&url)
            .ok_or_else(|| PeerError::Unreachable(format!("invalid peer URL {url}")))?;
        let (dialer, limit) = (self.clone(), settings.connect_timeout);
        let connect = tower::service_fn(move |_: Uri| {
            let (dialer, url) = (dialer.clone(), url.clone());
            // The channel polls this future only while a request is waiting, so the connection attempt runs in a
            // separate task. It then continues after the request that started it has timed out, and a later request
            // gets the connection.
            let attempt = async move { TlsDialer::dial(&dialer, &url, b"h2", limit).await };
            let attempt = AbortOnDropHandle::new(tokio::spawn(attempt));
            async move { Ok::<_, tower::BoxError>(TokioIo::new(attempt.await??)) }
        });
        Ok(settings.endpoint(uri).connect_with_connector_lazy(connect))
    }
}
