//! Connects to members, with the TLS settings and credentials that they need.

use std::time::Duration;

use quorate_client::{Client, ClientError, Config, Credentials, Tls};
use quorate_cluster::connection::with_detected_tls;
use quorate_host::installation::Installation;
use quorate_observe::{MemberPorts, MemberView};

use crate::error::{RecoveryError, Result};
use crate::prober::{Prober, Reply};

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
        connected.map_err(|error| RecoveryError::request(error.to_string(), &error))
    }
}

/// Wraps a client error as "cannot ACTION: ERROR".
pub fn cannot(action: &str) -> impl FnOnce(ClientError) -> RecoveryError {
    move |error| RecoveryError::request(format!("cannot {action}: {error}"), &error)
}

pub async fn accepts_connections(url: &str) -> bool {
    matches!(Prober::default().dial(url).await, Reply::Open(_))
}
