//! Runs an operation on this host or on another one. Callers see no difference.

use std::path::Path;
use std::sync::Arc;

use quorate_advice::STATE_DIR;
use quorate_backup::system::progress::print_line;
use quorate_survey::ssh::{Destination, Release, Remote, Remotes, SshOptions};
use serde::de::DeserializeOwned;

use super::operation::Operation;
use super::serve::protocol;
use super::ssh;
use crate::error::{RecoveryError, Result};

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
        let version = quorate_version::RELEASE;
        let release = Release {
            version,
            probe: "backup host-operation --protocol",
            protocol: protocol(),
            state_dir: STATE_DIR,
        };
        Self(Arc::new(Remotes::new(options, release, print_line)))
    }

    pub fn ssh_config(&self) -> Option<&Path> {
        self.0.options().config.as_deref()
    }

    /// `None` is this host.
    pub fn get(&self, destination: Option<&Destination>) -> Host {
        destination.map_or(Host::Local, |destination| Host::Remote(self.0.get(destination)))
    }
}

impl Host {
    pub async fn run<T: DeserializeOwned>(&self, operation: Operation) -> Result<T> {
        self.run_with_output(operation, None).await
    }

    /// `output` is a file on this host.
    pub async fn run_with_output<T: DeserializeOwned>(
        &self,
        operation: Operation,
        output: Option<&Path>,
    ) -> Result<T> {
        let reply = match self {
            Self::Local => Box::pin(operation.perform(output)).await?,
            Self::Remote(remote) => Box::pin(ssh::run(remote, &operation, output)).await?,
        };
        serde_json::from_value(reply).map_err(|error| {
            RecoveryError::host(
                format!("cannot parse a host's reply: {error}"),
                "Install the same release of Quorate on all hosts.",
            )
        })
    }
}
