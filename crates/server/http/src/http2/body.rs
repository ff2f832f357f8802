//! Streaming request bodies. The client gets flow-control credit only as the handler consumes data.

use super::wakers::CallWaker;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The stream's WINDOW_UPDATE is sent once the reader has consumed this many bytes.
const CREDIT_BYTES: usize = super::connection::STREAM_WINDOW as usize / 2;

/// The queue from the connection to the body's reader.
#[derive(Debug)]
pub(super) struct Inbox {
    state: Mutex<State>,
    waker: Arc<CallWaker>,
}

#[derive(Debug, Default)]
struct State {
    pieces: VecDeque<Bytes>,
    queued_bytes: usize,
    /// Bytes consumed since the last WINDOW_UPDATE.
    consumed: usize,
    end: Option<End>,
    reader: Option<Waker>,
    is_reader_gone: bool,
}

#[derive(Clone, Copy, Debug)]
enum End {
    Complete,
    Aborted,
}

/// The reading end of an [`Inbox`].
#[derive(Debug)]
pub struct StreamBody {
    inbox: Arc<Inbox>,
    /// The remaining bytes, if the request has a `content-length`.
    length: Option<u64>,
}

impl Inbox {
    pub(super) fn open(waker: Arc<CallWaker>, length: Option<u64>) -> (Arc<Inbox>, StreamBody) {
        let inbox = Arc::new(Inbox { state: Mutex::default(), waker });
        (inbox.clone(), StreamBody { inbox, length })
    }

    /// Queues a piece. Returns false if the reader is gone, in which case the piece counts as consumed.
    pub(super) fn put(&self, piece: &[u8]) -> bool {
        let mut state = self.state.lock();
        if state.is_reader_gone {
            return false;
        }
        // Empty pieces use no flow-control credit, so a client could send any number of them. Do not queue them.
        if !piece.is_empty() {
            state.queued_bytes += piece.len();
            state.pieces.push_back(Bytes::copy_from_slice(piece));
            state.wake();
        }
        true
    }

    pub(super) fn finish(&self) {
        self.end(End::Complete);
    }

    pub(super) fn abort(&self) {
        self.end(End::Aborted);
    }

    fn end(&self, end: End) {
        let mut state = self.state.lock();
        state.end.get_or_insert(end);
        state.wake();
    }

    /// The credit to return to the client, or 0 if it is still too small to justify a WINDOW_UPDATE.
    pub(super) fn take_window_increment(&self) -> usize {
        let mut state = self.state.lock();
        if state.consumed < CREDIT_BYTES { 0 } else { std::mem::take(&mut state.consumed) }
    }
}

impl State {
    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl Body for StreamBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        let waker = &this.inbox.waker;
        let mut state = this.inbox.state.lock();
        let Some(piece) = state.pieces.pop_front() else {
            return match state.end {
                None => {
                    state.reader = Some(cx.waker().clone());
                    Poll::Pending
                }
                Some(End::Complete) => Poll::Ready(None),
                Some(End::Aborted) => {
                    let error =
                        io::Error::new(io::ErrorKind::ConnectionReset, "the client disconnected");
                    Poll::Ready(Some(Err(error)))
                }
            };
        };
        state.queued_bytes -= piece.len();
        state.consumed += piece.len();
        let is_due = state.consumed >= CREDIT_BYTES;
        drop(state);
        this.length = this.length.map(|length| length.saturating_sub(piece.len() as u64));
        waker.record_consumed(piece.len());
        if is_due {
            waker.wake_up();
        }
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        let state = self.inbox.state.lock();
        state.pieces.is_empty() && matches!(state.end, Some(End::Complete))
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

impl Drop for StreamBody {
    fn drop(&mut self) {
        let mut state = self.inbox.state.lock();
        state.is_reader_gone = true;
        state.pieces.clear();
        let unread = std::mem::take(&mut state.queued_bytes);
        drop(state);
        self.inbox.waker.record_consumed(unread);
    }
}
