//! One cluster that a command could use: its endpoints, found from settings or on this host, and how to connect to them.

use quorate_client::Config;
use quorate_cluster::connection::includes;

use super::discovery::discover;
use super::error::{ConnectionError, Result};
use super::flags::{ConnectionFlags, DEFAULT_ENDPOINT};
use super::identity::{cluster_id, reaches};
use super::sources::Origin;
use super::target::{Intent, Target, client_urls};

#[derive(Clone, Debug)]
pub struct Chosen {
    pub origin: Origin,
    /// What was detected, and the notes for the operator about the choice.
    pub target: Target,
    flags: ConnectionFlags,
    pub(super) endpoints: Vec<String>,
}

impl Chosen {
    /// Reads the password file on every call.
    pub fn config(&self) -> Result<Config> {
        Ok(self.target.apply(self.flags.config(self.endpoints.clone())?))
    }

    /// Separate URLs for the members' metrics, as given or detected.
    pub fn metrics_urls(&self) -> Vec<String> {
        match &self.flags.own.metrics_urls[..] {
            [] => self.target.metrics_urls.clone(),
            given => given.to_vec(),
        }
    }

    /// Every address at which this cluster is known here.
    pub(super) fn urls(&self) -> Vec<String> {
        self.target.member.as_ref().map_or_else(|| self.endpoints.clone(), client_urls)
    }

    /// For a probe, which reports a missing password as a cluster that does not respond.
    pub(super) fn lenient_config(&self) -> Config {
        let anonymous = Self { flags: self.flags.clone().without_login(), ..self.clone() };
        self.config().or_else(|_| anonymous.config()).unwrap_or_default()
    }

    /// Whether it has one of these addresses.
    pub fn is_at(&self, urls: &[String]) -> bool {
        self.urls().iter().any(|url| includes(urls, url))
    }

    /// Asks the cluster. The error is the last endpoint's.
    pub async fn cluster_id(&self) -> std::result::Result<u64, String> {
        cluster_id(&self.lenient_config()).await
    }

    /// Fails if both respond, and no endpoint of `other` belongs to this cluster.
    pub(super) async fn require_same_as(&self, other: &Self) -> Result<()> {
        if !self.is_at(&other.urls())
            && let Ok(id) = self.cluster_id().await
            && reaches(&other.lenient_config(), id).await == Some(false)
        {
            return Err(ConnectionError::TwoClusters {
                one: self.describe(),
                other: other.describe(),
            });
        }
        Ok(())
    }

    /// The endpoints, and where they are from.
    pub fn describe(&self) -> String {
        let endpoints = self.lenient_config().endpoints;
        let endpoints = endpoints.iter().map(|url| quorate_observe::without_user(url));
        let source = match self.origin {
            Origin::Flags => "",
            Origin::Profile => " (the profile)",
            Origin::BackupSettings => " (QUORATE_BACKUP_ENDPOINTS)",
            Origin::EtcdctlVariables => " (ETCDCTL_ENDPOINTS)",
            Origin::Service => " (the backup service)",
            Origin::Host => " (this host)",
        };
        format!("{}{source}", Vec::from_iter(endpoints).join(","))
    }
}

pub(super) async fn resolve(origin: Origin, flags: ConnectionFlags) -> Result<Chosen> {
    if flags.is_local() {
        return Ok(Chosen { origin, ..at_default(flags, Target::local().await?) });
    }
    let mut target = Target::default();
    let mut endpoints = flags.endpoints();
    if let Some(domain) = flags.discovery_domain() {
        let name = flags.etcdctl.discovery_srv_name.as_deref().unwrap_or_default();
        let accepts_http = flags.etcdctl.insecure_discovery != Some(false);
        let found =
            discover(domain, name, accepts_http).await.map_err(ConnectionError::Discovery)?;
        target.notes = found.notes;
        if !found.endpoints.is_empty() {
            endpoints = found.endpoints;
        } else if endpoints.is_empty() {
            // As in etcdctl.
            endpoints.push(DEFAULT_ENDPOINT.to_owned());
        }
    }
    Ok(Chosen { origin, target, flags, endpoints })
}

pub(super) fn at_default(flags: ConnectionFlags, target: Target) -> Chosen {
    Chosen { origin: Origin::Host, target, flags, endpoints: vec![DEFAULT_ENDPOINT.to_owned()] }
}

pub(super) async fn detect(flags: ConnectionFlags, intent: Intent) -> Result<Chosen> {
    let config = flags.clone().without_login().config(vec![DEFAULT_ENDPOINT.to_owned()])?;
    let target = match intent {
        Intent::Use => Target::choose(&config).await.and_then(Target::require_trusted),
        Intent::Watch => Target::choose_quietly(&config).await,
    };
    Ok(at_default(flags, target?))
}
