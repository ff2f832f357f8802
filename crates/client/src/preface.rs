//! Waits until the server has accepted a TLS connection, before any request is sent on it.
//!
//! With TLS 1.3, the server checks the client's certificate after the client has finished its handshake. A request that is
//! sent in between fails with a broken pipe, which hides the cause and leaves the outcome of a write unknown. Like Go's
//! gRPC client, this sends the HTTP/2 preface and waits for the server's.

use crate::dial::{Connection, DialError};
use crate::obstacle::Obstacle;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// After this, the connection is used anyway, because a proxy may wait for the client's settings.
const WAIT_MAX: Duration = Duration::from_secs(1);

pub(crate) async fn exchange(mut connection: Connection) -> Result<Opened, DialError> {
    let send = async {
        connection.write_all(PREFACE).await?;
        connection.flush().await
    };
    let mut byte = [0];
    // If the write fails, the server's alert may still be there to read.
    let sent = send.await;
    let first_byte = match tokio::time::timeout(WAIT_MAX, connection.read(&mut byte)).await {
        Ok(Ok(0)) => {
            let cause = "the server closed the connection right after the TLS handshake; etcd does that if the client \
                         certificate is revoked, or if it cannot read its --client-crl-file";
            return Err(DialError { cause: cause.to_owned(), obstacle: Obstacle::Other });
        }
        Ok(read) => read.map(|_| Some(byte[0])),
        Err(_) => sent.map(|()| None),
    };
    let first_byte = first_byte.map_err(|error| DialError::of_handshake(&error))?;
    Ok(Opened { connection, n_sent: PREFACE.len(), first_byte })
}

/// A connection that looks unused to hyper.
pub(crate) struct Opened {
    connection: Connection,
    /// How many of the bytes that hyper writes next have already been sent.
    n_sent: usize,
    /// Received, but not yet read by hyper.
    first_byte: Option<u8>,
}

impl Opened {
    pub(crate) fn new(connection: Connection) -> Opened {
        Opened { connection, n_sent: 0, first_byte: None }
    }
}

impl AsyncRead for Opened {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(byte) = self.first_byte.take_if(|_| buf.remaining() > 0) {
            buf.put_slice(&[byte]);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.connection).poll_read(cx, buf)
    }
}

impl AsyncWrite for Opened {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let n_skipped = self.n_sent.min(buf.len());
        if n_skipped > 0 {
            self.n_sent -= n_skipped;
            return Poll::Ready(Ok(n_skipped));
        }
        Pin::new(&mut self.connection).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}
