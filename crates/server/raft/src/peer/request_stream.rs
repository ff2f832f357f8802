//! An append stream to one peer with one request in flight at a time. Used for heartbeats and quorum checks.

use futures::{StreamExt, TryFutureExt};
use parking_lot::Mutex;
use quorate_proto::quoratepb as pb;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::peer::transport::{Lane, PeerError, ResponseStream, SharedTransport};
use quorate_state::types::MemberId;

/// An open stream. [`Self::round_trip`] consumes it and returns it with the response. Cancelling a request therefore drops the
/// stream, so a late response is never matched to a later request.
pub(crate) struct RequestStream {
    requests: mpsc::Sender<pb::AppendRequest>,
    /// Accessed only through `get_mut`. The mutex makes the type `Sync`, which openraft requires.
    answers: Mutex<ResponseStream<pb::AppendResponse>>,
}

impl RequestStream {
    pub(crate) async fn open(
        transport: &SharedTransport,
        to: MemberId,
    ) -> Result<RequestStream, PeerError> {
        let (requests, receiver) = mpsc::channel(1);
        let stream = ReceiverStream::new(receiver).boxed();
        let answers = transport.append(to, Lane::Control, stream).await?;
        Ok(RequestStream { requests, answers: Mutex::new(answers) })
    }

    /// Like [`Self::open`], but saves a round trip by opening the stream with its first request.
    pub(crate) fn open_lazily(transport: &SharedTransport, to: MemberId) -> RequestStream {
        let (requests, receiver) = mpsc::channel(1);
        let opening = transport.append(to, Lane::Control, ReceiverStream::new(receiver).boxed());
        RequestStream { requests, answers: Mutex::new(opening.try_flatten_stream().boxed()) }
    }

    pub(crate) async fn round_trip(
        mut self,
        request: pb::AppendRequest,
    ) -> Result<(RequestStream, pb::AppendResponse), PeerError> {
        let ended = || PeerError::Unreachable("the stream has ended".to_owned());
        self.requests.send(request).await.map_err(|_| ended())?;
        let answer = self.answers.get_mut().next().await.ok_or_else(ended)??;
        Ok((self, answer))
    }
}
