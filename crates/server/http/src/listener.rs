//! Binds and accepts on TCP and Unix sockets. Connections are served in `serve`.

use quorate_tls::{Acceptor, Admitted, Peek, Socket};
use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};

/// The listen backlog, and the length of each serving thread's queue.
pub(super) const ACCEPT_QUEUE: usize = 1024;

/// Where to listen.
#[derive(Clone, Copy, Debug)]
pub enum Address<'a> {
    /// Host and port. As in etcd, `localhost` means 127.0.0.1 and an empty host means all addresses.
    Tcp(&'a str, &'a str),
    Unix(&'a str),
}

/// A socket that is bound but not yet listening. In this state, members that start at the same time get "connection
/// refused" from each other at once, instead of waiting for each other's response.
#[derive(Debug)]
pub enum Bound {
    Tcp(TcpSocket),
    /// A Unix socket listens as soon as it is bound.
    Unix(Listener),
}

impl Bound {
    /// Fails if another process started listening on the address first.
    pub fn listen(self) -> io::Result<Listener> {
        match self {
            Bound::Tcp(socket) => Ok(Listener::Tcp(socket.listen(ACCEPT_QUEUE as u32)?)),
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
        let host = match host {
            "localhost" => "127.0.0.1",
            "" => "0.0.0.0",
            other => other,
        };
        let ip: std::net::IpAddr = host.parse().map_err(io::Error::other)?;
        let address = SocketAddr::new(ip, port.parse().map_err(io::Error::other)?);
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        // A member that restarts must not wait for the old connections' TIME_WAIT.
        socket.set_reuseaddr(true)?;
        socket.set_reuseport(reuse_port)?;
        socket.bind(address)?;
        Ok(Bound::Tcp(socket))
    }

    /// Accepts a TCP or Unix connection, which the caller must pass to [`Incoming::admit`].
    pub async fn accept_any(&self) -> io::Result<Incoming> {
        self.accept().await.map(Incoming)
    }

    pub(super) async fn accept(&self) -> io::Result<Connection> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                stream.set_nodelay(true)?;
                Ok(Connection::Tcp(stream))
            }
            Listener::Unix(listener, _) => Ok(Connection::Unix(listener.accept().await?.0)),
        }
    }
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
                let remote = stream.peer_addr().ok();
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
