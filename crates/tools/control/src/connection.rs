//! Runs an operation on this host or on another one. Callers see no difference.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::ControlError;
use crate::protocol::{Kind, call, call_once};
use crate::ssh::{Destination, Remote, Remotes, SshError, SshOptions};

/// Work on a host. It must be idempotent, because it is repeated after a crash or a lost connection.
pub trait Operation: Serialize + Send + Sync + 'static {
    const KIND: Kind;
    type Error: From<ControlError> + Send;

    /// Runs on this host, and may block.
    fn perform(self, output: Option<&Path>) -> Result<Value, Self::Error>;
}

#[derive(Clone)]
pub enum Host {
    Local,
    Remote(Arc<Remote>),
}

/// The connections of one run. Each opens on first use, and closes when the last clone is dropped.
#[derive(Clone)]
pub struct Hosts(Arc<Remotes>);

impl Default for Hosts {
    fn default() -> Self {
        Self::new(SshOptions::default())
    }
}

impl Hosts {
    pub fn new(options: SshOptions) -> Self {
        Self(Arc::new(Remotes::new(options)))
    }

    pub fn ssh_config(&self) -> Option<&Path> {
        self.0.options().config.as_deref()
    }

    /// `None` is this host.
    pub fn get(&self, destination: Option<&Destination>) -> Host {
        destination.map_or(Host::Local, |destination| Host::Remote(self.0.get(destination)))
    }

    /// Sends a request that changes nothing, without a second attempt. `timeout` begins after the login.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        destination: &Destination,
        kind: Kind,
        operation: &(impl Serialize + Sync),
        timeout: Duration,
    ) -> Result<T, SshError> {
        call_once(&self.0.get(destination), kind, operation, timeout).await
    }
}

impl Host {
    pub async fn run<T: DeserializeOwned, O: Operation>(
        &self,
        operation: O,
    ) -> Result<T, O::Error> {
        self.run_with_output(operation, None).await
    }

    /// `output` is a file on this host.
    pub async fn run_with_output<T: DeserializeOwned, O: Operation>(
        &self,
        operation: O,
        output: Option<&Path>,
    ) -> Result<T, O::Error> {
        let reply = match self {
            Self::Local => {
                let path = output.map(Path::to_owned);
                let performed =
                    tokio::task::spawn_blocking(move || operation.perform(path.as_deref()));
                performed.await.map_err(|_| ControlError::Cancelled)??
            }
            Self::Remote(remote) => Box::pin(call(remote, O::KIND, &operation, output)).await?,
        };
        Ok(serde_json::from_value(reply).map_err(|error| {
            ControlError::host(
                format!("cannot parse a host's reply: {error}"),
                "Install the same release of Quorate on all hosts.",
            )
        })?)
    }
}
