//! Streams a range in chunks at one pinned revision, so that neither side holds a large response in memory.
//!
//! As in etcd, only the last chunk carries the count and the revision.

use super::read_view::Counting;
use super::{EncodedPair, MvccError, RangeResult, Store};
use bytes::{BufMut, Bytes, BytesMut};
use quorate_etcd_files::rows::PairMetadata;
use quorate_proto::etcdserverpb::RangeRequest;
use std::sync::Arc;

/// Keys in the first chunk.
const FIRST_CHUNK_KEYS: i64 = 10;

/// One chunk of the response.
#[derive(Clone, Debug, PartialEq)]
pub struct RangeChunk {
    /// The next pairs, ascending by key.
    pub kvs: Vec<EncodedPair>,
    /// Set only in the last chunk.
    pub end: Option<RangeEnd>,
}

/// The totals of a streamed range, sent with its last chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeEnd {
    /// Whether the limit truncated the result.
    pub more: bool,
    /// Number of keys in the range, ignoring the limit.
    pub count: i64,
    /// The store's revision when the stream began.
    pub revision: i64,
}

/// Produces the chunks of one range. The caller must have rejected custom sort orders and revision filters.
#[derive(Debug)]
pub struct RangeStream {
    store: Arc<Store>,
    /// The remaining range. The first chunk pins its revision.
    request: RangeRequest,
    /// Target size of a chunk, in bytes.
    chunk_bytes: usize,
    chunk_keys: i64,
    /// Pairs that the limit still allows, if there is one.
    remaining: Option<i64>,
    n_sent: i64,
    /// The revision for the response header.
    revision: i64,
    is_done: bool,
}

impl RangeStream {
    /// Prepares the stream; nothing is read yet. A good `chunk_bytes` is `--max-request-bytes`.
    pub fn new(store: Arc<Store>, request: RangeRequest, chunk_bytes: usize) -> RangeStream {
        let remaining = (request.limit > 0).then_some(request.limit);
        let (chunk_keys, n_sent, revision) = (FIRST_CHUNK_KEYS, 0, 0);
        RangeStream {
            store,
            request,
            chunk_bytes,
            chunk_keys,
            remaining,
            n_sent,
            revision,
            is_done: false,
        }
    }

    /// Reads the next chunk; `None` after the last one.
    ///
    /// # Errors
    /// The revision is in the future or is compacted (possibly while streaming), or storage fails.
    pub fn next_chunk(&mut self) -> Result<Option<RangeChunk>, MvccError> {
        if self.is_done {
            return Ok(None);
        }
        let limit =
            self.remaining.map_or(self.chunk_keys, |remaining| remaining.min(self.chunk_keys));
        let request = RangeRequest { limit, ..self.request.clone() };
        let RangeResult { kvs, more, count, revision }: RangeResult<EncodedPair> =
            self.store.read(|view| view.range_counting(&request, Counting::Listed))?;
        if self.revision == 0 {
            self.revision = revision;
            if self.request.revision <= 0 {
                self.request.revision = revision;
            }
        }
        self.remaining = self.remaining.map(|remaining| remaining - kvs.len() as i64);
        if let Some(last) = kvs.last().filter(|_| more) {
            let last = PairMetadata::of(last).expect("reads never return a damaged row");
            self.request.key = key_after(last.key);
            self.adapt_chunk(&kvs);
        }
        self.is_done = !more || self.remaining == Some(0);
        let end = match self.is_done {
            true => Some(self.end(more, count)?),
            false => None,
        };
        self.n_sent += kvs.len() as i64;
        Ok(Some(RangeChunk { kvs, end }))
    }

    /// Computes the totals. `count` is the key count of the last chunk. The remaining keys are counted only if the
    /// limit truncated the result.
    fn end(&self, more: bool, count: i64) -> Result<RangeEnd, MvccError> {
        let (mut count, revision) = (count, self.revision);
        if more {
            let rest = RangeRequest { count_only: true, ..self.request.clone() };
            // `count` already includes the first remaining pair, which was listed to detect `more`.
            count += self.store.range(&rest)?.count - 1;
        }
        Ok(RangeEnd { more, count: self.n_sent + count, revision })
    }

    /// Doubles or halves the number of keys in the next chunk, as etcd does.
    fn adapt_chunk(&mut self, kvs: &[EncodedPair]) {
        let bytes: usize = kvs.iter().map(EncodedPair::len).sum();
        if bytes < self.chunk_bytes / 2 {
            self.chunk_keys = self.chunk_keys.saturating_mul(2);
        } else if bytes > self.chunk_bytes * 2 {
            self.chunk_keys = (self.chunk_keys / 2).max(1);
        }
    }
}

/// The smallest key greater than `key`.
fn key_after(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.put_slice(key);
    next.put_u8(0);
    next.freeze()
}
