//! The names and addresses of a Helm release, from the variables that the chart sets.

use std::time::Duration;

use quorate_advice::{Place, Via, Workload};
use quorate_client::{Client, Config};
use quorate_cluster::connection::EtcdctlVariables;

use crate::error::{RecoveryError, Result};

/// The limit of `replicaCount` in the chart's schema.
const REPLICAS_MAX: u32 = 9;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub struct Release {
    pub name: String,
    pub namespace: String,
    scheme: String,
    /// The headless Service's DNS name.
    pub domain: String,
}

impl Release {
    pub fn from_env() -> Result<Self> {
        Ok(Self {
            name: variable("QUORATE_POD_RELEASE")?,
            namespace: variable("QUORATE_POD_NAMESPACE")?,
            scheme: variable("QUORATE_POD_SCHEME")?,
            domain: variable("QUORATE_POD_DOMAIN")?,
        })
    }

    pub fn pod_name(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.name)
    }

    pub fn client_url(&self, ordinal: u32) -> String {
        self.url(ordinal, 2379)
    }

    pub fn peer_url(&self, ordinal: u32) -> String {
        self.url(ordinal, 2380)
    }

    fn url(&self, ordinal: u32, port: u16) -> String {
        format!("{}://{}.{}:{port}", self.scheme, self.pod_name(ordinal), self.domain)
    }

    /// `None` for a member that was added from outside the release.
    pub fn ordinal_of(&self, peer_urls: &[String]) -> Option<u32> {
        (0..REPLICAS_MAX).find(|ordinal| peer_urls.contains(&self.peer_url(*ordinal)))
    }

    /// A client for these pods. It connects on first use.
    pub async fn client(&self, ordinals: impl IntoIterator<Item = u32>) -> Result<Client> {
        let EtcdctlVariables { tls, credentials } = EtcdctlVariables::from_env();
        let endpoints = Config::new(ordinals.into_iter().map(|ordinal| self.client_url(ordinal)));
        let request_timeout = Some(REQUEST_TIMEOUT);
        let connected = Client::connect(Config { tls, credentials, request_timeout, ..endpoints });
        let hint = "The TLS Secret needs the keys ca.crt, tls.crt and tls.key.";
        connected.await.map_err(|error| RecoveryError::configuration(error.to_string(), hint))
    }

    /// Where its operator types commands: on their own computer.
    pub fn place(&self) -> Place {
        Place { via: Via::Plugin(self.workload()), ..Place::default() }
    }

    pub fn kubectl_quorate(&self, command: &str) -> String {
        self.workload().command(&[command])
    }

    fn workload(&self) -> Workload {
        Workload::new(Vec::new(), &self.namespace, "sts", &self.name, true)
    }
}

#[cfg(any(test, feature = "samples"))]
impl Release {
    pub fn example() -> Self {
        let [name, namespace, scheme, domain] =
            ["db", "apps", "https", "db-headless.apps.svc.cluster.local"].map(String::from);
        Self { name, namespace, scheme, domain }
    }
}

pub(super) fn variable(name: &str) -> Result<String> {
    std::env::var(name).map_err(|_| {
        let hint = "This command runs only in the pods of Quorate's Helm chart.";
        RecoveryError::configuration(format!("{name} is not set"), hint)
    })
}
