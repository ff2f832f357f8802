//! Hedged reads: uses the first member that responds, and tries the next one if a member is slow.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError, EtcdError};

/// After this long without a response, the next member is tried in parallel.
const HEDGE_DELAY: Duration = Duration::from_millis(500);

/// The timeout for one member.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The members in the order in which they are tried. The member that served the latest read moves to the front.
pub struct Source {
    members: Vec<Client>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadError {
    Compacted,
    /// All members failed. Holds the first rejection or, without one, the last unavailability error.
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
    /// Invalid endpoints are skipped.
    pub fn new(client: &Client, endpoints: &[String]) -> Self {
        let with_deadline = client.with_timeout(Some(READ_TIMEOUT));
        Self { members: endpoints.iter().filter_map(|url| with_deadline.at(url).ok()).collect() }
    }

    /// A responding member, for a series of requests.
    pub async fn best(&mut self) -> Result<Client, ReadError> {
        self.first(|member| async move { member.maintenance().status().await }).await?;
        self.members.first().cloned().ok_or_else(|| ReadError::Failed("no known members".into()))
    }

    /// Reads a range from the first member that responds.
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

    /// Tries each member in turn, as soon as the previous one has failed or is slow.
    pub async fn first<T, F>(&mut self, ask: impl Fn(Client) -> F) -> Result<T, ReadError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut untried = self.members.iter().cloned().enumerate();
        let mut running = FuturesUnordered::new();
        let mut failure: Option<ClientError> = None;
        loop {
            if let Some((index, member)) = untried.next() {
                let answer = ask(member);
                running.push(async move { (index, answer.await) });
            }
            let answered = if untried.len() == 0 {
                running.next().await
            } else {
                match tokio::time::timeout(HEDGE_DELAY, running.next()).await {
                    Ok(answered) => answered,
                    Err(_) => continue,
                }
            };
            match answered {
                Some((index, Ok(answer))) => {
                    let member = self.members.remove(index);
                    self.members.insert(0, member);
                    return Ok(answer);
                }
                Some((_, Err(error))) if error.etcd() == Some(EtcdError::Compacted) => {
                    return Err(ReadError::Compacted);
                }
                Some((_, Err(error))) => {
                    // A rejection is more informative than a timeout.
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
