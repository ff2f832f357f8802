//! Turns a peer URL into a byte stream. Sockets and TLS are handled by the `tls` crate.

use std::time::Duration;

use tonic::codegen::http::Uri;

use crate::peer::transport::{Call, Lane, PeerError};
use quorate_etcd_files::datadir::url_to_dial;
use quorate_tls::{Socket, TlsDialer};

/// Opens connections to peers.
pub trait Dialer: Send + Sync + 'static {
    /// Connects to `url`. `limit` applies to each address, and to the TLS handshake. A name lookup has a separate limit.
    fn dial(&self, url: &str, lane: Lane, limit: Duration) -> Call<Socket>;
}

impl Dialer for TlsDialer {
    fn dial(&self, url: &str, _: Lane, limit: Duration) -> Call<Socket> {
        let dialer = self.clone();
        let url = url_to_dial(url);
        Box::pin(async move {
            let socket = TlsDialer::dial(&dialer, &url, b"h2", limit).await;
            socket.map_err(|error| PeerError::Unreachable(error.to_string()))
        })
    }
}

/// The origin that requests to `url` carry. TLS is handled by a lower layer, so the scheme is always `http`. A Unix socket
/// has no host, so it gets a placeholder.
pub(super) fn origin_of(url: &str) -> Result<Uri, PeerError> {
    let invalid = || PeerError::Unreachable(format!("invalid peer URL {url}"));
    let url = url_to_dial(url);
    let (scheme, address) = url.split_once("://").ok_or_else(invalid)?;
    let address = if scheme.starts_with("unix") { "unix.socket" } else { address };
    format!("http://{address}").parse().map_err(|_| invalid())
}
