//! The connection's write buffer. Small writes are coalesced, and large ones are queued without copying.

use super::frame::{DATA, END_STREAM, put_frame_header, put_headers};
use super::hpack::EMPTY_TABLE;
use bytes::{Buf, Bytes, BytesMut};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;

/// Pieces of at least this size are not copied.
const LARGE_BYTES: usize = 4096;
/// Slices per vectored write.
const PIECES_MAX: usize = 64;
/// The buffer capacity that an idle connection may retain.
const IDLE_BYTES: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Output {
    /// The pieces that are sent before `tail`, in order.
    queued: VecDeque<Bytes>,
    queued_bytes: usize,
    tail: BytesMut,
    /// The next header block must begin with a table size update.
    owes_table_size: bool,
}

impl Output {
    /// The number of unsent bytes.
    pub(super) fn len(&self) -> usize {
        self.queued_bytes + self.tail.len()
    }

    /// Where small frames are written.
    pub(super) fn tail(&mut self) -> &mut BytesMut {
        &mut self.tail
    }

    /// Records that the client has set SETTINGS_HEADER_TABLE_SIZE. The next header block must begin with a size update, even
    /// though responses never use the table (RFC 7541, section 4.2).
    pub(super) fn header_table_changed(&mut self) {
        self.owes_table_size = true;
    }

    pub(super) fn headers(&mut self, stream: u32, block: &[u8], is_end: bool) {
        if std::mem::take(&mut self.owes_table_size) {
            put_headers(&mut self.tail, stream, &[EMPTY_TABLE, block].concat(), is_end);
        } else {
            put_headers(&mut self.tail, stream, block, is_end);
        }
    }

    pub(super) fn data(&mut self, stream: u32, piece: Bytes, is_end: bool) {
        put_frame_header(
            &mut self.tail,
            piece.len(),
            DATA,
            if is_end { END_STREAM } else { 0 },
            stream,
        );
        if piece.len() < LARGE_BYTES {
            self.tail.extend_from_slice(&piece);
            return;
        }
        let old_tail = self.tail.split().freeze();
        self.queued_bytes += old_tail.len() + piece.len();
        self.queued.extend([old_tail, piece]);
    }

    /// Writes until the buffer is empty or the socket would block.
    pub(super) fn poll_write<T: AsyncWrite + Unpin>(
        &mut self,
        socket: &mut T,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.len() > 0 {
            let mut socket = Pin::new(&mut *socket);
            let written = if self.queued.is_empty() {
                ready!(socket.as_mut().poll_write(cx, &self.tail))?
            } else {
                let all = self.queued.iter().map(|piece| &piece[..]).chain([&self.tail[..]]);
                let mut pieces = [IoSlice::new(&[]); PIECES_MAX];
                let n =
                    all.zip(&mut pieces).map(|(piece, slot)| *slot = IoSlice::new(piece)).count();
                ready!(socket.as_mut().poll_write_vectored(cx, &pieces[..n]))?
            };
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.advance(written);
        }
        if self.tail.capacity() > IDLE_BYTES {
            self.tail = BytesMut::new();
        }
        Pin::new(socket).poll_flush(cx)
    }

    fn advance(&mut self, mut written: usize) {
        while let Some(first) = self.queued.front_mut() {
            let taken = written.min(first.len());
            first.advance(taken);
            self.queued_bytes -= taken;
            written -= taken;
            if !first.is_empty() {
                return;
            }
            self.queued.pop_front();
        }
        self.tail.advance(written);
    }
}
