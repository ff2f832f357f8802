//! The body of a request that somebody reads while it comes. What nobody reads stays with the client: it may send more only as
//! what it has sent is taken.

use super::wakes::CallWaker;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// Bytes that are taken before the client is told that it may send more on this stream.
const CREDIT_BYTES: usize = super::connection::STREAM_WINDOW as usize / 2;

/// Where a connection leaves what comes, and its reader takes it.
#[derive(Debug)]
pub(super) struct Inbox {
    state: Mutex<State>,
    waker: Arc<CallWaker>,
}

#[derive(Debug, Default)]
struct State {
    pieces: VecDeque<Bytes>,
    waiting_bytes: usize,
    /// Taken since the client was last told.
    taken: usize,
    end: Option<End>,
    reader: Option<Waker>,
    is_left: bool,
}

#[derive(Clone, Copy, Debug)]
enum End {
    Whole,
    Broken,
}

/// The reader's side.
#[derive(Debug)]
pub struct StreamBody {
    inbox: Arc<Inbox>,
    /// Bytes that are still to come, where the client has said how many.
    length: Option<u64>,
}

impl Inbox {
    /// The way of a body, and who reads it.
    pub(super) fn open(waker: Arc<CallWaker>, length: Option<u64>) -> (Arc<Inbox>, StreamBody) {
        let inbox = Arc::new(Inbox { state: Mutex::default(), waker });
        (inbox.clone(), StreamBody { inbox, length })
    }

    /// Leaves a piece for the reader. False when there is none any more, and the piece is as good as taken.
    pub(super) fn put(&self, piece: &[u8]) -> bool {
        let mut state = self.state.lock();
        if state.is_left {
            return false;
        }
        // Flow control does not bound empty pieces.
        if !piece.is_empty() {
            state.waiting_bytes += piece.len();
            state.pieces.push_back(Bytes::copy_from_slice(piece));
            state.wake();
        }
        true
    }

    /// Notes that nothing comes any more.
    pub(super) fn finish(&self) {
        self.end(End::Whole);
    }

    /// Notes that the client has gone before the end.
    pub(super) fn cut(&self) {
        self.end(End::Broken);
    }

    fn end(&self, end: End) {
        let mut state = self.state.lock();
        state.end.get_or_insert(end);
        state.wake();
    }

    /// Bytes that the client may send more on this stream, once they are worth a frame.
    pub(super) fn credit(&self) -> usize {
        let mut state = self.state.lock();
        if state.taken < CREDIT_BYTES { 0 } else { std::mem::take(&mut state.taken) }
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
                Some(End::Whole) => Poll::Ready(None),
                Some(End::Broken) => {
                    let error =
                        io::Error::new(io::ErrorKind::ConnectionReset, "the client has gone");
                    Poll::Ready(Some(Err(error)))
                }
            };
        };
        state.waiting_bytes -= piece.len();
        state.taken += piece.len();
        let is_due = state.taken >= CREDIT_BYTES;
        drop(state);
        this.length = this.length.map(|length| length.saturating_sub(piece.len() as u64));
        waker.took(piece.len());
        if is_due {
            waker.wake_up();
        }
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        let state = self.inbox.state.lock();
        state.pieces.is_empty() && matches!(state.end, Some(End::Whole))
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

impl Drop for StreamBody {
    fn drop(&mut self) {
        let mut state = self.inbox.state.lock();
        state.is_left = true;
        state.pieces.clear();
        let unread = std::mem::take(&mut state.waiting_bytes);
        drop(state);
        self.inbox.waker.took(unread);
    }
}
