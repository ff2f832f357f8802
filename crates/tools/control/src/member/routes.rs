//! The URLs at which a member is reached. Its advertised URL is for the cluster's clients, and may
//! be a wildcard, or a name that only containers resolve.

use std::net::{IpAddr, SocketAddr};

use quorate_host::installation::Installation;
use quorate_net::{
    MemberUrl, default_route_address, is_local, is_loopback, is_wildcard, lookup_host_blocking,
};
use quorate_observe::MemberPorts;

use super::MemberSetup;
use crate::state::detect_members;

impl MemberSetup {
    /// The URL for other hosts. If the member has none, one for its own host.
    pub fn client_url(&self) -> Option<&String> {
        let Installation { advertised_client_urls, endpoints, .. } = &*self.installation;
        let advertised = advertised_client_urls.iter().min_by_key(|url| is_loopback(url));
        match self.is_unexposed {
            true => endpoints.first().or(advertised),
            false => self.external_url.as_ref().or(advertised).or(endpoints.first()),
        }
    }

    /// The URL for the member's own host, as it was when the member was found.
    pub fn local_url(&self) -> Option<&String> {
        self.installation.endpoints.first().or(self.client_url())
    }

    /// The ports through which this host reaches the member now. `is_here` is false behind `ssh`.
    pub async fn ports(&self, is_here: bool) -> MemberPorts {
        if !is_here {
            let endpoint = self.client_url().cloned().unwrap_or_default();
            return MemberPorts {
                endpoint,
                metrics_urls: Vec::new(),
                peer_urls: self.installation.peer_urls.clone(),
            };
        }
        let mut found = None;
        // A container may get another address and other published ports at every start.
        if self.installation.container.as_ref().is_some_and(|container| container.has_own_network) {
            let all = tokio::task::spawn_blocking(detect_members).await.unwrap_or_default();
            found = all.installations.into_iter().find(|found| self.is_installation(found));
        }
        let own = found.as_ref().unwrap_or(&self.installation);
        MemberPorts {
            endpoint: own.endpoints.first().or(self.client_url()).cloned().unwrap_or_default(),
            metrics_urls: own.metrics_urls.clone(),
            peer_urls: [&own.peer_endpoints[..], &own.peer_urls].concat(),
        }
    }

    /// Runs on the member's host, because that is where names are resolved.
    pub fn find_external_url(&mut self) {
        let own = &*self.installation;
        let in_container = own.container.as_ref().and_then(|container| container.address);
        let is_usable = |url: &&String| {
            !is_loopback(url)
                && !is_wildcard(url)
                && resolve(url).is_some_and(|ip| Some(ip) != in_container)
        };
        let exposed = own.exposed_urls.iter().find_map(|url| match is_wildcard(url) {
            true => {
                let (scheme, _, port) = MemberUrl::new(url).http_parts()?;
                Some(format!("{scheme}://{}", SocketAddr::new(host_address(own)?, port)))
            }
            false => Some(url.clone()),
        });
        self.external_url = own.advertised_client_urls.iter().find(is_usable).cloned().or(exposed);
        self.is_unexposed = self.external_url.is_none();
    }
}

fn resolve(url: &str) -> Option<IpAddr> {
    Some(lookup_host_blocking(MemberUrl::new(url).host, 0).ok()?.first()?.ip())
}

/// The address at which the peers know this host, or else that of its default route.
fn host_address(member: &Installation) -> Option<IpAddr> {
    let peers = member.peer_urls.iter().filter(|url| is_local(url)).filter_map(|url| resolve(url));
    peers.chain(default_route_address()).find(|ip| !ip.is_loopback() && !ip.is_unspecified())
}
