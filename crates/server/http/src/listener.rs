//! Binds and accepts on TCP and Unix sockets. Connections are served in `serve`.

use quorate_net::{BoundSocket, SocketOptions};
use quorate_tls::{Acceptor, Admitted, Peek, Socket};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

/// Where to listen.
#[derive(Clone, Copy, Debug)]
pub enum Address<'a> {
    /// Host and port. As in etcd, `0.0.0.0` and `::` both mean every address of both families, and an empty
    /// port means any free one. An empty host is the same as `0.0.0.0`.
    Tcp(&'a str, &'a str),
    Unix(&'a str),
}

/// A socket that is bound but not yet listening. In this state, members that start at the same time get "connection
/// refused" from each other at once, instead of waiting for each other's response.
#[derive(Debug)]
pub enum Bound {
    Tcp(BoundSocket),
    /// A Unix socket listens as soon as it is bound.
    Unix(Listener),
}

impl Bound {
    /// Fails if another process started listening on the address first.
    pub fn listen(self) -> io::Result<Listener> {
        match self {
            Bound::Tcp(socket) => Ok(Listener::Tcp(socket.listen()?)),
            Bound::Unix(listener) => Ok(listener),
        }
    }
}

#[derive(Debug)]
pub enum Listener {
    Tcp(TcpListener),
    /// The socket file is removed on drop.
    Unix(UnixListener, std::path::PathBuf),
}

/// An accepted connection.
pub(super) enum Connection {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Listener {
    pub fn bind(address: Address<'_>, reuse_port: bool) -> io::Result<Bound> {
        match address {
            Address::Unix(path) => Listener::bind_unix(path).map(Bound::Unix),
            Address::Tcp(host, port) => Listener::bind_tcp(host, port, reuse_port),
        }
    }

    fn bind_unix(path: &str) -> io::Result<Listener> {
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        Ok(Listener::Unix(UnixListener::bind(path)?, path.into()))
    }

    fn bind_tcp(host: &str, port: &str, reuse_port: bool) -> io::Result<Bound> {
        let ip = match host {
            "" => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            "localhost" => localhost(),
            _ => host.parse::<IpAddr>().map_err(io::Error::other)?.to_canonical(),
        };
        let port = if port.is_empty() { Ok(0) } else { port.parse() };
        let port = port.map_err(|_| io::Error::other("invalid port"))?;
        BoundSocket::new(SocketAddr::new(ip, port), reuse_port).map(Bound::Tcp)
    }

    /// Accepts a TCP or Unix connection, which the caller must pass to [`Incoming::admit`].
    pub async fn accept_any(&self) -> io::Result<Incoming> {
        self.accept().await.map(Incoming)
    }

    pub(super) async fn accept(&self) -> io::Result<Connection> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                SocketOptions::Standard.apply(&stream);
                Ok(Connection::Tcp(stream))
            }
            Listener::Unix(listener, _) => Ok(Connection::Unix(listener.accept().await?.0)),
        }
    }
}

/// The address that clients find under `localhost`. Like Go, this prefers IPv4.
fn localhost() -> IpAddr {
    let found = quorate_net::lookup_host_blocking("localhost", 0).into_iter().flatten();
    found.map(|found| found.ip()).min_by_key(IpAddr::is_ipv6).unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// A wildcard socket reports an IPv4 client as `::ffff:a.b.c.d`, but certificates and logs use the plain address.
pub(super) fn unmapped(mut remote: SocketAddr) -> SocketAddr {
    remote.set_ip(remote.ip().to_canonical());
    remote
}

/// A connection before its TLS handshake.
pub struct Incoming(Connection);

impl Incoming {
    /// Performs the handshake, if any. Returns `None` if the connection is rejected.
    pub async fn admit(self, acceptor: &Acceptor) -> Option<Socket> {
        async fn socket<S: Peek + 'static>(
            stream: S,
            remote: Option<SocketAddr>,
            acceptor: &Acceptor,
        ) -> Option<Socket> {
            Some(match acceptor.admit(stream, remote).await? {
                Admitted::Plain(stream) => Box::new(stream),
                Admitted::Tls(stream, _) => stream,
            })
        }
        match self.0 {
            Connection::Tcp(stream) => {
                let remote = stream.peer_addr().ok().map(unmapped);
                socket(stream, remote, acceptor).await
            }
            Connection::Unix(stream) => socket(stream, None, acceptor).await,
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Listener::Unix(_, path) = self {
            // The file may already be gone.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// A connection detached from its runtime, so that it can move to another.
pub(super) enum ConnectionParts {
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

impl ConnectionParts {
    pub(super) fn from(connection: Connection) -> io::Result<ConnectionParts> {
        Ok(match connection {
            Connection::Tcp(stream) => ConnectionParts::Tcp(stream.into_std()?),
            Connection::Unix(stream) => ConnectionParts::Unix(stream.into_std()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Connects to `listener` at the loopback address `ip`, and returns the address that it sees.
    async fn seen_from(listener: &TcpListener, ip: &str) -> String {
        let _client =
            TcpStream::connect((ip, listener.local_addr().unwrap().port())).await.unwrap();
        unmapped(listener.accept().await.unwrap().1).ip().to_string()
    }

    #[tokio::test]
    async fn wildcards_listen_on_both_families() {
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        for host in ["0.0.0.0", "::", "::ffff:0.0.0.0", ""] {
            let bound = Listener::bind(Address::Tcp(host, "0"), false).unwrap();
            let Listener::Tcp(listener) = &bound.listen().unwrap() else { panic!("not TCP") };
            for ip in ["127.0.0.1"].into_iter().chain(has_ipv6.then_some("::1")) {
                assert_eq!(seen_from(listener, ip).await, ip, "{host:?}");
            }
        }
    }
}
