//! Chooses a command's cluster from its sources, once.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::Config;
use quorate_cluster::connection::includes;
use tokio::sync::OnceCell;

use super::discovery::discover;
use super::error::ConnectionError;
use super::flags::{ConnectionFlags, DEFAULT_ENDPOINT, Secret};
use super::identity::{are_different, cluster_id};
use super::profile::{Profile, ProfileError};
use super::sources::{Origin, Purpose, Service, Sources};
use super::target::{Target, TargetError, members_urls};

type Result<T> = std::result::Result<T, ConnectionError>;

/// Longer than etcdctl's, because a backup is not tried again at once.
const BACKUP_DIAL_TIMEOUT: Duration = Duration::from_secs(3);

/// What a command does with a cluster that it has detected. The cluster is the same for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// It may store or change data, so it refuses an ordinary user's server that could pass for this host's member.
    Use,
    /// It only warns of that. Monitoring runs it every minute, so it also leaves no rejected connection in etcd's log.
    Watch,
}

/// A command's way to its cluster. Clones share the choice, so that a reconnect cannot switch clusters.
#[derive(Clone, Debug, Default)]
pub struct Connection {
    sources: Sources,
    /// Whether the service's own settings apply, because the command uses its cluster.
    has_service_settings: bool,
    /// Why the named cluster could not be compared with the service's, whose store is used.
    unidentified: Option<String>,
    chosen: Arc<OnceCell<Chosen>>,
}

#[derive(Clone, Debug)]
pub struct Chosen {
    pub origin: Origin,
    /// What was detected, and the notes for the operator about the choice.
    pub target: Target,
    flags: ConnectionFlags,
    endpoints: Vec<String>,
}

impl Chosen {
    /// It reads the password file anew.
    pub fn config(&self) -> Result<Config> {
        Ok(self.target.apply(self.flags.config(self.endpoints.clone())?))
    }

    /// Separate URLs for the members' metrics, as given or detected.
    pub fn metrics_urls(&self) -> Vec<String> {
        match &self.flags.own.metrics_urls[..] {
            [] => self.target.metrics_urls().to_vec(),
            given => given.to_vec(),
        }
    }

    /// Every address at which this cluster is known here.
    fn urls(&self) -> Vec<String> {
        let Some(member) = &self.target.member else { return self.endpoints.clone() };
        [&member.endpoints[..], &member.advertised_client_urls].concat()
    }

    /// For a probe, which reports a missing password as a cluster that does not respond.
    fn lenient_config(&self) -> Config {
        let anonymous = Self { flags: self.flags.clone().without_login(), ..self.clone() };
        self.config().or_else(|_| anonymous.config()).unwrap_or_default()
    }

    fn overlaps(&self, other: &Self) -> bool {
        let urls = other.urls();
        self.urls().iter().any(|url| includes(&urls, url))
    }

    async fn require_same_as(&self, other: &Self) -> Result<()> {
        if !self.overlaps(other)
            && are_different(&self.lenient_config(), &other.lenient_config()).await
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

    /// The same command with another profile. The cluster is chosen anew.
    pub fn with_profile(&self, name: &str, profile: &Profile) -> Result<Self> {
        let mut sources = Sources { profile: Some(profile.clone()), ..self.sources.clone() };
        sources.flags.own.profile = Some(name.to_owned());
        Self::new(sources)
    }

    /// The same command with these flags over its own. The cluster is chosen anew.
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

    /// What a printed command has to repeat to use the same cluster: each flag's name, its value, and whether a command on this
    /// host gets it from the service. Files are left out, because the command names those.
    pub fn to_repeat(&self) -> Vec<(&'static str, String, bool)> {
        let mut sources =
            Sources { backup_files: ConnectionFlags::default(), ..self.sources.clone() };
        if self.sources.origin() != Origin::EtcdctlVariables {
            sources.etcdctl_variables = ConnectionFlags::default();
        }
        let saved = self.service_in_use().map(|it| it.flags.settings()).unwrap_or_default();
        let settings = sources.merge(self.service_in_use()).settings().into_iter();
        let with_source = |setting: (&'static str, String)| {
            let is_saved = saved.contains(&setting);
            (setting.0, setting.1, is_saved)
        };
        settings.map(with_source).collect()
    }

    pub fn service_in_use(&self) -> Option<&Service> {
        self.sources.service.as_ref().filter(|_| self.has_service_settings)
    }

    fn merge(&self, service: Option<&Service>) -> ConnectionFlags {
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

    async fn resolve_named(&self) -> Result<Chosen> {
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
            Err(error) if error.is_refusal() => Err(error),
            Ok(_) | Err(_) => {
                saved.target.notes.push(format!("using the cluster of {}", service.name));
                Ok(saved)
            }
        }
    }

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
        let saved = cluster_of_service(service).await;
        if let Ok(saved) = &saved
            && is_within(&named, saved).await
        {
            self.use_service();
            return Ok(());
        }
        let own = saved.map(|saved| saved.lenient_config()).unwrap_or(Config::new([""; 0]));
        let named_config = named.lenient_config();
        match tokio::join!(cluster_id(&named_config), cluster_id(&own)) {
            (Ok(named), Ok(own)) if named == own => Ok(()),
            // In an outage, the store is needed most, and nothing can be mixed up with a cluster that is never reached.
            (Err(cause), _) => {
                self.unidentified = Some(cause);
                Ok(())
            }
            (Ok(_), Ok(_)) => Err(format!("{} is another cluster", named.describe())),
            (Ok(_), Err(_)) => Err(format!(
                "its cluster does not respond, and {} may be another",
                named.describe()
            )),
        }
    }

    /// For a command that acts on this host's member, and on no cluster that is named.
    pub async fn require_this_host(&self) -> Result<()> {
        let origin = self.sources.origin();
        if origin == Origin::Host || self.sources.flags.is_local() {
            return Ok(());
        }
        let is_typed = matches!(origin, Origin::Flags | Origin::Profile);
        let named = match self.resolve_named().await {
            Ok(named) => named,
            Err(error) if is_typed => return Err(error),
            Err(_) => return Ok(()),
        };
        let local = members_urls().await.concat();
        if named.urls().iter().any(|url| includes(&local, url)) {
            return Ok(());
        }
        // In an outage nothing responds, and a variable of the shell must not stand in the way.
        let own = match Target::local().await {
            Ok(target) => Some(at_default(ConnectionFlags::default(), target).lenient_config()),
            Err(_) => None,
        };
        let is_other = match own {
            Some(own) if !is_typed => are_different(&named.lenient_config(), &own).await,
            _ => is_typed,
        };
        if is_other {
            Err(ConnectionError::NotThisHost { named: named.describe() })
        } else {
            Ok(())
        }
    }

    /// The members that `rejoin` should ask, if the user has named any. A variable may be stale, or name only the member that
    /// is being replaced, so it counts only if another member responds there.
    pub async fn members_to_join(&self) -> Result<Vec<String>> {
        match self.sources.origin() {
            Origin::Flags | Origin::Profile => Ok(self.resolve_named().await?.endpoints),
            Origin::BackupSettings | Origin::EtcdctlVariables => {
                let Ok(named) = self.resolve_named().await else { return Ok(Vec::new()) };
                let local = members_urls().await.concat();
                let mut config = named.lenient_config();
                config.endpoints.retain(|url| !includes(&local, url));
                Ok(cluster_id(&config).await.map(|_| config.endpoints).unwrap_or_default())
            }
            Origin::Service | Origin::Host => Ok(Vec::new()),
        }
    }

    /// For `setup`: only a flag or a profile moves the service to another cluster, and never a variable of etcdctl.
    pub async fn require_same_as_service(&self) -> Result<()> {
        let service = self.sources.service.as_ref().filter(|it| it.flags.names_cluster());
        let (Origin::EtcdctlVariables, Some(service)) = (self.sources.origin(), service) else {
            return Ok(());
        };
        let saved = resolve(Origin::Service, service.flags.clone()).await;
        match (self.resolve_named().await, saved) {
            (Ok(named), Ok(saved)) => named.require_same_as(&saved).await,
            _ => Ok(()),
        }
    }
}

async fn resolve(origin: Origin, flags: ConnectionFlags) -> Result<Chosen> {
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

fn at_default(flags: ConnectionFlags, target: Target) -> Chosen {
    Chosen { origin: Origin::Host, target, flags, endpoints: vec![DEFAULT_ENDPOINT.to_owned()] }
}

async fn detect(flags: ConnectionFlags, intent: Intent) -> Result<Chosen> {
    let config = flags.clone().without_login().config(vec![DEFAULT_ENDPOINT.to_owned()])?;
    let target: std::result::Result<Target, TargetError> = match intent {
        Intent::Use => Target::choose(&config).await.and_then(Target::require_trusted),
        Intent::Watch => Target::choose_quietly(&config).await,
    };
    Ok(at_default(flags, target?))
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
        if urls.iter().any(|url| includes(&service.urls(), url)) {
            known.extend(urls);
        }
    }
    endpoints.iter().all(|url| includes(&known, url))
}
