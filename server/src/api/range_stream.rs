//! `KV.RangeStream`: streams a range in chunks, all at one revision. As in etcd, custom sorting and filters are unsupported.

use super::context::{Context, SharedContext};
use super::status;
use crate::auth::Caller;
use crate::mvcc::{RangeChunk, RangeStream};
use prost::Message;
use quorate_http::{LastRead, Share, Shares};
use quorate_proto::etcdserverpb::RangeRequest;
use quorate_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_proto::stored::{RangeResponse, RangeStreamResponse};
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll, ready};
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tonic::Status;

/// Chunks buffered in addition to the one being sent.
const CHUNK_QUEUE: usize = 1;

/// A chunk that waits to be sent. A large one is stored inside its memory reservation (`Share`).
enum Chunk {
    Small(RangeStreamResponse),
    Reserved(Share),
}

/// The stream of chunks. It passes each reservation on to the connection, which holds it until the chunk is sent.
struct Chunks {
    queue: mpsc::Receiver<Result<Chunk, Status>>,
    shares: Shares,
}

impl Stream for Chunks {
    type Item = Result<RangeStreamResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        Poll::Ready(match ready!(self.queue.poll_recv(cx)) {
            None => None,
            Some(Err(status)) => Some(Err(status)),
            Some(Ok(Chunk::Small(response))) => Some(Ok(response)),
            Some(Ok(Chunk::Reserved(share))) => {
                let response = share.take_chunk();
                self.shares.push(share);
                Some(response)
            }
        })
    }
}

/// Starts streaming a validated range as `caller`. Also returns the queue of the chunks' memory reservations.
pub fn start(
    context: &SharedContext,
    request: RangeRequest,
    caller: Caller,
) -> (impl Stream<Item = Result<RangeStreamResponse, Status>> + use<>, Shares) {
    let (sender, receiver) = mpsc::channel(CHUNK_QUEUE);
    let (context, shares) = (context.clone(), Shares::default());
    tokio::spawn(async move {
        let chunk_bytes = context.limits.request_bytes_max;
        let mut stream = RangeStream::new(context.state.store(), request, chunk_bytes);
        let last_read = LastRead::now();
        // Reserve channel capacity first, so that a client that stops reading does not occupy a shared reader thread.
        while let Ok(permit) = sender.reserve().await {
            match next(&context, stream, &caller, &last_read).await {
                Ok((Some(chunk), rest)) => {
                    permit.send(Ok(chunk));
                    stream = rest;
                }
                Ok((None, _)) => return,
                Err(status) => return permit.send(Err(status)),
            }
        }
    });
    (Chunks { queue: receiver, shares: shares.clone() }, shares)
}

/// Reads the next chunk off the serving thread.
async fn next(
    context: &Context,
    mut stream: RangeStream,
    caller: &Caller,
    last_read: &LastRead,
) -> Result<(Option<Chunk>, RangeStream), Status> {
    let read = move || (stream.next_chunk(), stream);
    let ((chunk, stream), read_permit) = context.read_large(read).await?;
    let Some(chunk) = chunk.map_err(|error| status::from_mvcc(&error))? else {
        return Ok((None, stream));
    };
    // End the stream if permissions have changed.
    context.check_unchanged(caller)?;
    let response = to_response(context, chunk);
    let share = read_permit.share_of(response.encoded_len(), last_read.clone()).await?;
    let chunk = match share {
        None => Chunk::Small(response),
        Some(share) => {
            share.keep_chunk(response);
            Chunk::Reserved(share)
        }
    };
    Ok((Some(chunk), stream))
}

/// A sort target other than the key implies ascending order, so the whole range must be read before anything is sent.
pub fn needs_full_sort(request: &RangeRequest) -> bool {
    request.sort_target() != SortTarget::Key && request.sort_order() == SortOrder::None
}

/// Rejects options that a stream does not support.
pub fn check(request: &RangeRequest) -> Result<(), Status> {
    let is_by_key =
        request.sort_target() == SortTarget::Key && request.sort_order() != SortOrder::Descend;
    if !is_by_key && request.sort_order() != SortOrder::None {
        return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
    }
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    if filters.iter().any(|filter| *filter != 0) {
        return Err(Status::unimplemented("RangeStream does not support revision filters"));
    }
    Ok(())
}

fn to_response(context: &Context, chunk: RangeChunk) -> RangeStreamResponse {
    let mut range = RangeResponse { kvs: chunk.kvs, ..RangeResponse::default() };
    if let Some(end) = chunk.end {
        range.header = context.header(end.revision);
        range.more = end.more;
        range.count = end.count;
    }
    RangeStreamResponse { range_response: Some(range) }
}
