//! The Lease service: grant, revoke, time to live, list, and keeping a lease alive.

use crate::call::{Client, Method};
use crate::error::{ClientError, Result};
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb as pb;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// Send queue of a keep-alive stream. Only one request is due at a time.
const REQUEST_QUEUE: usize = 4;

/// Delay before reopening a broken keep-alive stream, as in Go's client.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// A stream counts as broken if a keep-alive gets no response within this time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Client for the Lease service.
#[derive(Clone)]
pub struct LeaseClient(Client);

impl Client {
    /// Returns a client for the Lease service.
    pub fn lease(&self) -> LeaseClient {
        LeaseClient(self.clone())
    }
}

impl LeaseClient {
    /// Grants a lease of `ttl` seconds; `id` 0 lets the server choose.
    pub async fn grant(&self, ttl: i64, id: i64) -> Result<pb::LeaseGrantResponse> {
        let method = Method::write("/etcdserverpb.Lease/LeaseGrant");
        self.0.unary(method, pb::LeaseGrantRequest { ttl, id }).await
    }

    /// Revokes a lease and deletes its keys.
    pub async fn revoke(&self, id: i64) -> Result<pb::LeaseRevokeResponse> {
        let method = Method::write("/etcdserverpb.Lease/LeaseRevoke");
        self.0.unary(method, pb::LeaseRevokeRequest { id }).await
    }

    /// Returns the remaining and granted TTL and, with `keys`, the attached keys. An expired or
    /// revoked lease has TTL -1.
    pub async fn time_to_live(&self, id: i64, keys: bool) -> Result<pb::LeaseTimeToLiveResponse> {
        let method = Method::read("/etcdserverpb.Lease/LeaseTimeToLive");
        self.0.unary(method, pb::LeaseTimeToLiveRequest { id, keys }).await
    }

    /// Lists all leases.
    pub async fn list(&self) -> Result<pb::LeaseLeasesResponse> {
        let method = Method::read("/etcdserverpb.Lease/LeaseLeases");
        self.0.unary(method, pb::LeaseLeasesRequest {}).await
    }

    /// Renews a lease once.
    ///
    /// # Errors
    /// [`EtcdError::LeaseNotFound`] if it has expired or was revoked.
    pub async fn keep_alive_once(&self, id: i64) -> Result<pb::LeaseKeepAliveResponse> {
        let mut keeper = self.keep_alive(id);
        loop {
            match keeper.renew().await {
                Ok(response) if response.ttl <= 0 => {
                    let status = Box::new(EtcdError::LeaseNotFound.into());
                    let endpoint = self.0.current_endpoint();
                    return Err(ClientError::Server { endpoint, status, unsent: false });
                }
                Ok(response) => return Ok(response),
                Err(error) if error.is_retryable() => {
                    keeper.stream = None;
                    tokio::time::sleep(RECONNECT_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Keeps a lease alive for as long as [`KeepAlive::next`] is called.
    pub fn keep_alive(&self, id: i64) -> KeepAlive {
        let now = Instant::now();
        KeepAlive { client: self.0.clone(), id, stream: None, due: now, expires: None }
    }
}

/// Both directions of an open keep-alive stream.
type Link = (mpsc::Sender<pb::LeaseKeepAliveRequest>, Streaming<pb::LeaseKeepAliveResponse>);

/// Renews one lease every third of its TTL, over a stream that is reopened when it breaks.
pub struct KeepAlive {
    client: Client,
    id: i64,
    stream: Option<Link>,
    due: Instant,
    expires: Option<Instant>,
}

impl KeepAlive {
    /// Waits until renewal is due and renews the lease. Returns `None` once the lease is gone or
    /// could not be renewed within its TTL.
    ///
    /// # Errors
    /// Errors that a retry cannot fix, such as permission denied.
    pub async fn next(&mut self) -> Result<Option<pb::LeaseKeepAliveResponse>> {
        loop {
            tokio::time::sleep_until(self.due).await;
            let renewed = match self.expires {
                // A response after the lease has expired would be useless.
                Some(expires) => match tokio::time::timeout_at(expires, self.renew()).await {
                    Ok(renewed) => renewed,
                    Err(_) => {
                        self.stream = None;
                        return Ok(None);
                    }
                },
                None => self.renew().await,
            };
            match renewed {
                Ok(response) if response.ttl <= 0 => return Ok(None),
                Ok(response) => {
                    let ttl = Duration::from_secs(response.ttl.unsigned_abs());
                    self.due = Instant::now() + ttl / 3;
                    self.expires = Some(Instant::now() + ttl);
                    return Ok(Some(response));
                }
                Err(error) if error.is_retryable() || error.code() == tonic::Code::Cancelled => {
                    self.stream = None;
                    self.due = Instant::now() + RECONNECT_PAUSE;
                    if self.expires.is_some_and(|expires| self.due >= expires) {
                        return Ok(None);
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends one keep-alive and waits for the response.
    async fn renew(&mut self) -> Result<pb::LeaseKeepAliveResponse> {
        let broken = |status: tonic::Status, client: &Client| {
            ClientError::from_status(&client.current_endpoint(), status)
        };
        let request = pb::LeaseKeepAliveRequest { id: self.id };
        if self.stream.is_none() {
            let (sender, receiver) = mpsc::channel(REQUEST_QUEUE);
            // Queue the first request before opening the stream: some servers send response headers
            // only after receiving it.
            let _ = sender.try_send(request);
            let requests = ReceiverStream::new(receiver);
            let (_, stream) = self.client.bidi_stream(KEEP_ALIVE, requests).await?;
            self.stream = Some((sender, stream));
        } else if let Some((sender, _)) = &self.stream
            && sender.send(request).await.is_err()
        {
            return Err(broken(tonic::Status::unavailable("stream is closed"), &self.client));
        }
        let Some((_, stream)) = &mut self.stream else {
            return Err(broken(tonic::Status::unavailable("stream is closed"), &self.client));
        };
        match tokio::time::timeout(RESPONSE_TIMEOUT, stream.message()).await {
            Ok(Ok(Some(response))) => Ok(response),
            Ok(Ok(None)) => Err(broken(
                tonic::Status::unavailable("the server closed the stream"),
                &self.client,
            )),
            Ok(Err(status)) => Err(broken(status, &self.client)),
            Err(_) => Err(broken(tonic::Status::unavailable("no response"), &self.client)),
        }
    }
}
