//! Keeps the backup service's store and login with the service's cluster.

use quorate_client::Config;
use quorate_cluster::connection::includes;

use super::choice::Connection;
use super::chosen::{Chosen, detect, resolve};
use super::error::{ConnectionError, Result};
use super::identity::reaches;
use super::sources::{Origin, Service};
use super::target::{Intent, members_urls};

impl Connection {
    /// Applies the service's connection settings to a command that works on this host's cluster, whatever is named.
    pub fn use_service(&mut self) {
        self.has_service_settings = true;
    }

    /// Decides whether the command may use the service's store, which it may only with the service's cluster. The service's login
    /// goes only to addresses that the service itself knows. The error describes the other cluster.
    pub async fn join_service(&mut self) -> std::result::Result<(), String> {
        let service = self.sources.service.clone().unwrap_or_default();
        if self.sources.origin() == Origin::Host {
            self.use_service();
            return Ok(());
        }
        // The command itself reports that.
        let Ok(named) = self.resolve_named().await else {
            self.unidentified = Some("its address is unknown".to_owned());
            return Ok(());
        };
        let saved = cluster_of_service(service.clone()).await;
        if let Ok(saved) = &saved
            && is_within(&named, saved).await
        {
            self.use_service();
            return Ok(());
        }
        let own = saved.map(|saved| saved.lenient_config()).unwrap_or(Config::new([""; 0]));
        let id = match named.cluster_id().await {
            Ok(id) => id,
            // In an outage, the store is needed most, and nothing can be mixed up with a cluster that is never reached.
            Err(cause) => {
                self.unidentified = Some(cause);
                return Ok(());
            }
        };
        let mut is_same = reaches(&own, id).await;
        if is_same.is_none() {
            is_same = reaches(&Config { endpoints: service.followed, ..own }, id).await;
        }
        match is_same {
            Some(true) => Ok(()),
            Some(false) => Err(format!("{} is another cluster", named.describe())),
            None => Err(format!(
                "its cluster does not respond, and {} may be another",
                named.describe()
            )),
        }
    }

    /// For `setup`, which would otherwise end one cluster's backups, and write another's into its store. Only a flag or a
    /// profile moves the service to another cluster, and only together with a store.
    pub async fn require_same_as_service(&self, names_store: bool) -> Result<()> {
        let service = self.sources.service.as_ref().filter(|it| it.flags.names_cluster());
        let Some(service) = service else { return Ok(()) };
        let origin = self.sources.origin();
        if origin == Origin::Host || (names_store && origin != Origin::EtcdctlVariables) {
            return Ok(());
        }
        let saved = resolve(Origin::Service, service.flags.clone()).await;
        let (Ok(named), Ok(saved)) = (self.resolve_named().await, saved) else { return Ok(()) };
        named.require_same_as(&saved).await.map_err(|_| ConnectionError::MovesService {
            named: named.describe(),
            saved: saved.describe(),
        })
    }
}

async fn cluster_of_service(service: Service) -> Result<Chosen> {
    if service.flags.names_cluster() {
        resolve(Origin::Service, service.flags).await
    } else {
        detect(service.flags, Intent::Use).await
    }
}

/// Whether each named address is one of the service's, or belongs to a member on this host that the service uses.
async fn is_within(named: &Chosen, service: &Chosen) -> bool {
    let endpoints = named.lenient_config().endpoints;
    let mut known = service.urls();
    if endpoints.iter().all(|url| includes(&known, url)) {
        return true;
    }
    for urls in members_urls().await {
        if service.is_at(&urls) {
            known.extend(urls);
        }
    }
    endpoints.iter().all(|url| includes(&known, url))
}
