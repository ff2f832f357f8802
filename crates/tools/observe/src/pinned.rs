//! Polls a member through a load balancer, if none of the member's own addresses works.
//!
//! A balancer picks a member for each connection. The collector therefore keeps one more connection through it for each
//! such member. That connection is *pinned*: it has confirmed the member's ID, and never reconnects.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_client::{Client, ClientError, MemberClient, MemberError};
use tokio::sync::Mutex;

use super::address::is_same;
use super::endpoint_cache::EndpointCache;
use super::observation::ProbeError;
use super::{
    ClusterSnapshot, Contact, Failure, MemberId, MemberSnapshot, Origin, Route, connect_member,
};

/// How long to wait after a search that did not find the member.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);
/// How long to wait if the balancer itself is down. The probes of one round then share one attempt.
const RECONNECT_PAUSE: Duration = Duration::from_millis(300);
/// Separates the URL from the member ID in the name of a pinned connection, which recordings store.
const SEPARATOR: &str = " for member ";

/// The URL in a connection's name, and the member that the connection is pinned to, if any.
pub(super) fn parse_name(name: &str) -> (&str, Option<MemberId>) {
    let pinned =
        name.rsplit_once(SEPARATOR).and_then(|(url, id)| Some((url, Some(id.parse().ok()?))));
    pinned.unwrap_or((name, None))
}

/// The names of the pinned connections that `member` needs. Existing ones are kept until it responds directly. More are
/// added, one per possible balancer, only while it is unreachable and all its own addresses have failed.
pub(super) fn needed_connections(
    cluster: &ClusterSnapshot,
    member: &MemberSnapshot,
    endpoints: &[EndpointCache],
) -> Vec<String> {
    let responds_directly = endpoints.iter().any(|endpoint| {
        endpoint.pinned_to.is_none()
            && endpoint.responding_member().is_some_and(|id| id == member.id)
    });
    if responds_directly || member.client_urls.is_empty() {
        return Vec::new();
    }
    let existing = endpoints.iter().filter(|endpoint| endpoint.pinned_to == Some(member.id));
    let mut names: Vec<String> = existing.map(|endpoint| endpoint.name.clone()).collect();
    if member.state.is_reached()
        || !cluster.own_addresses(member).iter().all(|url| has_failed(member, url, endpoints))
    {
        return names;
    }
    for endpoint in endpoints.iter().filter(|endpoint| may_be_a_balancer(cluster, endpoint)) {
        let name = format!("{}{SEPARATOR}{}", endpoint.endpoint, member.id);
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Whether `url`, an address of the unreachable `member`, has been tried and does not lead to it.
fn has_failed(member: &MemberSnapshot, url: &str, endpoints: &[EndpointCache]) -> bool {
    let mut tried = member.addresses.iter().filter(|address| is_same(&address.url, url));
    // A URL at which another member responds has failed too, but is missing from `member.addresses`.
    let is_taken = |endpoint: &EndpointCache| {
        is_same(&endpoint.endpoint, url) && endpoint.last_status().is_some()
    };
    tried.any(|address| matches!(address.contact, Contact::Fails { .. }))
        || endpoints.iter().any(is_taken)
}

/// Whether a member responds at this configured endpoint, which is not one of that member's own addresses.
fn may_be_a_balancer(cluster: &ClusterSnapshot, endpoint: &EndpointCache) -> bool {
    let responder = endpoint.responding_member().and_then(|id| cluster.member(id));
    let is_own =
        |member| cluster.own_addresses(member).iter().any(|url| is_same(url, &endpoint.endpoint));
    endpoint.origin == Origin::Given
        && endpoint.pinned_to.is_none()
        && responder.is_some_and(|member| !is_own(member))
}

/// The connection that all probes of one member share.
pub(super) struct PinnedConnection {
    pub(super) member: MemberId,
    state: Mutex<State>,
}

enum State {
    Disconnected,
    Connected(Arc<MemberClient>),
    /// No search starts before this time.
    NotFound(Instant),
}

impl PinnedConnection {
    pub(super) fn new(member: MemberId) -> Self {
        Self { member, state: Mutex::new(State::Disconnected) }
    }

    /// Returns the connection. Without one, searches for the member, unless a search has just failed.
    pub(super) async fn connect(
        &self,
        auth_client: &Client,
        endpoint: &str,
        timeout: Duration,
    ) -> Result<Arc<MemberClient>, ProbeError> {
        let mut state = self.state.lock().await;
        match &*state {
            State::Connected(client) => return Ok(Arc::clone(client)),
            State::NotFound(until) if Instant::now() < *until => return Err(not_found()),
            State::Disconnected | State::NotFound(_) => {}
        }
        let routes = [Route::search(endpoint)];
        let search = connect_member(auth_client, self.member, &routes);
        let pause = match tokio::time::timeout(timeout, search).await {
            Ok(Ok(client)) => {
                let client = Arc::new(client);
                *state = State::Connected(Arc::clone(&client));
                return Ok(client);
            }
            Ok(Err(errors)) => match errors[..] {
                [MemberError::Unconfirmed(ClientError::Connect { .. })] => RECONNECT_PAUSE,
                _ => SEARCH_PAUSE,
            },
            Err(_) => SEARCH_PAUSE,
        };
        *state = State::NotFound(Instant::now() + pause);
        Err(not_found())
    }

    /// Drops `client`, unless another probe has already replaced it.
    pub(super) async fn disconnect(&self, client: &Arc<MemberClient>) {
        let mut state = self.state.lock().await;
        if matches!(&*state, State::Connected(current) if Arc::ptr_eq(current, client)) {
            *state = State::Disconnected;
        }
    }
}

/// A pinned connection never reconnects, so a request on a broken one fails at once.
pub(super) async fn is_broken(client: &MemberClient) -> bool {
    let status = client.with_timeout(Some(RECONNECT_PAUSE)).maintenance().status().await;
    matches!(status, Err(ClientError::Connect { .. }))
}

/// This is never [`Failure::ConnectionRefused`], because a balancer's behaviour does not prove that a member is dead.
pub(super) fn not_found() -> ProbeError {
    let reason = "no connection through it leads to this member".into();
    ProbeError { failure: Failure::NoConnection, reason }
}
