//! The URLs that a member advertises. Like etcd, a member that listens on `0.0.0.0` replaces the default URL, which only
//! its own host could use, with its address on the default route (`etcd:server/embed/config.go`).

use crate::config::{Config, ListenUrl};
use std::net::SocketAddr;

const DEFAULT_CLIENT_URL: &str = "http://localhost:2379";
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

pub(super) fn client_urls(config: &Config) -> Vec<String> {
    effective(&config.advertise_client_urls, DEFAULT_CLIENT_URL, &config.listen_client_urls)
}

/// The peer URLs with which the member founds or joins a cluster.
pub(super) fn initial_peer_urls(config: &Config) -> Vec<String> {
    effective(&config.initial_advertise_peer_urls, DEFAULT_PEER_URL, &config.listen_peer_urls)
}

/// The URLs at which this member expects its peers. The flag's default does not count, because many operators remove the
/// `--initial-*` flags after the first start.
pub(super) fn explicit_peer_urls(config: &Config) -> Vec<String> {
    let urls = config.initial_advertise_peer_urls.iter().map(ToString::to_string);
    urls.filter(|url| url != DEFAULT_PEER_URL).collect()
}

fn effective(advertised: &[ListenUrl], default: &str, listening: &[ListenUrl]) -> Vec<String> {
    let urls = Vec::from_iter(advertised.iter().map(ToString::to_string));
    if urls == [default]
        && let Some(("0.0.0.0", port)) = listening.first().and_then(ListenUrl::host_and_port)
        && let (Some(ip), Ok(port)) = (quorate_net::default_route_address(), port.parse())
    {
        tracing::info!(host = %ip, "detected default host for advertise");
        return vec![format!("http://{}", SocketAddr::new(ip, port))];
    }
    urls
}
