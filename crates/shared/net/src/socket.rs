//! The options of every TCP socket. They are etcd's, including the defaults of Go and gRPC: see ADR 18.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// etcd sets the idle time. The interval and the count are Go's defaults.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(15))
    .with_retries(9);
/// The kernel reduces this to `somaxconn`, which is what Go asks for.
const BACKLOG: u32 = i32::MAX.unsigned_abs();

/// The options of an established connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SocketOptions {
    /// For every accepted connection, and for those to peers and HTTP servers. Probes keep an idle connection known to
    /// firewalls, and end it if the other host is gone.
    Standard,
    /// For a gRPC client, which relies on its pings. Probes follow the system's settings. On Linux, data that stays
    /// unacknowledged for `ping_timeout` ends the connection. Zero leaves that to the system.
    GrpcClient { ping_timeout: Duration },
}

impl SocketOptions {
    /// Like Go, this ignores errors. A sandbox may lack an option, and macOS rejects all once the other side has reset the connection.
    pub fn apply(self, stream: &TcpStream) {
        let socket = SockRef::from(stream);
        socket.set_tcp_nodelay(true).ok();
        match self {
            Self::Standard => socket.set_tcp_keepalive(&KEEPALIVE).ok(),
            Self::GrpcClient { .. } => socket.set_keepalive(true).ok(),
        };
        #[cfg(target_os = "linux")]
        if let Self::GrpcClient { ping_timeout } = self {
            socket.set_tcp_user_timeout(Some(ping_timeout)).ok();
        }
    }
}

/// A TCP socket that is bound, and refuses connections until it listens.
#[derive(Debug)]
pub struct BoundSocket(TcpSocket);

impl BoundSocket {
    /// A wildcard address stands for both families, or for IPv4 on a host without IPv6.
    pub fn new(mut address: SocketAddr, reuse_port: bool) -> io::Result<BoundSocket> {
        let socket = if address.ip().is_unspecified() {
            wildcard_socket(dual_stack_socket(), &mut address)?
        } else {
            socket_for(address)?
        };
        // A restart must not wait for the old connections' TIME_WAIT.
        socket.set_reuseaddr(true)?;
        if reuse_port {
            socket.set_reuseport(true)?;
        }
        socket.bind(address)?;
        Ok(BoundSocket(socket))
    }

    /// The caller applies [`SocketOptions::Standard`] to each connection that it accepts.
    pub fn listen(self) -> io::Result<TcpListener> {
        self.0.listen(BACKLOG)
    }
}

/// A new socket in the family of `address`.
pub(crate) fn socket_for(address: SocketAddr) -> io::Result<TcpSocket> {
    if address.is_ipv4() {
        return TcpSocket::new_v4();
    }
    dual_stack_socket().or_else(|_| TcpSocket::new_v6())
}

/// An IPv6 socket that carries IPv4 too, whatever `net.ipv6.bindv6only` says.
fn dual_stack_socket() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v6()?;
    SockRef::from(&socket).set_only_v6(false)?;
    Ok(socket)
}

/// Falls back to IPv4, and changes `address` to the wildcard of the chosen family.
fn wildcard_socket(
    dual_stack: io::Result<TcpSocket>,
    address: &mut SocketAddr,
) -> io::Result<TcpSocket> {
    if dual_stack.is_ok() {
        address.set_ip(Ipv6Addr::UNSPECIFIED.into());
        return dual_stack;
    }
    address.set_ip(Ipv4Addr::UNSPECIFIED.into());
    TcpSocket::new_v4()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wildcard_listens_on_both_families() {
        let bound = BoundSocket::new((Ipv4Addr::UNSPECIFIED, 0).into(), false).unwrap();
        let listener = bound.listen().unwrap();
        let port = listener.local_addr().unwrap().port();
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        for ip in ["127.0.0.1"].into_iter().chain(has_ipv6.then_some("::1")) {
            TcpStream::connect((ip, port)).await.expect(ip);
        }
    }

    #[tokio::test]
    async fn a_host_without_ipv6_listens_on_ipv4() {
        let mut address = SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0));
        let socket = wildcard_socket(Err(io::ErrorKind::Unsupported.into()), &mut address).unwrap();
        socket.bind(address).unwrap();
        let listener = socket.listen(1).unwrap();
        TcpStream::connect(("127.0.0.1", listener.local_addr().unwrap().port())).await.unwrap();
    }
}
