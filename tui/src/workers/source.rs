//! Where keys are read: the first member that answers, and the next one when it takes too long.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError, EtcdError};

/// A member that has not answered by then has the next one asked beside it.
const HAND_OVER: Duration = Duration::from_millis(500);

/// How long one member may take.
const READ_LIMIT: Duration = Duration::from_secs(5);

/// The members in the order in which they are asked. The one that answered last is asked first.
pub struct Source {
    members: Vec<Client>,
}

/// Why nothing was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadError {
    /// The revision is gone.
    Compacted,
    /// Nobody answered; the text of the first who refused, else of the last who was silent.
    Failed(String),
}

impl From<ReadError> for String {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Compacted => "that revision has been compacted".into(),
            ReadError::Failed(text) => text,
        }
    }
}

impl Source {
    /// Members at these endpoints; those that cannot be an address are passed over.
    pub fn new(client: &Client, endpoints: &[String]) -> Self {
        let patient = client.with_timeout(Some(READ_LIMIT));
        Self { members: endpoints.iter().filter_map(|url| patient.at(url).ok()).collect() }
    }

    /// A member that answers: for many questions in a row.
    pub async fn best(&mut self) -> Result<Client, ReadError> {
        self.first(|member| async move { member.maintenance().status().await }).await?;
        self.members.first().cloned().ok_or_else(|| ReadError::Failed("no known members".into()))
    }

    /// Reads a range from whoever answers first.
    pub async fn range(
        &mut self,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, ReadError> {
        self.first(|member| {
            let request = request.clone();
            async move { member.kv().range(request).await }
        })
        .await
    }

    /// Asks one member after the other, each as soon as the one before has failed or is slow.
    pub async fn first<T, F>(&mut self, ask: impl Fn(Client) -> F) -> Result<T, ReadError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut waiting = self.members.iter().cloned().enumerate();
        let mut running = FuturesUnordered::new();
        let mut failure: Option<ClientError> = None;
        loop {
            if let Some((at, member)) = waiting.next() {
                let answer = ask(member);
                running.push(async move { (at, answer.await) });
            }
            let answered = if waiting.len() == 0 {
                running.next().await
            } else {
                match tokio::time::timeout(HAND_OVER, running.next()).await {
                    Ok(answered) => answered,
                    Err(_) => continue,
                }
            };
            match answered {
                Some((at, Ok(answer))) => {
                    let member = self.members.remove(at);
                    self.members.insert(0, member);
                    return Ok(answer);
                }
                Some((_, Err(error))) if error.etcd() == Some(EtcdError::Compacted) => {
                    return Err(ReadError::Compacted);
                }
                Some((_, Err(error))) => {
                    // A refusal tells more than silence.
                    if failure.as_ref().is_none_or(ClientError::is_unavailable) {
                        failure = Some(error);
                    }
                }
                None => {
                    let text = failure.map_or_else(|| "no known members".into(), |e| e.message());
                    return Err(ReadError::Failed(text));
                }
            }
        }
    }
}
