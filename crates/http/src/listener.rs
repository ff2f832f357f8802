//! Sockets that clients connect to, TCP and unix alike. Who serves a connection, and how, is not decided here.

use quorate_tls::{Acceptor, Admitted, Peek, Socket};
use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};

/// Connections that wait for a serving thread to take them.
pub(super) const ACCEPT_QUEUE: usize = 1024;

/// Where to listen.
#[derive(Clone, Copy, Debug)]
pub enum Address<'a> {
    /// Host and port. `localhost` is its IPv4 address, as with etcd, and no host is every address.
    Tcp(&'a str, &'a str),
    /// A socket file.
    Unix(&'a str),
}

/// A socket that has its address and does not listen yet: members that start together are refused by each other at once,
/// instead of waiting for each other.
#[derive(Debug)]
pub enum Bound {
    /// TCP.
    Tcp(TcpSocket),
    /// A socket file; there is no such state for it.
    Unix(Listener),
}

impl Bound {
    /// Begins to listen.
    ///
    /// # Errors
    /// Another process was faster.
    pub fn listen(self) -> io::Result<Listener> {
        match self {
            Bound::Tcp(socket) => Ok(Listener::Tcp(socket.listen(ACCEPT_QUEUE as u32)?)),
            Bound::Unix(listener) => Ok(listener),
        }
    }
}

/// Sockets that listen and are not served yet.
#[derive(Debug)]
pub enum Listener {
    /// TCP.
    Tcp(TcpListener),
    /// A socket file, removed again when the listener goes.
    Unix(UnixListener, std::path::PathBuf),
}

/// An accepted connection.
pub(super) enum Connection {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Listener {
    /// Takes an address.
    ///
    /// # Errors
    /// The address is in use or not of this machine.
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

    /// Accepts a connection whose kind does not matter to the caller, who admits it with what comes back.
    ///
    /// # Errors
    /// The system has no descriptors left, most likely.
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

/// A connection that has not been admitted.
pub struct Incoming(Connection);

impl Incoming {
    /// Does what an [`Acceptor`] does, and says whether TLS was spoken.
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
            // The file is of no use without its listener; that it is gone already is fine.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// A connection between two runtimes belongs to neither.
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
