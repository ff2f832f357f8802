//! A stream of appends to one peer that has one question and its answer under way at a time: heartbeats, and whether the
//! peer still follows.

use futures::StreamExt;
use parking_lot::Mutex;
use quorate_proto::quoratepb as pb;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::peer::transport::{Answers, Lane, PeerError, SharedTransport};
use quorate_state::types::MemberId;

/// An open stream. Asking consumes it and gives it back with the answer: where no answer is waited for any more, it is
/// gone, and a late one is never taken for that of a later question.
pub(crate) struct Exchange {
    requests: mpsc::Sender<pb::AppendRequest>,
    /// Only ever used through `get_mut`: the lock makes it shareable, as openraft demands.
    answers: Mutex<Answers<pb::AppendResponse>>,
}

impl Exchange {
    pub(crate) async fn open(
        transport: &SharedTransport,
        to: MemberId,
    ) -> Result<Exchange, PeerError> {
        let (requests, receiver) = mpsc::channel(1);
        let stream = ReceiverStream::new(receiver).boxed();
        let answers = transport.append(to, Lane::Control, stream).await?;
        Ok(Exchange { requests, answers: Mutex::new(answers) })
    }

    pub(crate) async fn ask(
        mut self,
        request: pb::AppendRequest,
    ) -> Result<(Exchange, pb::AppendResponse), PeerError> {
        let ended = || PeerError::Unreachable("the stream has ended".to_owned());
        self.requests.send(request).await.map_err(|_| ended())?;
        let answer = self.answers.get_mut().next().await.ok_or_else(ended)??;
        Ok((self, answer))
    }
}
