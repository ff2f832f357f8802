//! Sends every RPC, adding the token, deadline and retries. Service clients only supply the method
//! and message.
//!
//! Retry rules (see also `etcd:client/v3/retry.go`):
//! - The request was certainly not sent (no connection, stream refused): try the next endpoint, for
//!   reads and writes alike.
//! - The member is a learner or has no leader, and rejects the request unprocessed: try the next
//!   endpoint.
//! - A read hit an unavailable or hung member: try the next endpoint.
//! - The token was rejected, so the request had no effect: refresh the token once, then try the
//!   next endpoint.
//! - Any other error is returned. A write whose outcome is unknown is never retried.

use crate::auth::Session;
use crate::config::{Config, Patience};
use crate::error::{ClientError, Result};
use crate::pool::{Pool, new_subchannel};
use futures::FutureExt;
use futures::future::BoxFuture;
use prost::Message;
use quorate_proto::errors::EtcdError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// Sent as the `client-api-version` metadata.
const CLIENT_API_VERSION: &str = "3.7";

/// Backoff between rounds over all endpoints. Doubles up to the maximum, with jitter.
const PAUSE_FIRST: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// How often a request is sent again because users or roles changed while it was in flight.
const OUTDATED_RETRIES_MAX: usize = 20;

/// What a method does, for the retry rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Safe to retry.
    Read,
    /// Retried only if it certainly had no effect.
    Write,
}

/// A gRPC method.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Method {
    /// `/package.Service/Method`.
    pub(crate) path: &'static str,
    pub(crate) effect: Effect,
}

impl Method {
    pub(crate) const fn read(path: &'static str) -> Method {
        Method { path, effect: Effect::Read }
    }

    pub(crate) const fn write(path: &'static str) -> Method {
        Method { path, effect: Effect::Write }
    }
}

/// One attempt in flight. Boxed because RPC kinds differ in type; the allocation is negligible next
/// to a round trip.
type Attempt<T> = BoxFuture<'static, std::result::Result<T, Status>>;

/// A client for one cluster. Cheap to clone; clones share connections and the token.
#[derive(Clone)]
pub struct Client {
    pub(crate) config: Arc<Config>,
    pub(crate) pool: Arc<Pool>,
    /// All endpoints of the parent client, used to log in when a pinned member cannot issue tokens.
    pub(crate) login_pool: Arc<Pool>,
    pub(crate) session: Arc<Session>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) require_leader: bool,
}

impl Client {
    /// Validates the configuration and creates the client. Connections are opened lazily, so an
    /// unreachable cluster is reported by the first request.
    pub async fn connect(config: Config) -> Result<Client> {
        let pool = Pool::new(&config.endpoints, &config)?;
        let session = Session::new(config.credentials.clone());
        let timeout = config.request_timeout;
        let config = Arc::new(config);
        let (pool, session) = (Arc::new(pool), Arc::new(session));
        let login_pool = Arc::clone(&pool);
        Ok(Client { config, pool, login_pool, session, timeout, require_leader: false })
    }

    /// Exchanges the password, if any, for a token now instead of on the first request.
    ///
    /// # Errors
    /// The password is rejected, or no quorum responds in time.
    pub async fn log_in(&self) -> Result<()> {
        self.session.token(self).await.map(drop)
    }

    /// Whether the login has completed, or no password was configured.
    pub async fn is_logged_in(&self) -> bool {
        self.session.is_logged_in().await
    }

    /// Returns a client pinned to `endpoint` with the same credentials. Reuses this client's
    /// connection if it has one. To be sure which member responds, use [`Client::member`].
    pub fn at(&self, endpoint: &str) -> Result<Client> {
        let subchannel = match self.pool.find(endpoint) {
            Some(subchannel) => subchannel.clone(),
            None => new_subchannel(endpoint, &self.config)?,
        };
        Ok(Client { pool: Arc::new(Pool::single(subchannel)), ..self.clone() })
    }

    /// Like [`Client::at`], but always with a new connection. A load balancer may send it to another
    /// member.
    ///
    /// # Errors
    /// The endpoint is invalid.
    pub fn reconnected_at(&self, endpoint: &str) -> Result<Client> {
        let pool = Pool::single(new_subchannel(endpoint, &self.config)?);
        Ok(Client { pool: Arc::new(pool), ..self.clone() })
    }

    /// Returns a clone with a different timeout for unary RPCs. `None` disables it.
    pub fn with_timeout(&self, timeout: Option<Duration>) -> Client {
        Client { timeout, ..self.clone() }
    }

    /// Returns a clone whose requests fail with "no leader" on a member that has none.
    pub fn with_require_leader(&self) -> Client {
        Client { require_leader: true, ..self.clone() }
    }

    /// The endpoints, as configured.
    pub fn endpoints(&self) -> Vec<String> {
        self.pool.endpoints().map(str::to_owned).collect()
    }

    /// The endpoint that the next request will use.
    pub fn current_endpoint(&self) -> String {
        self.pool.current().1.endpoint.text.clone()
    }

    /// The configuration that this client was created with.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Sends a unary RPC, with retries.
    pub(crate) async fn unary<Q, A>(&self, method: Method, request: Q) -> Result<A>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        self.check_size(&request)?;
        let attempt = |mut grpc: Grpc<Channel>, request: Request<Q>| {
            let path = PathAndQuery::from_static(method.path);
            async move {
                grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
                grpc.unary(request, path, ProstCodec::<Q, A>::default()).await
            }
            .boxed()
        };
        let response = self.send_with_retries(method.effect, || request.clone(), attempt).await?;
        Ok(response.into_inner())
    }

    /// Opens a server stream. Only the opening is retried.
    pub(crate) async fn server_stream<Q, A>(
        &self,
        method: Method,
        request: Q,
    ) -> Result<Streaming<A>>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let attempt = |mut grpc: Grpc<Channel>, request: Request<Q>| {
            let path = PathAndQuery::from_static(method.path);
            async move {
                grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
                grpc.server_streaming(request, path, ProstCodec::<Q, A>::default()).await
            }
            .boxed()
        };
        let response = self.send_with_retries(method.effect, || request.clone(), attempt).await?;
        Ok(response.into_inner())
    }

    /// Opens a bidirectional stream on the current endpoint, and returns it with that endpoint's
    /// index in the pool. The caller handles retries.
    pub(crate) async fn bidi_stream<Q, A, S>(
        &self,
        path: &'static str,
        requests: S,
    ) -> Result<(usize, Streaming<A>)>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
        S: futures::Stream<Item = Q> + Send + 'static,
    {
        self.find_voter().await;
        let token = self.session.token(self).await?;
        let (index, subchannel) = self.pool.current();
        let mut grpc = self.grpc(subchannel.channel.clone());
        let opened = async {
            grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
            let request = self.build_request(requests, token.as_deref(), None)?;
            let path = PathAndQuery::from_static(path);
            grpc.streaming(request, path, ProstCodec::<Q, A>::default()).await
        };
        let opened = tokio::select! {
            opened = opened => opened,
            () = self.session.until_stale(self, token.as_deref()) => Err(EtcdError::InvalidAuthToken.into()),
        };
        match opened {
            Ok(response) => Ok((index, response.into_inner())),
            Err(status) => {
                let error = subchannel.note_failure(status);
                if error.is_unavailable() || error.is_learner_or_leaderless() {
                    self.pool.move_on(index);
                }
                Err(error)
            }
        }
    }

    /// Retries until an attempt succeeds or the retry rules forbid another.
    async fn send_with_retries<Q, T>(
        &self,
        effect: Effect,
        request: impl Fn() -> Q,
        attempt: impl Fn(Grpc<Channel>, Request<Q>) -> Attempt<T>,
    ) -> Result<T> {
        let deadline = self.timeout.map(|timeout| Instant::now() + timeout);
        let mut backoff = Backoff::new(self.pool.len());
        // Even a request without a timeout must not retry connecting forever.
        let retry_until =
            deadline.or(self.config.request_timeout.map(|limit| Instant::now() + limit));
        let mut has_refreshed = false;
        let (mut refusals, mut n_outdated) = (0, 0);
        let mut last_error: Option<ClientError> = None;
        loop {
            let token = match within(deadline, self.session.token(self)).await {
                Some(token) => token?,
                None => return Err(self.timed_out(last_error)),
            };
            if effect == Effect::Write && within(deadline, self.find_voter()).await.is_none() {
                return Err(self.timed_out(last_error));
            }
            let (index, subchannel) = self.pool.current();
            let outgoing = self
                .build_request(request(), token.as_deref(), deadline)
                .map_err(|status| ClientError::from_status(&subchannel.endpoint.text, status))?;
            let response = attempt(self.grpc(subchannel.channel.clone()), outgoing);
            let response = self.await_response(effect, index, token.as_deref(), response);
            let error = match within(deadline, response).await {
                Some(Ok(response)) => {
                    subchannel.liveness.mark_alive();
                    return Ok(response);
                }
                Some(Err(status)) => subchannel.note_failure(status),
                None => return Err(self.timed_out(None)),
            };
            if is_own_timeout(&error, deadline) {
                return Err(self.timed_out(None));
            }
            if n_outdated < OUTDATED_RETRIES_MAX && self.session.is_outdated(&error) {
                n_outdated += 1;
                self.session.forget(token.as_deref()).await;
                continue;
            }
            if !has_refreshed && self.session.should_refresh(&error, token.as_deref()) {
                has_refreshed = true;
                self.session.forget(token.as_deref()).await;
                continue;
            }
            // A member that also rejects the refreshed token cannot validate any, so try another.
            let rejects_tokens = has_refreshed && error.etcd() == Some(EtcdError::InvalidAuthToken);
            let is_refused = error.is_learner_or_leaderless() || rejects_tokens;
            refusals += usize::from(is_refused);
            let may_retry = error.is_unsent()
                || (is_refused && refusals < self.pool.len())
                || (effect == Effect::Read && error.is_retryable());
            if !may_retry {
                return Err(error);
            }
            self.pool.move_on(index);
            if backoff.should_give_up(self.config.patience, retry_until) {
                return Err(error);
            }
            last_error = Some(error);
            if retry_until.is_some_and(|retry_until| Instant::now() >= retry_until) {
                return Err(self.timed_out(last_error));
            }
            if within(deadline, tokio::time::sleep(backoff.pause())).await.is_none() {
                return Err(self.timed_out(last_error));
            }
        }
    }

    /// Waits for a response. A read is abandoned if the member hangs or the token is stale, because
    /// it can be retried. A write is never abandoned. If its token turns out to be stale, the token
    /// is only replaced for later requests.
    async fn await_response<T>(
        &self,
        effect: Effect,
        index: usize,
        token: Option<&str>,
        mut response: Attempt<T>,
    ) -> std::result::Result<T, Status> {
        if effect == Effect::Write {
            return tokio::select! {
                response = &mut response => response,
                () = self.session.until_stale(self, token) => response.await,
            };
        }
        tokio::select! {
            response = response => response,
            () = self.session.until_stale(self, token) => Err(EtcdError::InvalidAuthToken.into()),
            () = self.until_unresponsive(index) => {
                Err(Status::unavailable("the member accepts requests but does not respond"))
            }
        }
    }

    fn timed_out(&self, last: Option<ClientError>) -> ClientError {
        let after = self.timeout.unwrap_or_default();
        match last {
            Some(last) => ClientError::Timeout { after, last: Some(Box::new(last)) },
            None => self.timeout_error(after),
        }
    }

    /// The error for an operation that the caller has given up `after` this long. It names a lookup that is still pending.
    pub fn timeout_error(&self, after: Duration) -> ClientError {
        let lookup = self.pool.slow_lookup(after);
        ClientError::Timeout { after, last: lookup.map(Box::new) }
    }

    pub(crate) fn grpc(&self, channel: Channel) -> Grpc<Channel> {
        Grpc::new(channel).max_decoding_message_size(self.config.receive_limit_bytes)
    }

    /// Adds the token, API version, leader requirement and timeout to a request.
    pub(crate) fn build_request<M>(
        &self,
        message: M,
        token: Option<&str>,
        deadline: Option<Instant>,
    ) -> std::result::Result<Request<M>, Status> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        metadata.insert("client-api-version", MetadataValue::from_static(CLIENT_API_VERSION));
        if self.require_leader {
            metadata.insert("hasleader", MetadataValue::from_static("true"));
        }
        if let Some(token) = token {
            let token = token.parse().map_err(|_| EtcdError::InvalidAuthToken)?;
            metadata.insert("token", token);
        }
        if let Some(deadline) = deadline {
            request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        }
        Ok(request)
    }

    /// Rejects an oversized request with the Go client's message.
    fn check_size(&self, request: &impl Message) -> Result<()> {
        let (size, limit) = (request.encoded_len(), self.config.send_limit_bytes);
        if size <= limit {
            return Ok(());
        }
        let text = format!("trying to send message larger than max ({size} vs. {limit})");
        Err(ClientError::Server {
            endpoint: self.current_endpoint(),
            status: Box::new(Status::new(Code::ResourceExhausted, text)),
            unsent: true,
        })
    }
}

/// Runs `future` until the deadline. Returns `None` on timeout.
async fn within<F: Future>(deadline: Option<Instant>, future: F) -> Option<F::Output> {
    match deadline {
        Some(deadline) => tokio::time::timeout_at(deadline, future).await.ok(),
        None => Some(future.await),
    }
}

/// Whether `error` only reports that our own deadline has passed. The server and the channel
/// enforce that deadline too, and the caller should get the same error whichever of them notices
/// first.
fn is_own_timeout(error: &ClientError, deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| Instant::now() >= deadline)
        && matches!(error.code(), Code::DeadlineExceeded | Code::Cancelled)
}

/// Counts attempts and computes the backoff.
struct Backoff {
    n_endpoints: usize,
    n_failures: usize,
    pause: Duration,
}

impl Backoff {
    fn new(n_endpoints: usize) -> Self {
        Backoff { n_endpoints, n_failures: 0, pause: PAUSE_FIRST }
    }

    /// Records a failure. Returns whether to give up.
    fn should_give_up(&mut self, patience: Patience, deadline: Option<Instant>) -> bool {
        self.n_failures += 1;
        match (patience, deadline) {
            (Patience::UntilTimeout, Some(_)) => false,
            // Allow one extra attempt, so that a connection found to be broken can be reopened.
            _ => self.n_failures > self.n_endpoints,
        }
    }

    /// Untried endpoints are tried immediately. The backoff applies between rounds.
    fn pause(&mut self) -> Duration {
        if !self.n_failures.is_multiple_of(self.n_endpoints) {
            return Duration::ZERO;
        }
        let pause = self.pause.mul_f64(rand::random_range(0.75..1.25));
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        pause
    }
}
