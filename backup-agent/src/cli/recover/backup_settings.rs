//! The settings with which `setup` on one host schedules the same backups as another host. A recovery on a host without
//! a store borrows that store.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use quorate_advice::{Call, Flag, variable_of};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::format::encryption::Keys;
use quorate_backup::store::{AccessKeys, S3Options, StoreList};
use quorate_backup::system::secret::read_text;
use quorate_backup::system::spool::Spool;
use quorate_context::connection::ConnectionFlags;
use quorate_control::protocol::Kind;
use quorate_control::ssh::Destination;
use quorate_control::{Host, Operation, program};
use quorate_files::durable::write_atomic;
use quorate_host::installation::{cluster_files, detect};
use quorate_input::split_list;
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::host::{OwnCommand, has_backup_service};
use serde::{Deserialize, Serialize};

use crate::cli::flags::OptionalStoreFlags;
use crate::cli::service::{self, UNIT};
use crate::cli::setup::{Settings, require_usable_directory};

/// The flags and the variables that name a file which the other host lacks. `setup` installs a copy of each.
const FILE_FLAGS: [Flag; 6] = [
    Flag::S3AccessKeyIdFile,
    Flag::S3SecretAccessKeyFile,
    Flag::S3Cacert,
    Flag::IdentityFile,
    Flag::NotifyUrlFile,
    Flag::HeartbeatUrlFile,
];
const FILE_VARIABLES: [&str; 2] = ["SSL_CERT_FILE", "AWS_CA_BUNDLE"];

#[derive(Clone, Serialize, Deserialize)]
pub struct BackupSettings {
    /// The stores' URLs without their options.
    pub stores: String,
    pub command: OwnCommand,
    /// The host that they are from. `None` for this one.
    #[serde(skip)]
    origin: Option<String>,
}

/// Returns [`BackupSettings::of_this_host`], with the service's keys.
#[derive(Serialize, Deserialize)]
pub struct ReadBackupSettings;

impl Operation for ReadBackupSettings {
    const KIND: Kind = Kind::BackupSettings;
    type Error = RecoveryError;

    fn perform(self, _output: Option<&Path>) -> Result<serde_json::Value> {
        Ok(serde_json::json!(BackupSettings::of_this_host()?))
    }
}

impl BackupSettings {
    /// Those of a command's store, from its environment. `None` without a store, or if `setup` would reject it.
    pub fn of_store(variables: BTreeMap<String, String>) -> Result<Option<Self>> {
        if variables.get(&Flag::Store.variable()).is_some_and(|urls| has_unusable_directory(urls)) {
            return Ok(None);
        }
        Self::of(variables)
    }

    /// `None` without a service, or if its store is in a config file.
    pub fn of_this_host() -> Result<Option<Self>> {
        Self::of(of_service()?)
    }

    /// [`Self::of_this_host`] on another host.
    pub async fn fetch(host: &Host, destination: &Destination) -> Result<Option<Self>> {
        let found: Option<Self> = host.run(ReadBackupSettings).await?;
        Ok(found.map(|found| Self { origin: Some(destination.host().to_owned()), ..found }))
    }

    fn of(mut variables: BTreeMap<String, String>) -> Result<Option<Self>> {
        let Some(urls) = variables.get(&Flag::Store.variable()) else { return Ok(None) };
        let stores = urls.split(',').filter_map(|url| url.split('?').next());
        let stores = Vec::from_iter(stores).join(",");
        let mut files = BTreeMap::new();
        for name in
            FILE_FLAGS.map(Flag::variable).into_iter().chain(FILE_VARIABLES.map(str::to_owned))
        {
            if let Some(path) = variables.remove(&name) {
                files.insert(name, read_text(Path::new(&path))?);
            }
        }
        let setup = Call::new(["backup", "setup"]).with(Flag::Yes).with_value(Flag::Output, "json");
        let has_certificates = remove_cluster_files(&mut variables);
        let arguments = setup.with_if(has_certificates, Flag::IncludeCertificates).words;
        Ok(Some(Self { stores, command: OwnCommand { arguments, variables, files }, origin: None }))
    }

    /// For a plan.
    pub fn describe(&self) -> String {
        let has_identity = self.command.files.contains_key(&Flag::IdentityFile.variable());
        let key = if has_identity { ", including the private key" } else { "" };
        let origin = self.origin.as_deref().unwrap_or("this host");
        format!("schedule backups to {}, with {origin}'s settings{key}", self.stores)
    }
}

/// Makes this host's agent retry at once. Its backups have failed while an old member served another cluster, and `setup` on
/// another host waits until the active agent is healthy.
pub fn retry_failed_backup() {
    // This fails without the service. Otherwise, the agent still retries after its backoff.
    let _ = program::run("systemctl", &["kill", "--kill-who=main", "--signal=HUP", UNIT]);
}

/// Such as one that root has filled by hand. Other hosts most likely mount the same directory.
fn has_unusable_directory(urls: &str) -> bool {
    urls.parse::<StoreList>().is_ok_and(|stores| {
        stores.directories().any(|path| require_usable_directory(path).is_err())
    })
}

/// Takes this host's certificates and keys out of `--include`, because another host may name its own differently. Returns
/// whether it had any.
fn remove_cluster_files(variables: &mut BTreeMap<String, String>) -> bool {
    let Some(listed) = variables.get_mut(&Flag::Include.variable()) else { return false };
    let own = cluster_files(&detect().installations);
    let is_own = |path: &&str| own.iter().any(|file| file.path == Path::new(path));
    let (removed, kept): (Vec<_>, Vec<_>) = split_list(listed).partition(is_own);
    let has_removed = !removed.is_empty();
    *listed = kept.join(",");
    has_removed
}

fn of_service() -> Result<BTreeMap<String, String>> {
    if !has_backup_service() {
        return Ok(BTreeMap::new());
    }
    let service = service::read().map_err(|problem| {
        RecoveryError::refused(problem.to_string(), "Fix this, then run the command again.")
    })?;
    let mut variables = service::variables(&service)?;
    // `setup` detects the other host's member and TLS files, and does not take a config file.
    let mut flags = ConnectionFlags::setting_names();
    flags.retain(|flag| !flag.ends_with("-timeout"));
    for flag in flags.into_iter().chain([Flag::Config.name()]) {
        variables.remove(&variable_of(&flag));
    }
    variables.retain(|name, _| !name.starts_with("ETCDCTL_"));
    Ok(variables)
}

/// A mistyped endpoint, or a missing metadata service, must not cost the whole of `--store-timeout`.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// The store of another host's backup service. Its S3 keys and its private key stay in memory.
pub struct BorrowedStore {
    pub settings: BackupSettings,
    pub flags: OptionalStoreFlags,
    pub keys: Keys,
    /// Holds the CA file that `flags` name.
    _spool: Spool,
}

impl BorrowedStore {
    /// Fails unless this host finds backups there. A directory of the same name may be another one.
    pub async fn open(settings: BackupSettings) -> Result<Self> {
        let spool = Spool::open(&std::env::temp_dir())?;
        let mut flags: OptionalStoreFlags =
            Settings::of_variables(&settings.command.variables).parse()?;
        let files = &settings.command.files;
        let ca_names = [&Flag::S3Cacert.variable(), "AWS_CA_BUNDLE", "SSL_CERT_FILE"];
        let mut ca_file = None;
        if let Some(text) = ca_names.into_iter().find_map(|name| files.get(name)) {
            write_atomic(ca_file.insert(spool.path().join("ca.pem")), text.as_bytes())?;
        }
        let typed_keys = access_keys(&settings);
        flags.set_access(S3Options { ca_file, typed_keys, ..flags.s3_options() });
        let keys = read_keys(&flags, &settings, &spool)?;
        let no_response = BackupError::store_outage(settings.stores.clone(), "no response");
        let checked = tokio::time::timeout(CHECK_TIMEOUT, Box::pin(require_backups(&flags))).await;
        checked.unwrap_or(Err(no_response))?;
        Ok(Self { settings, flags, keys, _spool: spool })
    }
}

fn access_keys(settings: &BackupSettings) -> Option<AccessKeys> {
    let command = &settings.command;
    let find = |flag: Flag, name: &str| {
        let text = command.files.get(&flag.variable()).or(command.variables.get(name))?;
        Some(quorate_input::tidy(text.lines().next()?).value.to_owned())
    };
    Some(AccessKeys {
        id: find(Flag::S3AccessKeyIdFile, "AWS_ACCESS_KEY_ID")?,
        secret: find(Flag::S3SecretAccessKeyFile, "AWS_SECRET_ACCESS_KEY")?,
    })
}

/// The private key is a file only while it is parsed, because an interrupted command deletes nothing.
fn read_keys(
    flags: &OptionalStoreFlags,
    settings: &BackupSettings,
    parent: &Spool,
) -> Result<Keys> {
    let mut flags = flags.clone();
    let spool = Spool::open(parent.path())?;
    if let Some(text) = settings.command.files.get(&Flag::IdentityFile.variable()) {
        let file = spool.path().join("identity");
        write_atomic(&file, text.as_bytes())?;
        flags.set_identity_file(file);
    }
    Ok(flags.keys()?)
}

async fn require_backups(flags: &OptionalStoreFlags) -> Result<(), BackupError> {
    let empty = || BackupError::NotFound { what: "it has no backups here".to_owned() };
    if flags.directories().any(|path| !path.exists()) {
        return Err(empty());
    }
    let store = flags.open().await?.ok_or_else(empty)?;
    if Catalogue::read(store.as_ref()).await?.backups.is_empty() {
        return Err(empty());
    }
    Ok(())
}
