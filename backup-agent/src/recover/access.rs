//! Connects to members, with the TLS settings and credentials that they need.

use std::time::Duration;

use quorate_client::{Client, ClientError, Config, Credentials, Tls};
use quorate_cluster::connection::with_detected_tls;
use quorate_cluster::model::{MemberPorts, MemberView};
use quorate_host::MemberUrl;
use quorate_installation::Installation;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::error::{AgentError, Result};

/// Kept short, because every check waits this long for each lost host, which extends the outage.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub struct Access {
    pub tls: Option<Tls>,
    /// Needed if auth is enabled.
    pub credentials: Option<Credentials>,
    /// Applies to requests. The probes behind a [`MemberView`] have fixed timeouts.
    pub dial_timeout: Duration,
}

impl Default for Access {
    fn default() -> Self {
        Self { tls: None, credentials: None, dial_timeout: Config::default().dial_timeout }
    }
}

impl Access {
    /// Falls back to the installation's TLS files for any that are not set.
    pub fn with_detected(self, installation: &Installation) -> Self {
        Self { tls: with_detected_tls(self.tls, installation), ..self }
    }

    pub fn config<S: Into<String>>(&self, urls: impl IntoIterator<Item = S>) -> Config {
        let Self { tls, credentials, dial_timeout } = self.clone();
        Config { tls, credentials, dial_timeout, ..Config::new(urls) }
    }

    /// What the member at `url` shows about its cluster.
    pub async fn view(&self, url: &str) -> MemberView {
        MemberView::glance(&self.config([url]), &MemberPorts::of(url)).await
    }

    /// Like [`Self::view`], but waits for a member that is slow or in an election.
    pub async fn confirmed_view(&self, url: &str) -> MemberView {
        MemberView::confirm(&self.config([url]), &MemberPorts::of(url)).await
    }

    /// Creates a client, which connects on first use.
    pub async fn connect<S: Into<String>>(
        &self,
        urls: impl IntoIterator<Item = S>,
    ) -> Result<Client> {
        let connected = Client::connect(self.config(urls)).await;
        connected.map_err(|error| AgentError::request(error.to_string(), &error))
    }
}

/// Wraps a client error as "cannot ACTION: ERROR".
pub fn cannot(action: &str) -> impl FnOnce(ClientError) -> AgentError {
    move |error| AgentError::request(format!("cannot {action}: {error}"), &error)
}

pub async fn accepts_connections(url: &str) -> bool {
    let url = MemberUrl::new(url);
    !url.is_unix()
        && matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(url.address)).await, Ok(Ok(_)))
}

/// False for a host name that has no address here.
pub async fn resolves(url: &str) -> bool {
    let url = MemberUrl::new(url);
    let lookup = timeout(LOOKUP_TIMEOUT, lookup_host(format!("{}:0", url.host)));
    url.is_unix() || matches!(lookup.await, Ok(Ok(_)))
}

/// Whether the URL names every address of its host, as `0.0.0.0` does.
pub fn is_wildcard(url: &str) -> bool {
    MemberUrl::new(url).ip().is_some_and(|ip| ip.is_unspecified())
}
