//! One connection to a peer, and the check that closes a dead bulk connection.
//!
//! TCP notices too late that no packets get through, because its retransmission backoff keeps growing. The control
//! connection therefore uses HTTP/2 pings. On the bulk connection, a ping queues behind megabytes of data, and takes as
//! long as a slow link needs for them. So a late ping is tolerated for as long as the peer reports, on the control
//! connection, that the data is arriving.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

/// A ping may take this many intervals while no data arrives.
const SILENT_INTERVALS: u32 = 5;
/// The limit for a ping that has to connect first, which includes a name lookup.
const CONNECT_MAX: Duration = Duration::from_secs(60);

/// Shared by the peer's state and by the RPCs that use it.
pub(super) struct Connection {
    pub(super) channel: Channel,
    /// Fails the RPCs in flight. Later RPCs get a new connection.
    pub(super) closed: CancellationToken,
}

impl Connection {
    pub(super) fn new(channel: Channel) -> Arc<Connection> {
        Arc::new(Connection { channel, closed: CancellationToken::new() })
    }
}

/// Pings a connection until it is dead or unused. `ping` returns whether it succeeded, and `delivered` changes whenever
/// the peer has received data.
pub(super) async fn close_when_dead(
    connection: Weak<Connection>,
    interval: Duration,
    ping: impl Fn(Channel) -> BoxFuture<'static, bool>,
    delivered: impl Fn() -> u64,
) {
    let mut is_connected = false;
    while let Some(connection) = connection.upgrade() {
        let limit = if is_connected { SILENT_INTERVALS * interval } else { CONNECT_MAX };
        let mut pinging = pin!(ping(connection.channel.clone()));
        is_connected = loop {
            let before = delivered();
            match timeout(limit, &mut pinging).await {
                Ok(has_responded) => break has_responded,
                Err(_) if delivered() == before => return connection.closed.cancel(),
                Err(_) => {}
            }
        };
        drop(connection);
        sleep(interval).await;
    }
}
