//! The settings and keys with which `setup` on one host schedules the same backups as another host.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_advice::text::printable;
use quorate_advice::{Call, Flag, variable_of};
use quorate_backup::cluster_policy::{Encryption, Policy};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::encryption::{Keys, NO_ENCRYPTION};
use quorate_backup::store::StoreList;
use quorate_backup::system::secret::read_text;
use quorate_context::Ui;
use quorate_context::connection::ConnectionFlags;
use quorate_control::protocol::Kind;
use quorate_control::ssh::Destination;
use quorate_control::{Host, Hosts, Operation};
use quorate_host::installation::{cluster_files, detect};
use quorate_input::split_list;
use quorate_recovery::error::RecoveryError;
use quorate_recovery::host::{OwnCommand, has_backup_service};
use serde::{Deserialize, Serialize};

use super::dialogue::ask_yes_or_no;
use super::directory_store::newest_backup;
use super::encryption::confirm_keys;
use super::store::require_usable_directory;
use crate::cli::service;

/// The flags and the variables that name a file which the other host lacks. `setup` installs a copy of each.
const FILE_FLAGS: [Flag; 7] = [
    Flag::S3AccessKeyIdFile,
    Flag::S3SecretAccessKeyFile,
    Flag::S3Cacert,
    Flag::IdentityFile,
    Flag::NotifyUrlFile,
    Flag::HeartbeatUrlFile,
    Flag::PasswordFile,
];
const FILE_VARIABLES: [&str; 2] = ["SSL_CERT_FILE", "AWS_CA_BUNDLE"];
/// The only connection flags that are the same on every host, apart from the timeouts.
const LOGIN: [Flag; 3] = [Flag::User, Flag::Password, Flag::PasswordFile];
/// What a printed command needs to find the store.
const ADDRESS: [Flag; 3] = [Flag::Store, Flag::S3Endpoint, Flag::S3Region];

/// It has secrets, so it must stay out of arguments and logs.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackupSettings {
    /// The stores' URLs without their options, safe to print.
    pub stores: String,
    pub variables: BTreeMap<String, String>,
    /// The content of each file, by the variable that names it.
    pub files: BTreeMap<String, String>,
    pub includes_certificates: bool,
    /// In a directory store, at the time when the settings were read.
    newest_backup: Option<BackupId>,
    /// The operator has just removed the webhook.
    #[serde(skip)]
    pub removes_webhook: bool,
    /// The policy has turned encryption off, but the operator has given the private key of earlier backups.
    #[serde(skip)]
    pub resumes_encryption: bool,
    /// The policy's public keys, if only the store vouches for some of them.
    #[serde(skip)]
    unconfirmed_keys: Vec<String>,
    #[serde(skip)]
    origin: Origin,
}

#[derive(Clone, Default, PartialEq, Eq)]
enum Origin {
    #[default]
    ThisService,
    OtherService(Destination),
    /// The flags and the answers of the running command.
    Command,
}

/// Returns [`BackupSettings::of_this_host`].
#[derive(Serialize, Deserialize)]
pub struct ReadBackupSettings;

impl Operation for ReadBackupSettings {
    const KIND: Kind = Kind::BackupSettings;
    type Error = RecoveryError;

    fn perform(self, _output: Option<&Path>) -> Result<serde_json::Value, RecoveryError> {
        Ok(serde_json::json!(BackupSettings::of_this_host()?))
    }
}

impl BackupSettings {
    /// Those of a command's store, from its environment. `None` without a store, or if `setup` would reject it.
    pub fn of_command(variables: BTreeMap<String, String>) -> Result<Option<Self>> {
        // Such as one that root has filled by hand. Other hosts most likely mount the same directory.
        if directories(&variables).iter().any(|path| require_usable_directory(path).is_err()) {
            return Ok(None);
        }
        Self::of(variables, Origin::Command)
    }

    /// `None` without a service, or if its store is in a config file.
    pub fn of_this_host() -> Result<Option<Self>> {
        if has_backup_service() { Self::saved() } else { Ok(None) }
    }

    /// Like [`Self::of_this_host`], also if the service is not started.
    pub(super) fn saved() -> Result<Option<Self>> {
        let service = service::read().map_err(|problem| {
            BackupError::refused(problem.to_string(), "Fix this, then run the command again.")
        })?;
        let mut variables = service::variables(&service)?;
        // `setup` detects the other host's member, TLS files and server, and does not take a config file.
        let mut own = ConnectionFlags::setting_names();
        own.retain(|flag| !flag.ends_with("-timeout") && !LOGIN.map(Flag::name).contains(flag));
        own.extend([Flag::Config, Flag::ServerBinary].map(Flag::name));
        for flag in own {
            variables.remove(&variable_of(&flag));
        }
        variables.retain(|name, _| !name.starts_with("ETCDCTL_"));
        Self::of(variables, Origin::ThisService)
    }

    /// [`Self::of_this_host`] on another host.
    pub async fn fetch(
        host: &Host,
        destination: &Destination,
    ) -> Result<Option<Self>, RecoveryError> {
        let found: Option<Self> = host.run(ReadBackupSettings).await?;
        Ok(found.map(|found| Self {
            stores: printable(found.stores.as_bytes()),
            origin: Origin::OtherService(destination.clone()),
            ..found
        }))
    }

    fn of(mut variables: BTreeMap<String, String>, origin: Origin) -> Result<Option<Self>> {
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
        Ok(Some(Self {
            stores,
            includes_certificates: remove_cluster_files(&mut variables),
            newest_backup: newest_backup(&directories(&variables)),
            variables,
            files,
            removes_webhook: false,
            resumes_encryption: false,
            unconfirmed_keys: Vec::new(),
            origin,
        }))
    }

    /// Decides on the keys, for the settings of a command that has `keys`. The private key stays only if drills need it.
    pub fn follow(&mut self, policy: &Policy, keys: &Keys) {
        let Encryption::Keys(mut wanted) = policy.encryption() else {
            let choice = self.variables.entry(Flag::EncryptTo.variable());
            choice.or_insert_with(|| NO_ENCRYPTION.to_owned());
            return self.drop_what_needs_encryption();
        };
        if !policy.rules().is_ok_and(|rules| rules.drills.is_some()) {
            self.files.remove(&Flag::IdentityFile.variable());
        }
        let known = [keys.identities(), keys.recipients()].concat();
        if wanted.is_empty() {
            wanted = if keys.encrypts() { keys.recipients() } else { keys.identities() };
        }
        if wanted.iter().all(|key| known.contains(key)) {
            self.encrypt_to(&wanted);
        } else {
            self.unconfirmed_keys = wanted;
        }
    }

    fn drop_what_needs_encryption(&mut self) {
        self.files.remove(&Flag::IdentityFile.variable());
        self.includes_certificates = false;
    }

    /// Asks about what only the store says. Without a yes, plaintext is not chosen, and `setup` refuses a key on each host.
    pub fn confirm_keys(&mut self, ui: &Ui) {
        let question = "The store says that encryption was turned off. Did you do that?";
        if self.resumes_encryption && ask_yes_or_no(ui, question, Some("no")).unwrap_or(false) {
            self.resumes_encryption = false;
            self.variables.insert(Flag::EncryptTo.variable(), NO_ENCRYPTION.to_owned());
            self.drop_what_needs_encryption();
        }
        let keys = std::mem::take(&mut self.unconfirmed_keys);
        if !keys.is_empty() && confirm_keys(ui, &keys).unwrap_or(false) {
            self.encrypt_to(&keys);
        }
    }

    fn encrypt_to(&mut self, keys: &[String]) {
        if !keys.is_empty() {
            self.variables.insert(Flag::EncryptTo.variable(), keys.join(","));
        }
    }

    /// Replaces the service's login with the one that has worked for the running command, if it has any.
    pub fn with_login(mut self, login: &BTreeMap<String, String>) -> Self {
        if !login.is_empty() {
            self.files.remove(&Flag::PasswordFile.variable());
            self.variables.extend(login.clone());
        }
        self
    }

    /// A command knows the store, but not where the cluster's alerts went.
    pub fn lack_alerts(&self) -> bool {
        self.origin == Origin::Command
    }

    pub(super) fn directories(&self) -> Vec<PathBuf> {
        directories(&self.variables)
    }

    /// The newest backup that the host of these settings has in a directory store. An older one may have been pruned.
    pub(super) async fn newest_backup(
        &self,
        connections: &Hosts,
    ) -> Result<Option<BackupId>, RecoveryError> {
        let directories = self.directories();
        match &self.origin {
            Origin::OtherService(host) if !directories.is_empty() => {
                let current = Self::fetch(&connections.get(Some(host)), host).await?;
                Ok(current.and_then(|current| current.newest_backup))
            }
            _ => Ok(newest_backup(&directories)),
        }
    }

    /// `setup` with these settings. A directory store must have `backup`.
    pub(super) fn command(&self, backup: Option<&BackupId>) -> OwnCommand {
        let existing = match backup {
            Some(id) => format!("{}={id}", Flag::ExistingStore),
            None => Flag::ExistingStore.to_string(),
        };
        let setup = Call::new(["backup", "setup"])
            .with(Flag::Yes)
            .with_value(Flag::Output, "json")
            .with(existing)
            .with(Flag::CopiedSettings)
            .with_if(self.resumes_encryption, Flag::ResumeEncryption)
            .with_if(self.includes_certificates, Flag::IncludeCertificates)
            .with_if(self.removes_webhook, Flag::RemoveWebhook);
        let mut variables = self.variables.clone();
        // A service without a key has chosen plaintext, and the other host may still have a key.
        if self.origin != Origin::Command {
            variables.entry(Flag::EncryptTo.variable()).or_insert_with(|| NO_ENCRYPTION.to_owned());
        }
        OwnCommand { arguments: setup.words, variables, files: self.files.clone() }
    }

    /// The same for a person, whom `setup` asks for the secrets.
    pub(super) fn typed_command(&self) -> Call {
        let mut setup = Call::new(["backup", "setup"]).as_root();
        for flag in ADDRESS {
            let value = self.variables.get(&flag.variable());
            setup = setup.with_each(flag, value.map(|value| printable(value.as_bytes())));
        }
        setup.with(Flag::ExistingStore)
    }

    /// For a plan. `hosts` are those that get the settings.
    pub fn describe(&self, hosts: &str) -> String {
        let origin = match &self.origin {
            Origin::ThisService => "this host's settings and keys".to_owned(),
            Origin::OtherService(host) => format!("{}'s settings and keys", host.host()),
            Origin::Command => "a copy of the keys that this command uses".to_owned(),
        };
        let has_identity = self.files.contains_key(&Flag::IdentityFile.variable());
        let key = if has_identity { ", including the private key" } else { "" };
        // Only the store has said so.
        let is_plaintext =
            self.variables.get(&Flag::EncryptTo.variable()).is_some_and(|it| it == NO_ENCRYPTION);
        let kind = if is_plaintext && self.origin == Origin::Command { "unencrypted " } else { "" };
        let resumed = if self.resumes_encryption { ", and turn encryption on again" } else { "" };
        format!("schedule {kind}backups to {} on {hosts}, with {origin}{key}{resumed}", self.stores)
    }
}

fn directories(variables: &BTreeMap<String, String>) -> Vec<PathBuf> {
    let stores =
        variables.get(&Flag::Store.variable()).and_then(|urls| urls.parse::<StoreList>().ok());
    stores.iter().flat_map(StoreList::directories).cloned().collect()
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
