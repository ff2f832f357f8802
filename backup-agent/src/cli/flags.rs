//! Flags several commands share. Every flag has an environment variable `QUORATE_BACKUP_*`; secrets are never flags.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use quorate_advice::{Flag, HEARTBEAT_URL_VARIABLE};
use quorate_backup::backup::{BackupOptions, ReadBack};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::encryption::{Keys, Recipient};
use quorate_backup::format::packing::{Compression, Packing};
use quorate_backup::notify::webhook::Webhook;
use quorate_backup::policy::parse_seconds;
use quorate_backup::store::{
    AccessKeys, AwsSettings, KeyOrigin, LOCK_DAYS_MAX, LockMode, MultiStore, ObjectLock, Replica,
    S3Checksum, S3Options, STORE_TIMEOUT, SnapshotStore, StoreList, StoreLocation, StoreSpec,
    open_store,
};
use quorate_backup::system::secret::{first_line, systemd_credential};
use quorate_input::environment::{self, Environment};

use super::saved_access::SavedAccess;

/// Name of the systemd credential that holds the private keys for decryption.
const SYSTEMD_IDENTITY: &str = "identity";

/// Name of the systemd credential that holds the heartbeat URL.
const SYSTEMD_HEARTBEAT: &str = "heartbeat-url";

/// How log lines are printed (to standard error).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text, one line per event
    #[default]
    Text,
    /// One JSON object per line
    Json,
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Store")]
pub struct StoreFlags {
    /// Where backups are stored: s3://bucket/prefix or /path
    ///
    /// To write to several stores, repeat the flag or separate the URLs
    /// with commas. Per-store options go in the query: s3://bucket?endpoint=https://host&keep-daily=30
    #[arg(long, env = "QUORATE_BACKUP_STORE", required = true, value_name = "URL")]
    store: Vec<StoreList>,
    #[command(flatten)]
    s3: S3Flags,
}

/// The store flags of commands that also work without a store.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Store")]
pub struct OptionalStoreFlags {
    /// Where backups are stored: s3://bucket/prefix or /path, comma-separated
    #[arg(long, env = "QUORATE_BACKUP_STORE", value_name = "URL")]
    store: Vec<StoreList>,
    #[command(flatten)]
    s3: S3Flags,
}

/// The fields of [`S3Options`] that `setup` decides.
#[derive(Clone, Default)]
pub struct ServiceAccess {
    /// The operator has given the service AWS credentials or a profile by hand.
    pub reads_aws_settings: bool,
    /// Why the keys that are at hand cannot be used for the store.
    pub unused_keys: Option<String>,
    /// Where this run has the S3 key from. `None` if it keeps the saved one.
    pub key_origin: Option<KeyOrigin>,
}

impl StoreFlags {
    pub fn keys(&self) -> Result<Keys> {
        self.s3.keys()
    }

    pub fn set_environment(&mut self, environment: Environment) {
        self.s3.environment = Some(environment);
    }

    /// For an agent, which takes the lock from the cluster's policy. Its flag may be stale.
    pub fn without_lock(&self) -> Self {
        let mut flags = self.clone();
        flags.s3.object_lock_days = None;
        flags
    }

    /// The stores' URLs without their options.
    pub fn describe(&self) -> String {
        specs(&self.store).map(|spec| spec.location.to_string()).collect::<Vec<_>>().join(", ")
    }

    /// The files with keys and certificates that the flags name.
    pub fn files(&self) -> Vec<PathBuf> {
        let common = self.s3.options();
        let mut files = Vec::from_iter(self.s3.identity_file.clone());
        for options in specs(&self.store).filter_map(|spec| spec.s3_options(&common).ok()) {
            files.extend(options.ca_file);
            files.extend(options.key_files.into_iter().flat_map(<[PathBuf; 2]>::from));
        }
        files
    }

    /// The name and the options of each bucket, from the flags alone.
    pub fn buckets(&self) -> Result<Vec<(String, S3Options)>> {
        let mut buckets = Vec::new();
        for spec in specs(&self.store) {
            if let StoreLocation::S3 { bucket, .. } = &spec.location {
                buckets.push((bucket.clone(), spec.s3_options(&self.s3.options())?));
            }
        }
        Ok(buckets)
    }

    /// Opens the store as the service will, which has neither this shell's AWS settings nor the keys that were saved before.
    pub async fn open_as_service(&self, common: ServiceAccess) -> Result<Arc<dyn SnapshotStore>> {
        let ServiceAccess { reads_aws_settings, unused_keys, key_origin } = common;
        let options =
            S3Options { reads_aws_settings, unused_keys, key_origin, ..self.s3.options() };
        self.s3.open_with(&self.store, &options, &SavedAccess::default()).await
    }

    /// Opens the store. Several stores are combined into a `MultiStore`.
    pub async fn open(&self) -> Result<Arc<dyn SnapshotStore>> {
        self.s3.open(&self.store).await
    }
}

impl OptionalStoreFlags {
    /// Uses the store that the operator has typed.
    pub fn set(&mut self, urls: &str) -> Result<()> {
        self.store = vec![urls.parse()?];
        let saved = SavedAccess::read();
        let common = self.s3.options();
        if self.buckets().flat_map(|spec| spec.s3_options(&common)).any(|it| saved.forbids(&it)) {
            self.s3.s3_access_key_id_file = None;
            self.s3.s3_secret_access_key_file = None;
        }
        Ok(())
    }

    pub fn keys(&self) -> Result<Keys> {
        self.s3.keys()
    }

    pub fn identity_file(&self) -> Option<&PathBuf> {
        self.s3.identity_file.as_ref()
    }

    pub fn is_set(&self) -> bool {
        !self.store.is_empty()
    }

    /// The stores that are directories.
    pub fn directories(&self) -> impl Iterator<Item = &PathBuf> {
        self.store.iter().flat_map(StoreList::directories)
    }

    /// The stores that are buckets.
    pub fn buckets(&self) -> impl Iterator<Item = &StoreSpec> {
        specs(&self.store).filter(|spec| matches!(spec.location, StoreLocation::S3 { .. }))
    }

    /// The options of a bucket whose URL has none.
    pub fn s3_options(&self) -> S3Options {
        self.s3.options()
    }

    /// Like [`Self::s3_options`], with the address and the keys that the AWS settings or the service supply.
    pub async fn effective_s3_options(&self) -> Result<S3Options> {
        let options = self.s3.options();
        let aws = AwsSettings::read(&options.environment).await;
        let mut buckets = self.buckets().map(|spec| &spec.location);
        let Some(StoreLocation::S3 { bucket, .. }) = buckets.next() else { return Ok(options) };
        let options = SavedAccess::read().apply(bucket, options, &aws)?;
        Ok(if options.reads_aws_settings { options.with_address_of(&aws) } else { options })
    }

    /// Replaces the settings that decide how buckets are reached.
    pub fn set_access(&mut self, options: S3Options) {
        self.s3.s3_endpoint = options.endpoint;
        self.s3.s3_region = options.region;
        self.s3.s3_path_style = options.path_style;
        self.s3.s3_cacert = options.ca_file;
        self.s3.typed_keys = options.typed_keys;
        let (id_file, secret_file) = options.key_files.unzip();
        self.s3.s3_access_key_id_file = id_file;
        self.s3.s3_secret_access_key_file = secret_file;
    }

    /// The flags that make another agent write to the same stores in the same way, except for the keys.
    pub fn shared_settings(&self) -> Vec<(Flag, String)> {
        let s3 = &self.s3;
        let urls = specs(&self.store).map(StoreSpec::url);
        let recipients = Keys::new(s3.encrypt_to.clone(), None).map(|keys| keys.recipients());
        let settings = [
            (Flag::Store, Some(Vec::from_iter(urls).join(","))),
            (Flag::StoresNeeded, s3.stores_needed.map(|n| n.to_string())),
            (Flag::EncryptTo, recipients.ok().map(|keys| keys.join(","))),
            (Flag::S3Endpoint, s3.s3_endpoint.clone()),
            (Flag::S3Region, s3.s3_region.clone()),
            (Flag::S3PathStyle, s3.s3_path_style.map(|is_set| is_set.to_string())),
            (Flag::S3Cacert, s3.s3_cacert.as_ref().map(|file| file.display().to_string())),
            (Flag::S3Sse, s3.s3_sse.clone()),
            (Flag::S3SseKmsKeyId, s3.s3_sse_kms_key_id.clone()),
            (Flag::S3Checksum, unless_default(&s3.s3_checksum)),
            (Flag::ObjectLockDays, s3.object_lock_days.map(|days| days.to_string())),
            (Flag::ObjectLockMode, unless_default(&s3.object_lock_mode)),
        ];
        let set = settings.into_iter().filter_map(|(flag, value)| Some((flag, value?)));
        set.filter(|(_, value)| !value.is_empty()).collect()
    }

    /// Opens the store, if one is configured.
    pub async fn open(&self) -> Result<Option<Arc<dyn SnapshotStore>>> {
        match self.store.as_slice() {
            [] => Ok(None),
            store => Ok(Some(self.s3.open(store).await?)),
        }
    }
}

fn specs(lists: &[StoreList]) -> impl Iterator<Item = &StoreSpec> {
    lists.iter().flat_map(|list| &list.0)
}

fn unless_default<T: ValueEnum + Default + PartialEq>(value: &T) -> Option<String> {
    if *value == T::default() {
        return None;
    }
    Some(value.to_possible_value()?.get_name().to_owned())
}

/// S3 options. Credentials come from files, systemd or the AWS provider chain, never from flags.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "S3")]
struct S3Flags {
    /// Fail a store request after this many seconds without a response
    #[arg(
        long,
        env = "QUORATE_BACKUP_STORE_TIMEOUT",
        default_value_t = STORE_TIMEOUT.as_secs(),
        value_parser = parse_seconds::<1>,
        help_heading = "Store"
    )]
    store_timeout: u64,
    /// Encrypt backups to these age public keys, comma-separated, or "none"
    ///
    /// Any one of the private keys can decrypt them
    #[arg(
        long,
        env = "QUORATE_BACKUP_ENCRYPT_TO",
        value_name = "age1…",
        value_delimiter = ',',
        help_heading = "Encryption"
    )]
    encrypt_to: Vec<Recipient>,
    /// File with age private keys to decrypt backups, as written by age-keygen
    #[arg(
        long,
        env = "QUORATE_BACKUP_IDENTITY_FILE",
        value_name = "FILE",
        help_heading = "Encryption"
    )]
    identity_file: Option<PathBuf>,
    /// Number of stores that must receive a backup for it to succeed [default: all]
    #[arg(long, env = "QUORATE_BACKUP_STORES_NEEDED", value_name = "N", help_heading = "Store")]
    #[arg(value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
    stores_needed: Option<usize>,
    /// Endpoint URL of an S3-compatible store [default: as for the AWS CLI]
    #[arg(long, env = "QUORATE_BACKUP_S3_ENDPOINT", value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Region [default: as for the AWS CLI, or the one that the store names]
    #[arg(long, env = "QUORATE_BACKUP_S3_REGION", value_name = "REGION")]
    s3_region: Option<String>,
    /// Put the bucket name in the path instead of the host name [default: true with an endpoint, unless the store rejects it]
    #[arg(long, env = "QUORATE_BACKUP_S3_PATH_STYLE")]
    s3_path_style: Option<bool>,
    /// Server-side encryption: AES256 or aws:kms
    #[arg(long, env = "QUORATE_BACKUP_S3_SSE", value_parser = ["AES256", "aws:kms"])]
    s3_sse: Option<String>,
    /// KMS key, with --s3-sse aws:kms
    #[arg(long, env = "QUORATE_BACKUP_S3_SSE_KMS_KEY_ID", requires = "s3_sse")]
    s3_sse_kms_key_id: Option<String>,
    /// Checksum sent with each upload
    #[arg(long, env = "QUORATE_BACKUP_S3_CHECKSUM", value_enum, default_value_t)]
    s3_checksum: S3Checksum,
    /// Protect each backup from deletion for this many days, or 0 for none. The bucket must have S3 Object Lock enabled
    #[arg(
        long,
        env = "QUORATE_BACKUP_OBJECT_LOCK_DAYS",
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(..=i64::from(LOCK_DAYS_MAX))
    )]
    object_lock_days: Option<u32>,
    /// Object Lock mode, with --object-lock-days
    #[arg(long, env = "QUORATE_BACKUP_OBJECT_LOCK_MODE", value_enum, default_value_t)]
    object_lock_mode: LockMode,
    /// CA bundle (PEM) to trust instead of the system's
    #[arg(long, env = "QUORATE_BACKUP_S3_CACERT")]
    s3_cacert: Option<PathBuf>,
    /// File whose first line is the access key ID
    #[arg(
        long,
        env = "QUORATE_BACKUP_S3_ACCESS_KEY_ID_FILE",
        value_name = "FILE",
        requires = "s3_secret_access_key_file"
    )]
    s3_access_key_id_file: Option<PathBuf>,
    /// File whose first line is the secret access key
    #[arg(
        long,
        env = "QUORATE_BACKUP_S3_SECRET_ACCESS_KEY_FILE",
        value_name = "FILE",
        requires = "s3_access_key_id_file"
    )]
    s3_secret_access_key_file: Option<PathBuf>,
    #[arg(skip)]
    typed_keys: Option<AccessKeys>,
    /// Replaces the variables of the process.
    #[arg(skip)]
    environment: Option<Environment>,
}

impl S3Flags {
    fn keys(&self) -> Result<Keys> {
        let identity = self.identity_file.clone().or_else(|| systemd_credential(SYSTEMD_IDENTITY));
        Keys::new(self.encrypt_to.clone(), identity.as_deref())
    }

    async fn open(&self, lists: &[StoreList]) -> Result<Arc<dyn SnapshotStore>> {
        let has_bucket = specs(lists).any(|spec| matches!(spec.location, StoreLocation::S3 { .. }));
        let saved = if has_bucket { SavedAccess::read() } else { SavedAccess::default() };
        self.open_with(lists, &self.options(), &saved).await
    }

    async fn open_with(
        &self,
        lists: &[StoreList],
        common: &S3Options,
        saved: &SavedAccess,
    ) -> Result<Arc<dyn SnapshotStore>> {
        let (mut replicas, mut named) = (Vec::new(), Vec::new());
        for spec in specs(lists) {
            let mut options = spec.s3_options(common)?;
            if let StoreLocation::S3 { bucket, .. } = &spec.location {
                let aws = options.aws_settings().await;
                options = saved.apply(bucket, options, &aws)?;
            }
            let store = open_store(&spec.location, &options).await?;
            let address = (&spec.location, options.endpoint);
            if named.contains(&address) {
                return Err(BackupError::configuration(
                    format!("{} is named twice", store.describe()),
                    "List each store only once.",
                ));
            }
            named.push(address);
            replicas.push(Replica::new(store, spec.keep()?));
        }
        // A command may name only some of the stores for which a variable or config file sets the number.
        let (n_stores, n_asked) = (replicas.len(), self.stores_needed.unwrap_or(replicas.len()));
        if n_asked > n_stores {
            tracing::warn!(
                "--stores-needed is {n_asked}, but --store names only {n_stores}: add the other stores, or lower it"
            );
        }
        let n_needed = n_asked.min(n_stores).max(1);
        if let [Replica { store, keep: None, .. }] = replicas.as_slice() {
            return Ok(Arc::clone(store));
        }
        Ok(Arc::new(MultiStore::new(replicas, n_needed)))
    }

    fn options(&self) -> S3Options {
        let days = self.object_lock_days.filter(|days| *days > 0);
        let lock = days.map(|days| ObjectLock { days, mode: self.object_lock_mode });
        let id_file = self.s3_access_key_id_file.clone();
        S3Options {
            endpoint: self.s3_endpoint.clone(),
            region: self.s3_region.clone(),
            path_style: self.s3_path_style,
            sse: self.s3_sse.clone(),
            sse_kms_key_id: self.s3_sse_kms_key_id.clone(),
            checksum: self.s3_checksum,
            ca_file: self.s3_cacert.clone(),
            key_files: id_file.zip(self.s3_secret_access_key_file.clone()),
            typed_keys: self.typed_keys.clone(),
            environment: self.environment.clone().unwrap_or_else(Environment::current),
            lock,
            timeout: Duration::from_secs(self.store_timeout),
            ..S3Options::default()
        }
    }
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Backup")]
pub struct BackupFlags {
    /// Directory for the temporary copy of the snapshot
    #[arg(long, env = "QUORATE_BACKUP_SPOOL_DIR", default_value_os_t = std::env::temp_dir())]
    pub spool_dir: PathBuf,
    /// How the snapshot is checked after the upload
    #[arg(long, env = "QUORATE_BACKUP_VERIFY", value_enum, default_value_t)]
    pub verify: ReadBack,
    /// File with a heartbeat URL to call after each successful backup [default: QUORATE_BACKUP_HEARTBEAT_URL, or the systemd
    /// credential "heartbeat-url"]
    #[arg(long, env = "QUORATE_BACKUP_HEARTBEAT_URL_FILE", value_name = "FILE")]
    pub heartbeat_url_file: Option<PathBuf>,
    /// Compression of stored snapshots
    #[arg(long, env = "QUORATE_BACKUP_COMPRESSION", value_enum, default_value_t)]
    pub compression: Compression,
    /// Files or directories to store with each backup, such as certificates, separated by commas. Needs --encrypt-to
    #[arg(long, env = "QUORATE_BACKUP_INCLUDE", value_name = "PATH", value_delimiter = ',')]
    pub include: Vec<PathBuf>,
    /// Accept that backups of etcd lack the keys of its v2 API. The store remembers this for the cluster
    #[arg(
        long,
        env = "QUORATE_BACKUP_IGNORE_V2_KEYS",
        value_name = "BOOL",
        hide_short_help = true
    )]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, default_value_t = false, default_missing_value = "true")]
    pub ignore_v2_keys: bool,
}

impl BackupFlags {
    /// The URL to call after each successful backup, so that a monitor can alert when the calls stop.
    pub fn heartbeat(&self) -> Result<Option<Webhook>> {
        let variable = environment::var(HEARTBEAT_URL_VARIABLE);
        let url = match (&self.heartbeat_url_file, variable.filter(|url| !url.trim().is_empty())) {
            (Some(path), _) => Some(first_line(path)?),
            (None, Some(url)) => Some(url),
            (None, None) => {
                systemd_credential(SYSTEMD_HEARTBEAT).map(|path| first_line(&path)).transpose()?
            }
        };
        url.map(|url| Webhook::new("heartbeat", &url)).transpose()
    }

    pub fn options(&self, keys: Keys) -> BackupOptions {
        BackupOptions {
            spool_dir: self.spool_dir.clone(),
            read_back: self.verify,
            packing: Packing { compression: self.compression, keys },
            include: self.include.clone(),
            pins: false,
            ignores_v2_keys: self.ignore_v2_keys,
            expects_new_timeline: false,
        }
    }
}
