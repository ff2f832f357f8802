//! Chooses a command's cluster from its sources, once.

use std::sync::Arc;
use std::time::Duration;

use quorate_advice::GivenFlag;
use quorate_cluster::connection::includes;
use tokio::sync::OnceCell;

use super::chosen::{Chosen, at_default, detect, resolve};
use super::error::{ConnectionError, Result};
use super::flags::{ConnectionFlags, Secret};
use super::identity::reaches;
use super::profile::{Profile, ProfileError};
use super::sources::{Origin, Purpose, Service, Sources};
use super::target::{Intent, Target};

/// Longer than etcdctl's, because a backup is not tried again at once.
const BACKUP_DIAL_TIMEOUT: Duration = Duration::from_secs(3);

/// A command's way to its cluster. Clones share the choice, so that a reconnect cannot switch clusters.
#[derive(Clone, Debug, Default)]
pub struct Connection {
    pub(super) sources: Sources,
    /// Whether the service's own settings apply, because the command uses its cluster.
    pub(super) has_service_settings: bool,
    /// Why the named cluster could not be compared with the service's, whose store is used.
    pub(super) unidentified: Option<String>,
    chosen: Arc<OnceCell<Chosen>>,
}

impl Connection {
    pub fn new(sources: Sources) -> Result<Self> {
        let flags = &sources.flags;
        let has_endpoints =
            !flags.etcdctl.endpoints.is_empty() || flags.discovery_domain().is_some();
        if flags.is_local() && (has_endpoints || sources.profile.is_some()) {
            return Err(ConnectionError::LocalWithEndpoints);
        }
        if let (Some(name), Some(profile)) = (&flags.own.profile, &sources.profile)
            && profile.endpoints.is_empty()
            && !has_endpoints
        {
            return Err(ProfileError::NoEndpoints(name.clone()).into());
        }
        Ok(Self { sources, ..Self::default() })
    }

    pub fn sources(&self) -> &Sources {
        &self.sources
    }

    /// The same command with another profile. The cluster is chosen again.
    pub fn with_profile(&self, name: &str, profile: &Profile) -> Result<Self> {
        let mut sources = Sources { profile: Some(profile.clone()), ..self.sources.clone() };
        sources.flags.own.profile = Some(name.to_owned());
        Self::new(sources)
    }

    /// The same command with these flags, which override the existing ones. The cluster is chosen again.
    pub fn with_flags(&self, flags: ConnectionFlags) -> Self {
        let sources =
            Sources { flags: flags.or(self.sources.flags.clone()), ..self.sources.clone() };
        Self { sources, chosen: Arc::default(), ..self.clone() }
    }

    /// The same command with a password that was typed at a prompt.
    pub fn with_password(&self, password: String) -> Self {
        let mut flags = ConnectionFlags::default();
        let name = self.flags().user_name().unwrap_or_default().to_owned();
        flags.etcdctl.user = Some(Secret(format!("{name}:{password}")));
        self.with_flags(flags)
    }

    /// The merged settings, without what is detected.
    pub fn flags(&self) -> ConnectionFlags {
        self.merge(self.service_in_use())
    }

    /// What a printed command has to repeat to use the same cluster. Files are left out, because the command names those.
    pub fn to_repeat(&self) -> Vec<GivenFlag> {
        let origin = self.sources.origin();
        let mut sources =
            Sources { backup_files: ConnectionFlags::default(), ..self.sources.clone() };
        if origin != Origin::EtcdctlVariables {
            sources.etcdctl_variables = ConnectionFlags::default();
        }
        let service = self.service_in_use();
        let saved = service.map(|service| service.flags.settings()).unwrap_or_default();
        let settings = sources.merge(service).settings().into_iter();
        let given = settings.map(|setting| GivenFlag {
            // A command that names its cluster may not get the service's settings.
            is_supplied: origin == Origin::Host && saved.contains(&setting),
            name: setting.0.to_owned(),
            value: setting.1,
        });
        given.collect()
    }

    /// The cluster that the user has named, for a command that otherwise only reads a store.
    pub async fn named(&self) -> Option<Chosen> {
        if self.sources.origin() == Origin::Host {
            return None;
        }
        self.resolve_named().await.ok()
    }

    /// The service's cluster or this host's, for a command that otherwise only reads a store. `None` if the user has named a
    /// cluster, or if this host has none that can be trusted.
    pub async fn implied(&self) -> Option<Chosen> {
        if self.sources.origin() != Origin::Host {
            return None;
        }
        let chosen = self.choose_now(Intent::Watch).await.ok()?;
        if chosen.target.is_missing || chosen.target.is_doubtful { None } else { Some(chosen) }
    }

    /// False if flags replace the profile's endpoints, unless they are shown to lead to the same cluster.
    pub async fn is_cluster_of_profile(&self) -> bool {
        let Some(profile) = &self.sources.profile else { return false };
        if self.sources.origin() == Origin::Profile || profile.endpoints.is_empty() {
            return true;
        }
        let Some(named) = self.named().await else { return false };
        if named.endpoints.iter().all(|url| includes(&profile.endpoints, url)) {
            return true;
        }
        let Ok(id) = named.cluster_id().await else { return false };
        let own = resolve(Origin::Profile, profile.connection().or(self.flags())).await;
        let Ok(own) = own else { return false };
        reaches(&own.lenient_config(), id).await == Some(true)
    }

    pub fn service_in_use(&self) -> Option<&Service> {
        if self.has_service_settings { self.sources.service.as_ref() } else { None }
    }

    pub(super) fn merge(&self, service: Option<&Service>) -> ConnectionFlags {
        let mut flags = self.sources.merge(service);
        if self.sources.purpose != Purpose::Cluster {
            flags.etcdctl.dial_timeout.get_or_insert(BACKUP_DIAL_TIMEOUT);
        }
        flags
    }

    pub fn origin(&self) -> Origin {
        match self.sources.origin() {
            Origin::Host if self.flags().names_cluster() => Origin::Service,
            origin => origin,
        }
    }

    /// Whether the cluster is named, and so is not detected.
    pub fn is_named(&self) -> bool {
        self.origin() != Origin::Host
    }

    /// The first call chooses.
    pub async fn choose(&self, intent: Intent) -> Result<&Chosen> {
        if let Some(cause) = self.unidentified.clone() {
            let endpoints = self.resolve_named().await?.describe();
            return Err(ConnectionError::Unidentified { endpoints, cause });
        }
        self.chosen.get_or_try_init(|| Box::pin(self.choose_now(intent))).await
    }

    /// `None` until the cluster is chosen.
    pub fn chosen(&self) -> Option<&Chosen> {
        self.chosen.get()
    }

    /// Settles on the default endpoint, for a daemon that must keep running while its member is not up yet.
    pub fn keep_default(&self) {
        _ = self.chosen.set(at_default(self.flags(), Target::default()));
    }

    async fn choose_now(&self, intent: Intent) -> Result<Chosen> {
        if !self.is_named() {
            return self.cluster_of_host(intent).await;
        }
        let chosen = self.resolve_named().await?;
        if let Some((origin, flags)) = self.sources.rival()
            && let Ok(rival) = resolve(origin, flags).await
        {
            chosen.require_same_as(&rival).await?;
        }
        Ok(chosen)
    }

    pub(super) async fn resolve_named(&self) -> Result<Chosen> {
        resolve(self.origin(), self.flags()).await
    }

    /// A member that is here is used at its own address, also if the service reaches its cluster at another.
    async fn cluster_of_host(&self, intent: Intent) -> Result<Chosen> {
        let detected = detect(self.flags(), intent).await;
        let service = self.sources.service.as_ref().filter(|it| it.flags.names_cluster());
        let Some(service) = service else { return detected };
        let Ok(mut saved) = resolve(Origin::Service, self.merge(Some(service))).await else {
            return detected;
        };
        match detected {
            Ok(detected) if !detected.target.is_missing => {
                detected.require_same_as(&saved).await?;
                Ok(detected)
            }
            // This host has a member that cannot be used, and the service's cluster may be another.
            Err(error) => Err(error),
            Ok(_) => {
                saved.target.notes.push(format!("using the cluster of {}", service.name));
                Ok(saved)
            }
        }
    }
}
