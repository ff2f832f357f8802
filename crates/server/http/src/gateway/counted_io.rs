//! Charges a websocket's partly received message to the request budget. The wrapper does not parse frames, so its
//! reader must call [`Unfinished::clear`] after each complete message.

use crate::request_budget::{RequestBudget, Reservation};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The bytes read since the last complete message.
#[derive(Clone, Debug, Default)]
pub struct Unfinished(Arc<AtomicUsize>);

impl Unfinished {
    /// Call this after each complete message.
    pub fn clear(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// Subtracts the bytes of a control frame.
    pub fn discount(&self, bytes: usize) {
        let less = |unfinished: usize| Some(unfinished.saturating_sub(bytes));
        let _ = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less);
    }
}

/// Wraps the websocket's underlying stream.
#[derive(Debug)]
pub struct CountedIo<S> {
    inner: S,
    unfinished: Unfinished,
    reservation: Reservation,
}

impl<S> CountedIo<S> {
    pub fn new(inner: S, request_budget: Arc<RequestBudget>) -> (CountedIo<S>, Unfinished) {
        let unfinished = Unfinished::default();
        let reservation = Reservation::new(request_budget);
        (CountedIo { inner, unfinished: unfinished.clone(), reservation }, unfinished)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CountedIo<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let polled = Pin::new(&mut this.inner).poll_read(cx, buffer);
        if polled.is_ready() {
            let read = buffer.filled().len() - before;
            this.unfinished.0.fetch_add(read, Ordering::Relaxed);
            return polled;
        }
        let unfinished = this.unfinished.0.load(Ordering::Relaxed);
        let rejection = this.reservation.poll_wait(unfinished, cx);
        rejection.map(|status| Err(io::Error::other(status)))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountedIo<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().inner).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_shutdown(cx)
    }
}
