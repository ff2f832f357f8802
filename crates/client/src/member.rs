//! A connection that is known to lead to one particular member.
//!
//! An endpoint does not identify a member: a load balancer or a DNS name with several addresses
//! picks a new one for each connection. [`MemberClient`] therefore asks for the member ID on a
//! dedicated connection, and never reconnects afterwards.

use crate::call::Client;
use crate::cluster::ClusterClient;
use crate::config::{Config, Patience};
use crate::dial::Dialer;
use crate::endpoint::Endpoint;
use crate::error::ClientError;
use crate::kv::KvClient;
use crate::maintenance::MaintenanceClient;
use crate::pool::{Pool, subchannel_with};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use quorate_proto::etcdserverpb::StatusResponse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How many Status responses must name the expected member. A gRPC proxy picks a member for each
/// request, so a single match could be luck.
const CONFIRMATIONS: usize = 6;
/// The most connections that a search for a member ([`Client::find_member`]) opens. If a balancer picks one of five
/// members at random, one search in a thousand fails.
const SEARCH_CONNECTIONS_MAX: usize = 32;
/// How many connections a search opens at a time, so that a hung member does not stall it.
const SEARCH_BATCH: usize = 8;
/// A search's result is confirmed by this many bursts of simultaneous Status requests.
const BURSTS: usize = 3;
const BURST_REQUESTS: usize = 8;
/// The request timeout during a search, if the client has none.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a search waits for its pending connections before it may open more.
const HEAD_START: Duration = Duration::from_millis(500);

/// Sends requests to one member and to no other. If its connection breaks, every later request
/// fails with [`ClientError::Connect`]. Created by [`Client::member`].
#[derive(Clone)]
pub struct MemberClient(Client, u64);

/// Why an endpoint cannot be used for a particular member.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MemberError {
    /// The endpoint did not report its member ID.
    #[error(transparent)]
    Unconfirmed(#[from] ClientError),
    /// Another member responded.
    #[error("{endpoint} leads to member {found:x} instead of {expected:x}")]
    OtherMember {
        /// The endpoint that was contacted.
        endpoint: String,
        /// The ID of the requested member.
        expected: u64,
        /// The ID of the member that responded.
        found: u64,
    },
}

impl Client {
    /// Opens a dedicated connection to `endpoint`, and confirms that member `id` responds on it.
    ///
    /// # Errors
    /// The endpoint does not respond, or leads to another member.
    pub async fn member(&self, id: u64, endpoint: &str) -> Result<MemberClient, MemberError> {
        let parsed = Endpoint::parse(endpoint, &self.config)?;
        let dialer = Dialer::new(&parsed, &self.config, b"h2")?;
        let subchannel = subchannel_with(parsed, dialer.clone(), &self.config)?;
        let client = Client {
            pool: Arc::new(Pool::single(subchannel)),
            // This client never reconnects, so retrying until the timeout would be pointless.
            config: Arc::new(Config {
                patience: Patience::OneRound,
                ..Config::clone(&self.config)
            }),
            ..self.clone()
        };
        for _ in 0..CONFIRMATIONS {
            let status = client.maintenance().status().await?;
            dialer.forbid_reconnecting();
            expect_member(id, endpoint, &status)?;
        }
        Ok(MemberClient(client, id))
    }

    /// Like [`Client::member`], but if `endpoint` leads to another member or is slow to respond,
    /// opens more connections in case it is a load balancer.
    ///
    /// # Errors
    /// No connection leads to the member.
    pub async fn find_member(&self, id: u64, endpoint: &str) -> Result<MemberClient, MemberError> {
        let member = self.search(id, endpoint).await?;
        // Behind a round-robin gRPC proxy, concurrent attempts can interleave so that each sees only
        // one member. Simultaneous requests on one connection reach several, which exposes the proxy.
        let maintenance = member.maintenance();
        for _ in 0..BURSTS {
            for status in join_all((0..BURST_REQUESTS).map(|_| maintenance.status())).await {
                expect_member(id, endpoint, &status?)?;
            }
        }
        Ok(member)
    }

    /// Tries one connection, then several at a time, and returns the first that leads to the
    /// member.
    async fn search(&self, id: u64, endpoint: &str) -> Result<MemberClient, MemberError> {
        match tokio::time::timeout(HEAD_START, self.attempt(id, endpoint)).await {
            Ok(Err(MemberError::OtherMember { .. })) | Err(_) => {}
            Ok(outcome) => return outcome,
        }
        let mut attempts: FuturesUnordered<_> =
            (0..SEARCH_BATCH).map(|_| self.attempt(id, endpoint)).collect();
        // The distinct outcomes so far: another member's ID, or `None` for a failure.
        let (mut outcomes, mut n_opened) = (BTreeSet::new(), SEARCH_BATCH);
        loop {
            let Ok(next) = tokio::time::timeout(HEAD_START, attempts.next()).await else {
                // If some connections hang and others lead to a member, this is a balancer with a
                // hung member. Waiting for those connections would use up the caller's timeout.
                if outcomes.iter().any(Option::is_some) {
                    let n_more = SEARCH_BATCH.min(SEARCH_CONNECTIONS_MAX - n_opened);
                    attempts.extend((0..n_more).map(|_| self.attempt(id, endpoint)));
                    n_opened += n_more;
                }
                continue;
            };
            let Some(attempt) = next else { unreachable!("the last one returns") };
            let Err(error) = attempt else { return attempt };
            outcomes.insert(match error {
                MemberError::OtherMember { found, .. } => Some(found),
                MemberError::Unconfirmed(_) => None,
            });
            // Only a balancer's connections differ in outcome.
            if outcomes.len() > 1 && n_opened < SEARCH_CONNECTIONS_MAX {
                attempts.push(self.attempt(id, endpoint));
                n_opened += 1;
            }
            if attempts.is_empty() {
                return Err(error);
            }
        }
    }

    /// Runs [`Client::member`] to its end, even if the search no longer needs it. The member would
    /// count a cancelled request as a failure, which can raise alerts.
    async fn attempt(&self, id: u64, endpoint: &str) -> Result<MemberClient, MemberError> {
        let timeout = self.timeout;
        let client = self.with_timeout(timeout.or(Some(ATTEMPT_TIMEOUT)));
        let endpoint = endpoint.to_owned();
        match tokio::spawn(async move { client.member(id, &endpoint).await }).await {
            Ok(outcome) => outcome.map(|member| member.with_timeout(timeout)),
            Err(error) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The runtime is shutting down, and will drop this future too.
                Err(_) => std::future::pending().await,
            },
        }
    }
}

fn expect_member(id: u64, endpoint: &str, status: &StatusResponse) -> Result<(), MemberError> {
    match status.header.unwrap_or_default().member_id {
        found if found == id => Ok(()),
        found => {
            Err(MemberError::OtherMember { endpoint: endpoint.to_owned(), expected: id, found })
        }
    }
}

impl MemberClient {
    /// Returns a clone with a different timeout for unary RPCs. `None` disables it.
    pub fn with_timeout(&self, timeout: Option<Duration>) -> MemberClient {
        MemberClient(self.0.with_timeout(timeout), self.1)
    }

    /// The member's ID.
    pub fn id(&self) -> u64 {
        self.1
    }

    /// For code that takes any client. Its requests reach only this member too.
    pub fn client(&self) -> &Client {
        &self.0
    }

    /// The member's Maintenance service.
    pub fn maintenance(&self) -> MaintenanceClient {
        self.0.maintenance()
    }

    /// The member's KV service.
    pub fn kv(&self) -> KvClient {
        self.0.kv()
    }

    /// The member's Cluster service.
    pub fn cluster(&self) -> ClusterClient {
        self.0.cluster()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_search_for_a_hung_member_ends_with_the_callers_timeout() {
        let hung = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = hung.local_addr().unwrap().to_string();
        let hour = Duration::from_secs(3600);
        let config =
            Config { request_timeout: Some(hour), dial_timeout: hour, ..Config::new([&endpoint]) };
        let client = Client::connect(config).await.unwrap().with_timeout(Some(2 * HEAD_START));
        let search = tokio::time::timeout(6 * ATTEMPT_TIMEOUT, client.find_member(1, &endpoint));
        assert!(matches!(search.await, Ok(Err(MemberError::Unconfirmed(_)))));
    }
}
