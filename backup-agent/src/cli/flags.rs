//! Flags several commands share. Every flag has an environment variable `QUORATE_BACKUP_*`; secrets are never flags.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use jiff::SignedDuration;
use quorate_client::{Client, Config, Credentials, Patience, Tls};

use crate::backup::{ReadBack, TakeOptions};
use crate::error::{AgentError, Result};
use crate::format::encryption::{Keys, Recipient};
use crate::format::packing::{Compression, Packing};
use crate::notify::heartbeat::Heartbeat;
use crate::policy::{RetentionPolicy, parse_duration};
use crate::store::{
    LockMode, MultiStore, ObjectLock, Place, S3Checksum, S3Options, STORE_TIMEOUT, SnapshotStore,
    StoreList, open_store,
};
use crate::system::secret::{first_line, systemd_credential};

/// Name of the systemd credential that holds the password of `--user`.
const SYSTEMD_PASSWORD: &str = "password";
/// Credential of the systemd unit with the keys that read encrypted backups.
const SYSTEMD_IDENTITY: &str = "identity";
/// Name of the systemd credential that holds the key of `--cert`.
const SYSTEMD_CLIENT_KEY: &str = "client.key";

/// Name of the systemd credential that holds the URL of the dead man's switch.
const SYSTEMD_HEARTBEAT: &str = "heartbeat-url";

/// How results are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Text for people.
    #[default]
    Table,
    /// One JSON document on standard output.
    Json,
}

/// How log lines are printed (to standard error).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Text.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// The cluster.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Cluster")]
pub struct ClusterFlags {
    /// Client URLs of the members, separated by commas. Give all of them: the best one is chosen, the others confirm
    #[arg(
        long,
        env = "QUORATE_BACKUP_ENDPOINTS",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:2379"
    )]
    pub endpoints: Vec<String>,
    #[command(flatten)]
    pub access: AccessFlags,
}

/// How members are talked to.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Access")]
pub struct AccessFlags {
    /// PEM file of the authorities that sign the servers' certificates
    #[arg(long, env = "QUORATE_BACKUP_CACERT")]
    pub cacert: Option<PathBuf>,
    /// PEM file of the client certificate. With CommonName root it works even without a quorum
    #[arg(long, env = "QUORATE_BACKUP_CERT")]
    pub cert: Option<PathBuf>,
    /// PEM file of the client certificate's key; else the systemd credential "client.key"
    #[arg(long, env = "QUORATE_BACKUP_KEY")]
    pub key: Option<PathBuf>,
    /// User name; needs the root role. The password comes from --password-file, QUORATE_BACKUP_PASSWORD or the
    /// systemd credential "password"
    #[arg(long, env = "QUORATE_BACKUP_USER")]
    pub user: Option<String>,
    /// File whose first line is the password
    #[arg(long, env = "QUORATE_BACKUP_PASSWORD_FILE")]
    pub password_file: Option<PathBuf>,
    /// Limit of one connection attempt, in seconds
    #[arg(long, env = "QUORATE_BACKUP_DIAL_TIMEOUT", default_value_t = 3)]
    pub dial_timeout: u64,
}

impl ClusterFlags {
    /// Connects; nothing is dialled yet.
    pub async fn connect(&self) -> Result<Client> {
        self.access.connect(self.endpoints.clone()).await
    }
}

impl AccessFlags {
    /// Connects to other endpoints; nothing is dialled yet.
    pub async fn connect(&self, endpoints: Vec<String>) -> Result<Client> {
        let connected = Client::connect(self.config(endpoints)?).await;
        connected.map_err(|error| {
            AgentError::configuration(error.to_string(), "Check --endpoints and the TLS files.")
        })
    }

    /// The client configuration for other endpoints, with the same TLS files and credentials.
    pub fn config(&self, endpoints: Vec<String>) -> Result<Config> {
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

    /// The TLS files, where any is named.
    pub fn tls(&self) -> Option<Tls> {
        let is_named = self.cacert.is_some() || self.cert.is_some();
        let systemd = || self.cert.as_ref().and_then(|_| systemd_credential(SYSTEMD_CLIENT_KEY));
        is_named.then(|| Tls {
            ca: self.cacert.clone(),
            cert: self.cert.clone(),
            key: self.key.clone().or_else(systemd),
            ..Tls::default()
        })
    }

    /// User and password, where a user is named.
    pub fn credentials(&self) -> Result<Option<Credentials>> {
        let Some(user) = self.user.clone() else { return Ok(None) };
        let systemd = systemd_credential(SYSTEMD_PASSWORD);
        let password =
            match (&self.password_file, std::env::var("QUORATE_BACKUP_PASSWORD"), systemd) {
                (Some(path), _, _) => first_line(path)?,
                (None, Ok(password), _) => password,
                (None, Err(_), Some(path)) => first_line(&path)?,
                (None, Err(_), None) => {
                    return Err(AgentError::configuration(
                        format!("user \"{user}\" has no password"),
                        "Give --password-file, QUORATE_BACKUP_PASSWORD or the systemd credential \
                     \"password\".",
                    ));
                }
            };
        Ok(Some(Credentials::Password { user, password }))
    }
}

/// The snapshot store.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Store")]
pub struct StoreFlags {
    /// Where backups are kept: s3://bucket/prefix or file:///path. Several, separated by commas or each with its flag, all
    /// get them; options of one store stand behind it: s3://bucket?endpoint=https://host&keep-daily=30
    #[arg(long, env = "QUORATE_BACKUP_STORE", required = true, value_name = "URL")]
    store: Vec<StoreList>,
    #[command(flatten)]
    s3: S3Flags,
}

/// The snapshot store, where a command can do without.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Store")]
pub struct OptionalStoreFlags {
    /// Where backups are kept: s3://bucket/prefix or file:///path; several separated by commas
    #[arg(long, env = "QUORATE_BACKUP_STORE", value_name = "URL")]
    store: Vec<StoreList>,
    #[command(flatten)]
    s3: S3Flags,
}

impl StoreFlags {
    /// The keys of encrypted backups.
    pub fn keys(&self) -> Result<Keys> {
        self.s3.keys()
    }

    /// The stores' URLs without their options.
    pub fn describe(&self) -> String {
        let specs = self.store.iter().flat_map(|list| &list.0);
        specs.map(|spec| spec.location.to_string()).collect::<Vec<_>>().join(", ")
    }

    /// The files with keys and certificates that the flags name.
    pub fn files(&self) -> Vec<PathBuf> {
        let common = self.s3.options().unwrap_or_default();
        let specs = self.store.iter().flat_map(|list| &list.0);
        let mut files = Vec::from_iter(self.s3.identity_file.clone());
        for options in specs.filter_map(|spec| spec.s3_options(&common).ok()) {
            files.extend(options.ca_file);
            files.extend(options.key_files.into_iter().flat_map(<[PathBuf; 2]>::from));
        }
        files
    }

    /// Opens the store, or all of them as one.
    pub async fn open(&self) -> Result<Arc<dyn SnapshotStore>> {
        self.s3.open(&self.store).await
    }
}

impl OptionalStoreFlags {
    /// The keys of encrypted backups.
    pub fn keys(&self) -> Result<Keys> {
        self.s3.keys()
    }

    /// Opens the store, where one is named.
    pub async fn open(&self) -> Result<Option<Arc<dyn SnapshotStore>>> {
        match self.store.as_slice() {
            [] => Ok(None),
            store => Ok(Some(self.s3.open(store).await?)),
        }
    }
}

/// What only S3 has. Keys come from key files, systemd credentials or the AWS chain, never from flags.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "S3")]
struct S3Flags {
    /// Seconds that the store may stay silent before a call to it is given up
    #[arg(
        long,
        env = "QUORATE_BACKUP_STORE_TIMEOUT",
        default_value_t = STORE_TIMEOUT.as_secs(),
        value_parser = clap::value_parser!(u64).range(1..),
        help_heading = "Store"
    )]
    store_timeout: u64,
    /// Encrypt backups to these public keys of age, separated by commas; whoever has the secret key of one can read them
    #[arg(
        long,
        env = "QUORATE_BACKUP_ENCRYPT_TO",
        value_name = "age1…",
        value_delimiter = ',',
        help_heading = "Encryption"
    )]
    encrypt_to: Vec<Recipient>,
    /// File with the secret keys that read encrypted backups, as age-keygen writes it
    #[arg(
        long,
        env = "QUORATE_BACKUP_IDENTITY_FILE",
        value_name = "FILE",
        help_heading = "Encryption"
    )]
    identity_file: Option<PathBuf>,
    /// How many of several stores must have a backup for its run to be good; all of them unless given
    #[arg(long, env = "QUORATE_BACKUP_STORES_NEEDED", value_name = "N", help_heading = "Store")]
    stores_needed: Option<usize>,
    /// Endpoint URL of a compatible store; AWS itself where absent
    #[arg(long, env = "QUORATE_BACKUP_S3_ENDPOINT")]
    s3_endpoint: Option<String>,
    /// Region; the AWS environment's, else us-east-1
    #[arg(long, env = "QUORATE_BACKUP_S3_REGION")]
    s3_region: Option<String>,
    /// Put the bucket in the path instead of the host name; the default with --s3-endpoint
    #[arg(long, env = "QUORATE_BACKUP_S3_PATH_STYLE")]
    s3_path_style: Option<bool>,
    /// Server-side encryption: AES256 or aws:kms
    #[arg(long, env = "QUORATE_BACKUP_S3_SSE", value_parser = ["AES256", "aws:kms"])]
    s3_sse: Option<String>,
    /// KMS key, with --s3-sse aws:kms
    #[arg(long, env = "QUORATE_BACKUP_S3_SSE_KMS_KEY_ID", requires = "s3_sse")]
    s3_sse_kms_key_id: Option<String>,
    /// Checksum the store verifies on upload; auto is crc32c, and none where the store refuses it
    #[arg(long, env = "QUORATE_BACKUP_S3_CHECKSUM", value_enum, default_value_t)]
    s3_checksum: S3Checksum,
    /// Lock every backup for so many days: nobody can delete it (S3 Object Lock; the bucket must have been made with it)
    #[arg(
        long,
        env = "QUORATE_BACKUP_OBJECT_LOCK_DAYS",
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=36_500)
    )]
    object_lock_days: Option<u32>,
    /// Who may lift the lock: governance, keys with the right to; compliance, nobody
    #[arg(long, env = "QUORATE_BACKUP_OBJECT_LOCK_MODE", value_enum, default_value_t)]
    object_lock_mode: LockMode,
    /// PEM file of authorities to trust instead of the system's
    #[arg(long, env = "QUORATE_BACKUP_S3_CACERT")]
    s3_cacert: Option<PathBuf>,
    /// File whose first line is the access key id
    #[arg(
        long,
        env = "QUORATE_BACKUP_S3_ACCESS_KEY_ID_FILE",
        requires = "s3_secret_access_key_file"
    )]
    s3_access_key_id_file: Option<PathBuf>,
    /// File whose first line is the secret access key
    #[arg(
        long,
        env = "QUORATE_BACKUP_S3_SECRET_ACCESS_KEY_FILE",
        requires = "s3_access_key_id_file"
    )]
    s3_secret_access_key_file: Option<PathBuf>,
}

impl S3Flags {
    fn keys(&self) -> Result<Keys> {
        let identity = self.identity_file.clone().or_else(|| systemd_credential(SYSTEMD_IDENTITY));
        Keys::new(self.encrypt_to.clone(), identity.as_deref())
    }

    async fn open(&self, lists: &[StoreList]) -> Result<Arc<dyn SnapshotStore>> {
        let common = self.options()?;
        let (mut places, mut named) = (Vec::new(), Vec::new());
        for spec in lists.iter().flat_map(|list| &list.0) {
            let options = spec.s3_options(&common)?;
            let store = open_store(&spec.location, &options).await?;
            let identity = (&spec.location, options.endpoint);
            if named.contains(&identity) {
                return Err(AgentError::configuration(
                    format!("{} is named twice", store.describe()),
                    "Name each store once: two copies in one place are lost together.",
                ));
            }
            named.push(identity);
            places.push(Place { store, keep: spec.keep()? });
        }
        if let [Place { store, keep: None }] = places.as_slice() {
            return Ok(Arc::clone(store));
        }
        let n_needed = self.stores_needed.unwrap_or(places.len()).clamp(1, places.len());
        Ok(Arc::new(MultiStore::new(places, n_needed)))
    }

    fn options(&self) -> Result<S3Options> {
        if let Some(endpoint) = &self.s3_endpoint
            && !(endpoint.starts_with("http://") || endpoint.starts_with("https://"))
        {
            return Err(AgentError::configuration(
                format!("S3 endpoint \"{endpoint}\" is not a URL"),
                "Give --s3-endpoint http://host:port or https://host.",
            ));
        }
        let id_file = self.s3_access_key_id_file.clone();
        Ok(S3Options {
            endpoint: self.s3_endpoint.clone(),
            region: self.s3_region.clone(),
            path_style: self.s3_path_style,
            sse: self.s3_sse.clone(),
            sse_kms_key_id: self.s3_sse_kms_key_id.clone(),
            checksum: self.s3_checksum,
            ca_file: self.s3_cacert.clone(),
            key_files: id_file.zip(self.s3_secret_access_key_file.clone()),
            lock: self
                .object_lock_days
                .map(|days| ObjectLock { days, mode: self.object_lock_mode }),
            timeout: Duration::from_secs(self.store_timeout),
        })
    }
}

/// How a backup is taken.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Backup")]
pub struct TakeFlags {
    /// Directory for the local copy while it is verified and uploaded
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    pub spool_dir: PathBuf,
    /// How the snapshot is checked after the upload: full downloads and hashes it, head only compares its size and metadata
    #[arg(long, env = "QUORATE_BACKUP_VERIFY", value_enum, default_value_t)]
    pub verify: ReadBack,
    /// File whose first line is a URL that is called after each good run: a monitor raises the alarm when the calls stop. Else
    /// QUORATE_BACKUP_HEARTBEAT_URL, or the systemd credential "heartbeat-url"
    #[arg(long, env = "QUORATE_BACKUP_HEARTBEAT_URL_FILE", value_name = "FILE")]
    pub heartbeat_url_file: Option<PathBuf>,
    /// How the snapshot is packed in the store
    #[arg(long, env = "QUORATE_BACKUP_COMPRESSION", value_enum, default_value_t)]
    pub compression: Compression,
    /// Files or directories to store with each backup, such as certificates, separated by commas. Needs --encrypt-to
    #[arg(long, env = "QUORATE_BACKUP_INCLUDE", value_name = "PATH", value_delimiter = ',')]
    pub include: Vec<PathBuf>,
}

impl TakeFlags {
    /// The dead man's switch, where there is one.
    pub fn heartbeat(&self) -> Result<Option<Heartbeat>> {
        let variable = std::env::var("QUORATE_BACKUP_HEARTBEAT_URL").ok();
        let url = match (&self.heartbeat_url_file, variable.filter(|url| !url.trim().is_empty())) {
            (Some(path), _) => Some(first_line(path)?),
            (None, Some(url)) => Some(url),
            (None, None) => {
                systemd_credential(SYSTEMD_HEARTBEAT).map(|path| first_line(&path)).transpose()?
            }
        };
        url.map(|url| Heartbeat::new(&url)).transpose()
    }

    /// As the pipeline wants it.
    pub fn options(&self, keys: Keys) -> TakeOptions {
        TakeOptions {
            spool_dir: self.spool_dir.clone(),
            read_back: self.verify,
            packing: Packing { compression: self.compression, keys },
            include: self.include.clone(),
        }
    }
}

/// The keep rules.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Retention")]
pub struct RetentionFlags {
    /// Keep the newest N
    #[arg(long, env = "QUORATE_BACKUP_KEEP_LAST", default_value_t = 0, value_name = "N")]
    pub keep_last: u32,
    /// Keep the newest of each of the last N hours that have one
    #[arg(long, env = "QUORATE_BACKUP_KEEP_HOURLY", default_value_t = 0, value_name = "N")]
    pub keep_hourly: u32,
    /// Keep the newest of each of the last N days (UTC) that have one
    #[arg(long, env = "QUORATE_BACKUP_KEEP_DAILY", default_value_t = 0, value_name = "N")]
    pub keep_daily: u32,
    /// Keep the newest of each of the last N ISO weeks that have one
    #[arg(long, env = "QUORATE_BACKUP_KEEP_WEEKLY", default_value_t = 0, value_name = "N")]
    pub keep_weekly: u32,
    /// Keep the newest of each of the last N months that have one
    #[arg(long, env = "QUORATE_BACKUP_KEEP_MONTHLY", default_value_t = 0, value_name = "N")]
    pub keep_monthly: u32,
    /// Keep everything younger than this, for example "36h" or "7d 12h"
    #[arg(long, env = "QUORATE_BACKUP_KEEP_WITHIN", value_name = "DURATION", value_parser = parse_duration)]
    pub keep_within: Option<SignedDuration>,
    /// Days a backup that another member contradicted is kept as evidence
    #[arg(long, env = "QUORATE_BACKUP_KEEP_DISPUTED_DAYS", default_value_t = 30, value_name = "N")]
    pub keep_disputed_days: u32,
    /// How long recorded changes (--delta-every) are kept: how far back any moment can be restored
    #[arg(long, env = "QUORATE_BACKUP_KEEP_DELTAS", value_name = "DURATION", default_value = "7d", value_parser = parse_duration)]
    pub keep_deltas: SignedDuration,
}

impl RetentionFlags {
    /// As the planner wants it.
    pub fn policy(&self) -> RetentionPolicy {
        RetentionPolicy {
            keep_last: self.keep_last,
            keep_hourly: self.keep_hourly,
            keep_daily: self.keep_daily,
            keep_weekly: self.keep_weekly,
            keep_monthly: self.keep_monthly,
            keep_within: self.keep_within,
            keep_disputed_days: self.keep_disputed_days,
            keep_deltas: Some(self.keep_deltas),
        }
    }
}
