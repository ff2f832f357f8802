//! Reaches a cluster through the process that started this one, such as `kubectl quorate`.
//!
//! If [`VARIABLE`] names a Unix socket, every TCP connection goes through it. The tools then use
//! the members' advertised addresses, and verify certificates against them, as they would inside
//! the cluster. The relay can also supply TLS files that exist only in its memory.
//!
//! Each connection to the socket starts with one line in each direction:
//!
//! | Request | Response |
//! |---|---|
//! | `connect HOST PORT` | `ok` and the stream, `refused`, or why the host is unreachable |
//! | `read PATH` | `ok` and the contents, or `local` for an ordinary file |
//! | `pods` | `ok` and, as JSON, the examination of the pods that are down |

use std::io;
use std::path::Path;
use std::time::Duration;

pub use quorate_net::Duplex;

/// The environment variable with the path of the relay's socket.
pub const VARIABLE: &str = "QUORATE_RELAY";

/// Opens a TCP connection, through the relay if there is one. An IPv6 `host` has no brackets.
///
/// # Errors
/// The port refuses the connection, or the host is unreachable.
pub async fn connect(host: &str, port: u16) -> io::Result<Box<dyn Duplex>> {
    connect_within(host, port, Duration::MAX).await
}

/// Like [`connect`], with a time limit.
///
/// # Errors
/// As [`connect`]. After `limit`, the error tells whether the lookup or the connection was pending.
pub async fn connect_within(host: &str, port: u16, limit: Duration) -> io::Result<Box<dyn Duplex>> {
    if let Some(socket) = std::env::var_os(VARIABLE) {
        let connecting = unix::connect(socket.as_ref(), host, port);
        return Ok(Box::new(tokio::time::timeout(limit, connecting).await??));
    }
    Ok(Box::new(quorate_net::connect(host, port, limit).await?))
}

/// Whether connections go through a relay, which then looks up the names.
pub(crate) fn is_in_use() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Reads a certificate or key, from the relay if it has the file.
///
/// # Errors
/// The file cannot be read.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    if let Some(socket) = std::env::var_os(VARIABLE)
        && let Some(contents) = unix::ask(socket.as_ref(), &format!("read {}", path.display()))?
    {
        return Ok(contents);
    }
    std::fs::read(path)
}

/// Has the relay examine the pods that are down. `None` if there is no relay, or it does not respond. Blocks.
pub fn down_pods() -> Option<Vec<u8>> {
    if let Some(socket) = std::env::var_os(VARIABLE) {
        return unix::ask(socket.as_ref(), "pods").ok()?;
    }
    None
}

mod unix {
    use std::io::{self, ErrorKind, Read, Write};
    use std::path::Path;
    use std::time::Duration;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::UnixStream;

    const READ_TIMEOUT: Duration = Duration::from_secs(10);

    pub(super) async fn connect(
        socket: &Path,
        host: &str,
        port: u16,
    ) -> io::Result<BufReader<UnixStream>> {
        let mut stream = BufReader::new(UnixStream::connect(socket).await.map_err(lost)?);
        stream.write_all(format!("connect {host} {port}\n").as_bytes()).await.map_err(lost)?;
        let mut response = String::new();
        stream.read_line(&mut response).await.map_err(lost)?;
        match response.trim_end() {
            "ok" => Ok(stream),
            "refused" => Err(ErrorKind::ConnectionRefused.into()),
            "" => Err(lost(ErrorKind::UnexpectedEof.into())),
            reason => Err(io::Error::new(ErrorKind::HostUnreachable, reason)),
        }
    }

    pub(super) fn ask(socket: &Path, request: &str) -> io::Result<Option<Vec<u8>>> {
        let mut stream = std::os::unix::net::UnixStream::connect(socket).map_err(lost)?;
        stream.set_read_timeout(Some(READ_TIMEOUT))?;
        writeln!(stream, "{request}")?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response)?;
        Ok(response.strip_prefix(b"ok\n").map(<[u8]>::to_vec))
    }

    /// A relay that refuses the connection must not look like a member that is down.
    fn lost(error: io::Error) -> io::Error {
        io::Error::new(ErrorKind::HostUnreachable, format!("cannot reach the relay: {error}"))
    }
}
