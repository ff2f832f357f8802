//! One connection to a peer, and the task that keeps a bulk connection open until it is dead.
//!
//! TCP notices too late that no packets get through, because its retransmission backoff keeps growing. The control
//! connection therefore uses HTTP/2 pings. On the bulk connection, a ping queues behind megabytes of data, and takes as
//! long as a slow link needs for them. So a late ping is tolerated for as long as the peer reports, on the control
//! connection, that the data is arriving.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use crate::peer::transport::PeerError;

/// The pause between two pings, in intervals.
const PAUSE_INTERVALS: u32 = 2;
/// A ping may take this many intervals while no data arrives.
const SILENT_INTERVALS: u32 = 5;
/// The limit for a ping that has to connect first, which includes a name lookup.
const CONNECT_MAX: Duration = Duration::from_secs(60);

/// Shared by the peer's state and by the RPCs that use it.
pub(super) struct Connection {
    pub(super) channel: Channel,
    /// Fails the RPCs in flight. Later RPCs get a new connection.
    pub(super) closed: CancellationToken,
    /// The result of the last ping by [`keep_open`]. A timeout until there is one.
    last_ping: watch::Sender<Result<(), PeerError>>,
    ping_now: Arc<Notify>,
}

impl Connection {
    pub(super) fn new(channel: Channel) -> Arc<Connection> {
        let (closed, ping_now) = Default::default();
        let last_ping = watch::Sender::new(Err(PeerError::Timeout));
        Arc::new(Connection { channel, closed, last_ping, ping_now })
    }

    /// Whether a bulk connection works. If its last ping has failed, this waits up to `limit` for another.
    pub(super) async fn confirm(&self, limit: Duration) -> Result<(), PeerError> {
        let mut last_ping = self.last_ping.subscribe();
        if last_ping.borrow_and_update().is_err() {
            self.ping_now.notify_one();
            if timeout(limit, last_ping.changed()).await.is_err() {
                return Err(PeerError::Timeout);
            }
        }
        last_ping.borrow().clone().map_err(|error| match error {
            PeerError::Unreachable(cause) => {
                PeerError::Unreachable(format!("no connection for log entries: {cause}"))
            }
            other => other,
        })
    }
}

/// Pings a connection until it is dead or unused. A ping reconnects if it has to. `delivered` changes whenever the peer has
/// received data.
pub(super) async fn keep_open(
    connection: Weak<Connection>,
    interval: Duration,
    ping: impl Fn(Channel) -> BoxFuture<'static, Result<(), PeerError>>,
    delivered: impl Fn() -> u64,
) {
    while let Some(connection) = connection.upgrade() {
        let is_connected = connection.last_ping.borrow().is_ok();
        let limit = if is_connected { SILENT_INTERVALS * interval } else { CONNECT_MAX };
        let mut pinging = pin!(ping(connection.channel.clone()));
        let result = loop {
            let before = delivered();
            match timeout(limit, &mut pinging).await {
                Ok(result) => break result,
                Err(_) if delivered() == before => return connection.closed.cancel(),
                Err(_) => {}
            }
        };
        connection.last_ping.send_modify(|last| *last = result);
        let ping_now = connection.ping_now.clone();
        drop(connection);
        let _ = timeout(PAUSE_INTERVALS * interval, ping_now.notified()).await;
    }
}
