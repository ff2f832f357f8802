//! The member that a step acts on, and the way to reach that member and no other.

use std::time::Duration;

use quorate_client::{Client, MemberClient};
use serde::Serialize;

use super::execute::StepError;
use quorate_observe::{ClusterSnapshot, MemberId, MemberSnapshot, Route, connect_member, is_same};

/// How long one address may take to identify itself.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// How long `connect_to_read` waits for its quick attempt at the first address.
const FIRST_ADDRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// One member as the destination of a request. A step can only reach it through [`Target::connect`], so a load balancer
/// cannot redirect the step to another member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Target {
    member: MemberId,
    /// The URL for printed commands. Empty if the member has never started, and a placeholder if every known URL may lead
    /// to another member.
    endpoint: String,
    /// The URLs to connect to, in order. They include load balancers and tunnels.
    #[serde(skip)]
    routes: Vec<String>,
    #[serde(skip)]
    label: String,
}

impl Target {
    /// Orders the member's addresses. The polled endpoint comes last if it may be an unrecognised load balancer, and
    /// first otherwise.
    pub(crate) fn of(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Target {
        let (own, is_balanced) =
            (cluster.own_addresses(member), cluster.is_behind_balancer(member));
        // A member is polled through a balancer only after its own addresses have failed.
        let is_preferred = |polled: &&String| {
            is_balanced
                || own.iter().any(|url| is_same(url, polled))
                || each_has_an_endpoint(cluster)
        };
        let polled = member.endpoint.iter();
        let mut routes: Vec<String> = Vec::new();
        for url in polled.clone().filter(is_preferred).chain(&own).chain(polled) {
            if !routes.iter().any(|earlier| is_same(earlier, url)) {
                routes.push(url.clone());
            }
        }
        let endpoint = match is_balanced {
            true => own.first().cloned().unwrap_or_else(|| format!("URL_OF_MEMBER_{}", member.id)),
            false => routes.first().cloned().unwrap_or_default(),
        };
        Target { member: member.id, endpoint, routes, label: member.label() }
    }

    /// The target of a blocked plan that found no suitable member. It cannot be reached.
    pub(super) fn nobody() -> Target {
        let label = "(no member)".to_owned();
        Target { member: MemberId(0), endpoint: String::new(), routes: Vec::new(), label }
    }

    /// A placeholder in printed commands, for a member that has not started yet.
    pub(super) fn new_member() -> Target {
        Target { endpoint: "URL_OF_NEW_MEMBER".to_owned(), ..Target::nobody() }
    }

    pub fn id(&self) -> MemberId {
        self.member
    }

    pub(crate) fn label(&self) -> &str {
        &self.label
    }

    /// The URL for printed commands.
    pub(crate) fn url(&self) -> &str {
        &self.endpoint
    }

    /// Like [`Target::connect`], for the audit's reads. It first tries one plain connection to the first address, which
    /// saves most of the Status requests that rule out a gRPC proxy. `allowance` extends the timeout of that attempt.
    pub(crate) async fn connect_to_read(
        &self,
        client: &Client,
        allowance: Duration,
    ) -> Option<MemberClient> {
        let first = self.routes.first().filter(|url| **url == self.endpoint);
        let first =
            first.map(|url| Route::direct(url).with_timeout(FIRST_ADDRESS_TIMEOUT + allowance));
        let routes = Vec::from_iter(first.into_iter().chain(self.search_routes()));
        connect_member(client, self.member, &routes).await.ok()
    }

    /// Connects to the first address at which this member confirms its ID.
    pub(crate) async fn connect(&self, client: &Client) -> Result<MemberClient, StepError> {
        connect_member(client, self.member, &self.search_routes()).await.map_err(|errors| {
            StepError::Refused(format!(
                "cannot confirm a connection to {} ({}), so the request was not sent. Run this \
                 from a host that can reach the member's advertised client URL",
                self.label,
                Vec::from_iter(errors.iter().map(ToString::to_string)).join("; ")
            ))
        })
    }

    fn search_routes(&self) -> Vec<Route<'_>> {
        self.routes.iter().map(|url| Route::search(url).with_timeout(CONFIRM_TIMEOUT)).collect()
    }
}

/// Whether the operator has listed one endpoint per member, as with tunnels or mapped ports.
fn each_has_an_endpoint(cluster: &ClusterSnapshot) -> bool {
    let is_given = |url: &String| cluster.access.endpoints.contains(url);
    cluster.members.iter().all(|member| member.endpoint.as_ref().is_some_and(is_given))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::samples;

    fn first_target(cluster: &ClusterSnapshot) -> Target {
        Target::of(cluster, &cluster.members[0])
    }

    #[test]
    fn the_advertised_url_is_preferred_to_a_balancer() {
        let mut cluster = samples::healthy();
        cluster.access.endpoints = vec!["balancer:2379".into()];
        cluster.members[0].endpoint = Some("balancer:2379".into());
        let target = first_target(&cluster);
        assert_eq!(target.url(), "http://127.0.0.1:23790");
        assert_eq!(target.routes.last().unwrap(), "balancer:2379");
    }

    #[test]
    fn a_url_that_all_members_advertise_is_avoided() {
        let mut cluster = samples::healthy();
        for member in &mut cluster.members {
            member.client_urls = vec!["http://balancer:2379".into()];
        }
        cluster.members[0].endpoint = Some("http://balancer:2379".into());
        assert_eq!(first_target(&cluster).url(), "http://10.0.0.1:2379");
    }

    #[test]
    fn a_printed_command_never_names_a_balancer_that_is_the_only_route() {
        let mut cluster = samples::healthy();
        cluster.access.endpoints = vec!["balancer:2379".into()];
        for member in &mut cluster.members {
            member.endpoint = Some("balancer:2379".into());
        }
        let target = first_target(&cluster);
        assert_eq!((target.url(), &*target.routes[0]), ("http://127.0.0.1:23790", "balancer:2379"));
        for member in &mut cluster.members {
            (member.client_urls, member.peer_urls) = (vec!["http://balancer:2379".into()], vec![]);
        }
        assert!(first_target(&cluster).url().starts_with("URL_OF_MEMBER_"));
    }

    #[test]
    fn one_tunnel_per_member_is_used() {
        let mut cluster = samples::healthy();
        cluster.access.endpoints = (1..=3).map(|n| format!("127.0.0.1:900{n}")).collect();
        for (member, tunnel) in cluster.members.iter_mut().zip(&cluster.access.endpoints) {
            member.endpoint = Some(tunnel.clone());
        }
        assert_eq!(first_target(&cluster).url(), "127.0.0.1:9001");
    }
}
