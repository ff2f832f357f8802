//! Chooses the member for a read. A small read is hedged: if a member is slow, the next one is tried in parallel. A scan
//! stays on one member and is paced, because sending it to more members would only make them slow too.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError, EtcdError};
use quorate_keyspace::{Pacer, Turn};

/// After this long without a response, the next member is tried in parallel.
const HEDGE_DELAY: Duration = Duration::from_millis(150);

/// The timeout for one member.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for one request of a scan. etcd finishes counting a range even if its client has given up, so an early
/// timeout would save it no work.
pub const SCAN_TIMEOUT: Duration = Duration::from_secs(30);

/// The members in the order in which they are tried. The member that served the latest read moves to the front.
pub struct Source {
    members: Vec<Client>,
    /// Whether the first member has served a read.
    is_chosen: bool,
    /// Shared by all queries, so that a new query does not cut a pause short.
    pub pacer: Pacer,
    turn: Option<Turn>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadError {
    Compacted,
    /// All members failed. Holds the first rejection or, without one, the last unavailability error.
    Failed(String),
}

impl From<ClientError> for ReadError {
    fn from(error: ClientError) -> Self {
        match error.etcd() {
            Some(EtcdError::Compacted) => Self::Compacted,
            _ => Self::Failed(error.message()),
        }
    }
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
    pub fn new(client: &Client, endpoints: &[String], pacer: Pacer) -> Self {
        let with_deadline = client.with_timeout(Some(READ_TIMEOUT));
        let members = endpoints.iter().filter_map(|url| with_deadline.at(url).ok()).collect();
        Self { members, is_chosen: false, pacer, turn: None }
    }

    /// A responding member, for a series of requests.
    pub async fn best(&mut self) -> Result<Client, ReadError> {
        self.first(|member| async move { member.maintenance().status().await }).await?;
        self.chosen()
    }

    fn chosen(&self) -> Result<Client, ReadError> {
        let member = self.members.first().map(|member| member.with_timeout(Some(SCAN_TIMEOUT)));
        member.ok_or_else(|| ReadError::Failed("no known members".into()))
    }

    /// Sends a request that is expensive, or one of many.
    pub async fn scan(
        &mut self,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, ReadError> {
        if !self.is_chosen {
            // Counting one key is cheap, and needs no permission that the request does not.
            let (key, serializable) = (request.key.clone(), request.serializable);
            self.range(pb::RangeRequest {
                key,
                serializable,
                count_only: true,
                ..Default::default()
            })
            .await?;
        }
        let member = self.chosen()?;
        Ok(self.paced(Box::pin(member.kv().range(request))).await?)
    }

    async fn paced<T>(&mut self, request: impl Future<Output = T>) -> T {
        match &mut self.turn {
            Some(turn) => turn.run(request).await,
            None => self.pacer.run(request).await,
        }
    }

    /// Postpones the pauses between scans until this query has ended. Nothing else can use the pacer until then.
    pub async fn keep_turn(&mut self) {
        self.turn = Some(self.pacer.turn().await);
    }

    /// Reads a single key from the first member that responds.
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

    /// Sends a small transaction that only reads.
    pub async fn txn(&mut self, request: pb::TxnRequest) -> Result<pb::TxnResponse, ReadError> {
        let member = self.chosen()?;
        Ok(self.paced(Box::pin(member.kv().txn(request))).await?)
    }

    /// Tries each member in turn, as soon as the previous one has failed or is slow.
    async fn first<T, F>(&mut self, ask: impl Fn(Client) -> F) -> Result<T, ReadError>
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
                    self.is_chosen = true;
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
