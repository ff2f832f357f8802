//! Connects to members, with the TLS settings and credentials that they need.

use std::time::Duration;

use quorate_client::{Client, ClientError, Config, Credentials, Tls};
use quorate_cluster::connection::with_detected_tls;
use quorate_host::MemberUrl;
use quorate_installation::Installation;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::error::{AgentError, Result};

/// Kept short, because every check waits this long for each lost host, which extends the outage.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub struct Access {
    pub tls: Option<Tls>,
    /// Needed if auth is enabled.
    pub credentials: Option<Credentials>,
}

impl Access {
    /// Falls back to the installation's TLS files for any that are not set.
    pub fn with_detected(self, installation: &Installation) -> Self {
        Self { tls: with_detected_tls(self.tls, installation), ..self }
    }

    pub fn config<S: Into<String>>(&self, urls: impl IntoIterator<Item = S>) -> Config {
        Config { tls: self.tls.clone(), credentials: self.credentials.clone(), ..Config::new(urls) }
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
