//! The flags that say which cluster to connect to, and how.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::policy::SECONDS_MAX;
use quorate_backup::system::secret::{read_password, systemd_credential};
use quorate_client::{Client, Config, Credentials, Patience, Tls};
use quorate_cluster::connection::{EtcdctlVariables, Target, TargetError};
use quorate_input::environment;
use quorate_input::split_list;
use tokio::sync::OnceCell;

use super::service;
use super::variables::variable;
use crate::daemon::MembersFile;

pub(super) const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:2379";

/// Name of the systemd credential that holds the password of `--user`.
const SYSTEMD_PASSWORD: &str = "password";
/// Name of the systemd credential that holds the key of `--cert`.
const SYSTEMD_CLIENT_KEY: &str = "client.key";
/// Names of the systemd credentials that `setup` adds for the CA, the certificate and its key.
const SYSTEMD_TLS_FILES: [&str; 3] = ["tls-ca", "tls-cert", "tls-key"];

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Cluster")]
pub struct ClusterFlags {
    /// Client URLs, comma-separated. List all members: one provides the snapshot and the others cross-check it [default:
    /// http://127.0.0.1:2379 if it responds, else ETCDCTL_ENDPOINTS, else the member on this host]
    #[arg(long, env = "QUORATE_BACKUP_ENDPOINTS", value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Chosen once, so that reloading the credentials cannot change the cluster.
    #[arg(skip)]
    target: Arc<OnceCell<Target>>,
    /// Where the daemon remembers the members. Other commands read what the service has remembered.
    #[arg(skip)]
    pub spool_dir: Option<PathBuf>,
    #[command(flatten)]
    pub access: AccessFlags,
}

/// TLS files and credentials for the cluster.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Access")]
pub struct AccessFlags {
    /// CA bundle (PEM) to verify the servers' certificates
    #[arg(long, env = "QUORATE_BACKUP_CACERT")]
    pub cacert: Option<PathBuf>,
    /// Client certificate (PEM). With CommonName root, backups work even without quorum
    #[arg(long, env = "QUORATE_BACKUP_CERT")]
    pub cert: Option<PathBuf>,
    /// Client key (PEM) [default: the systemd credential "client.key"]
    #[arg(long, env = "QUORATE_BACKUP_KEY")]
    pub key: Option<PathBuf>,
    /// User name; needs the root role. The password comes from --password-file, QUORATE_BACKUP_PASSWORD or the
    /// systemd credential "password"
    #[arg(long, env = "QUORATE_BACKUP_USER")]
    pub user: Option<String>,
    /// File whose first line is the password
    #[arg(long, env = "QUORATE_BACKUP_PASSWORD_FILE")]
    pub password_file: Option<PathBuf>,
    /// Timeout of each connection attempt, in seconds
    #[arg(long, env = "QUORATE_BACKUP_DIAL_TIMEOUT", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
    pub dial_timeout: u64,
}

impl ClusterFlags {
    /// Without endpoints, the cluster is chosen on first use.
    pub fn new(endpoints: Vec<String>, access: AccessFlags) -> Self {
        Self { endpoints, target: Arc::default(), spool_dir: None, access }
    }

    pub fn is_configured(&self) -> bool {
        !self.endpoints.is_empty()
    }

    /// The configured endpoints, or the default one.
    pub fn endpoints(&self) -> Vec<String> {
        if self.is_configured() { self.endpoints.clone() } else { vec![DEFAULT_ENDPOINT.into()] }
    }

    /// `None` unless the endpoints are the service's. Those in a command's own flag mean exactly those hosts.
    pub fn members_file(&self) -> Option<MembersFile> {
        let adopted = environment::var(&variable("endpoints")).unwrap_or_default();
        let is_adopted = split_list(&adopted).eq(self.endpoints.iter());
        let spool_dir = self.spool_dir.clone().or_else(|| is_adopted.then(service::spool_dir))?;
        self.is_configured().then(|| MembersFile::new(&spool_dir, self.endpoints()))
    }

    /// Creates a client, which connects on first use.
    pub async fn connect(&self) -> Result<Client> {
        let hint = "Check --endpoints and the TLS files.";
        let client = Client::connect(self.config().await?).await;
        client.map_err(|error| BackupError::configuration(error.to_string(), hint))
    }

    /// The client configuration. If no endpoint is configured, the first call chooses the cluster and logs the choice.
    pub async fn config(&self) -> Result<Config> {
        if self.is_configured() {
            let config = self.access.config(self.endpoints())?;
            return Ok(match self.members_file() {
                Some(members) => Box::pin(members.extend(config)).await,
                None => config,
            });
        }
        let config = self.own_config()?;
        let choose = async || {
            let target = Box::pin(Target::choose(&config, EtcdctlVariables::from_env())).await;
            let target = target.and_then(Target::require_trusted).map_err(no_target)?;
            for note in &target.notes {
                match target.is_doubtful {
                    true => tracing::warn!("{note}"),
                    false => tracing::info!("{note}"),
                }
            }
            Ok::<_, BackupError>(target)
        };
        Ok(self.target.get_or_try_init(choose).await?.apply(config))
    }

    /// The configuration from the agent's flags alone, without `ETCDCTL_*` variables or detection of the host's member.
    pub fn own_config(&self) -> Result<Config> {
        self.access.own_config(self.endpoints())
    }

    /// Chooses the cluster, or falls back to the default endpoint. The daemon uses this, because it must keep running
    /// while the server is not up yet.
    ///
    /// # Errors
    /// The choice is rejected, because it would back up another server instead of this host's member.
    pub async fn choose_or_keep_default(&self) -> Result<()> {
        match self.config().await {
            Err(error @ BackupError::Refused { .. }) => return Err(error),
            Err(error) if !self.is_configured() => {
                tracing::warn!("using {DEFAULT_ENDPOINT}: {error}");
                _ = self.target.set(Target::default());
            }
            _ => {}
        }
        Ok(())
    }
}

/// The error for a cluster that could not be chosen.
pub(super) fn no_target(error: TargetError) -> BackupError {
    let what = error.to_string();
    let hint = error.hint();
    match error {
        TargetError::Untrusted { .. } | TargetError::PortTaken { .. } => {
            BackupError::refused(what, hint)
        }
        TargetError::Detect(_) | TargetError::Unreachable(_) => {
            BackupError::configuration(what, hint)
        }
    }
}

impl AccessFlags {
    /// The client configuration for other endpoints. `ETCDCTL_*` variables fill in missing TLS files and credentials.
    pub fn config(&self, endpoints: Vec<String>) -> Result<Config> {
        Ok(EtcdctlVariables::from_env().complete(self.own_config(endpoints)?))
    }

    fn own_config(&self, endpoints: Vec<String>) -> Result<Config> {
        let mut config = Config::new(endpoints);
        config.dial_timeout = Duration::from_secs(self.dial_timeout);
        config.patience = Patience::OneRound;
        config.tls = self.tls();
        config.credentials = self.credentials()?;
        Ok(config)
    }

    /// The files with keys, certificates and the password that the flags name.
    pub fn files(&self) -> Vec<PathBuf> {
        let files = [&self.cacert, &self.cert, &self.key, &self.password_file];
        files.into_iter().flatten().cloned().collect()
    }

    /// The TLS files, if any are configured.
    fn tls(&self) -> Option<Tls> {
        let [ca, cert, key] = SYSTEMD_TLS_FILES.map(systemd_credential);
        // The `tls-key` credential matches only `tls-cert`, so `--cert` uses a different credential.
        let key = if self.cert.is_some() { systemd_credential(SYSTEMD_CLIENT_KEY) } else { key };
        let (cert, key) = (self.cert.clone().or(cert), self.key.clone().or(key));
        let ca = self.cacert.clone().or(ca);
        (ca.is_some() || cert.is_some()).then(|| Tls { ca, cert, key, ..Tls::default() })
    }

    /// The user and password from `--user`, or else from `ETCDCTL_USER`. A temporary server needs them, because it does
    /// not accept client certificates.
    pub fn password_credentials(&self) -> Result<Option<Credentials>> {
        Ok(self.credentials()?.or_else(|| EtcdctlVariables::from_env().credentials))
    }

    /// User and password, if `--user` is set.
    fn credentials(&self) -> Result<Option<Credentials>> {
        let Some(user) = self.user.clone() else { return Ok(None) };
        let systemd = systemd_credential(SYSTEMD_PASSWORD);
        let password =
            match (&self.password_file, environment::var("QUORATE_BACKUP_PASSWORD"), systemd) {
                (Some(path), _, _) => read_password(path)?,
                (None, Some(password), _) => password,
                (None, None, Some(path)) => read_password(&path)?,
                (None, None, None) => {
                    return Err(BackupError::configuration(
                        "no password was given for --user",
                        "Set --password-file, QUORATE_BACKUP_PASSWORD or the systemd credential \
                     \"password\". --user takes only the name, not NAME:PASSWORD.",
                    ));
                }
            };
        Ok(Some(Credentials::Password { user, password }))
    }
}
