//! Polls a member through a load balancer, if none of the member's own addresses works.
//!
//! A balancer picks a member for each connection. The collector therefore keeps one more connection through it for each
//! such member. That connection is *pinned*: it has confirmed the member's ID, and never reconnects.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_client::{Client, MemberClient};

use super::address::is_same;
use super::endpoint_cache::EndpointCache;
use super::observation::ProbeError;
use super::{ClusterSnapshot, Contact, Failure, MemberId, MemberSnapshot, Origin};

/// How long to wait after a search that did not find the member.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);
/// Separates the URL from the member ID in the name of a pinned connection, which recordings store.
const SEPARATOR: &str = " for member ";

/// The URL in a connection's name, and the member that the connection is pinned to, if any.
pub(super) fn parse_name(name: &str) -> (&str, Option<MemberId>) {
    let pinned = name
        .rsplit_once(SEPARATOR)
        .and_then(|(url, id)| Some((url, Some(MemberId(u64::from_str_radix(id, 16).ok()?)))));
    pinned.unwrap_or((name, None))
}

/// The names of the pinned connections that `member` needs.
pub(super) fn needed(
    cluster: &ClusterSnapshot,
    member: &MemberSnapshot,
    endpoints: &[EndpointCache],
) -> Vec<String> {
    let existing = endpoints.iter().filter(|it| it.pinned_to == Some(member.id));
    let answers_directly = endpoints.iter().any(|it| {
        it.pinned_to.is_none() && it.responding_member().is_some_and(|id| id == member.id)
    });
    if answers_directly || member.client_urls.is_empty() {
        return Vec::new();
    }
    let mut names: Vec<String> = existing.map(|it| it.name.clone()).collect();
    let has_failed = |url: &String| {
        let mut tried = member.addresses.iter().filter(|it| is_same(&it.url, url));
        // An address that another member answers at is not among this member's.
        let is_taken =
            |it: &EndpointCache| is_same(&it.endpoint, url) && it.last_status().is_some();
        tried.any(|it| matches!(it.contact, Contact::Fails { .. }))
            || endpoints.iter().any(is_taken)
    };
    if member.state.is_reached() || !cluster.own_addresses(member).iter().all(has_failed) {
        return names;
    }
    for endpoint in endpoints.iter().filter(|it| may_be_a_balancer(cluster, it)) {
        let name = format!("{}{SEPARATOR}{:x}", endpoint.endpoint, member.id.0);
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Whether a member responds at this configured endpoint, which is not one of that member's own addresses.
fn may_be_a_balancer(cluster: &ClusterSnapshot, endpoint: &EndpointCache) -> bool {
    let responder = endpoint.responding_member().and_then(|id| cluster.member(id));
    let is_own = |it| cluster.own_addresses(it).iter().any(|url| is_same(url, &endpoint.endpoint));
    endpoint.origin == Origin::Given
        && endpoint.pinned_to.is_none()
        && responder.is_some_and(|it| !is_own(it))
}

pub(super) struct PinnedConnection {
    pub(super) member: MemberId,
    state: Mutex<State>,
}

enum State {
    Disconnected,
    Connected(MemberClient),
    NotFound(Instant),
}

impl PinnedConnection {
    pub(super) fn new(member: MemberId) -> Self {
        Self { member, state: Mutex::new(State::Disconnected) }
    }

    pub(super) fn client(&self) -> Result<MemberClient, ProbeError> {
        match &*self.state() {
            State::Connected(client) => Ok(client.clone()),
            State::Disconnected | State::NotFound(_) => Err(not_found()),
        }
    }

    /// Searches for the member, unless it is connected or a search has just failed.
    pub(super) async fn connect(&self, login: &Client, endpoint: &str, timeout: Duration) {
        match *self.state() {
            State::Connected(_) => return,
            State::NotFound(at) if at.elapsed() < SEARCH_PAUSE => return,
            State::Disconnected | State::NotFound(_) => {}
        }
        let found = tokio::time::timeout(timeout, login.find_member(self.member.0, endpoint)).await;
        *self.state() = match found {
            Ok(Ok(client)) => State::Connected(client),
            Ok(Err(_)) | Err(_) => State::NotFound(Instant::now()),
        };
    }

    /// Drops a connection that has broken, or has turned out to lead to other members too.
    pub(super) fn disconnect(&self) {
        *self.state() = State::Disconnected;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// This is never [`Failure::ConnectionRefused`], because a balancer's behaviour does not prove that a member is dead.
pub(super) fn not_found() -> ProbeError {
    let reason = "no connection through it leads to this member".into();
    ProbeError { failure: Failure::NoConnection, reason }
}
