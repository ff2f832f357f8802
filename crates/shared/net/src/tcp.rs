//! Opens TCP connections to hosts that may have several addresses.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::lookup_host_within;
use crate::socket::{SocketOptions, socket_for};

/// How long an attempt may be pending before the next address is tried too. Go waits as long before it tries the other family.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(300);

/// Looks `host` up and connects to it, both within `limit`. The error tells which of the two has failed.
pub async fn connect(host: &str, port: u16, limit: Duration) -> io::Result<TcpStream> {
    let start = Instant::now();
    let addresses = lookup_host_within(host, port, limit).await?;
    let rest = limit.saturating_sub(start.elapsed());
    timeout(rest, connect_any(&addresses, None, limit)).await.map_err(|_| timed_out(limit))?
}

/// Returns the first connection that succeeds, or else the error of the first address. `limit` applies to each address.
pub async fn connect_any(
    addresses: &[SocketAddr],
    source: Option<IpAddr>,
    limit: Duration,
) -> io::Result<TcpStream> {
    connect_any_with(addresses, source, limit, SocketOptions::Standard).await
}

/// Like [`connect_any`], with other options than the standard ones.
pub async fn connect_any_with(
    addresses: &[SocketAddr],
    source: Option<IpAddr>,
    limit: Duration,
    options: SocketOptions,
) -> io::Result<TcpStream> {
    let mut usable = addresses.to_vec();
    usable.retain(|to| source.is_none_or(|source| source.is_ipv4() == to.is_ipv4()));
    let (mut waiting, mut pending) = (usable.into_iter().enumerate(), FuturesUnordered::new());
    let mut first_error = io::Error::other("no address in the same family as the local address");
    loop {
        if let Some((n, to)) = waiting.next() {
            pending
                .push(async move { (n, timeout(limit, connect_from(source, to, options)).await) });
        }
        let finished = tokio::select! {
            finished = pending.next() => finished,
            () = sleep(NEXT_ADDRESS_AFTER), if waiting.len() > 0 => continue,
        };
        let Some((n, result)) = finished else { return Err(first_error) };
        match result.unwrap_or_else(|_| Err(timed_out(limit))) {
            Ok(stream) => return Ok(stream),
            Err(error) if n == 0 => first_error = error,
            Err(_) => {}
        }
    }
}

pub(crate) async fn connect_from(
    source: Option<IpAddr>,
    to: SocketAddr,
    options: SocketOptions,
) -> io::Result<TcpStream> {
    let socket = socket_for(to)?;
    if let Some(source) = source {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    let stream = socket.connect(to).await?;
    // Set any earlier, a user timeout would also limit the attempt to connect.
    options.apply(&stream);
    Ok(stream)
}

fn timed_out(limit: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("connection timed out after {limit:?}"))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn neither_a_silent_nor_a_closed_address_hides_the_next() {
        let sockets = [(); 3].map(|()| TcpSocket::new_v4().unwrap());
        sockets.iter().for_each(|socket| socket.bind(([127, 0, 0, 1], 0).into()).unwrap());
        let addresses = sockets.each_ref().map(|socket| socket.local_addr().unwrap());
        let [silent, _closed, open] = sockets;
        let _listeners = [silent.listen(0).unwrap(), open.listen(1).unwrap()];
        // With a full backlog, further attempts get no response.
        let _queued = TcpStream::connect(addresses[0]).await.unwrap();
        let connecting = connect_any(&addresses, None, Duration::MAX);
        let stream = timeout(Duration::from_secs(60), connecting).await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[2]);
        let error = connect_any(&addresses[1..2], None, Duration::MAX).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
