//! Implements `Operator`, through which a recovery asks questions and gets its credentials and its store. The answers
//! come from prompts on the terminal, or from flags.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use quorate_advice::text::printable;
use quorate_advice::{Flag, GivenFlag, Person, Place};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::catalogue::lease_watch::LeaseWatch;
use quorate_backup::cluster_policy::Policy;
use quorate_backup::error::BackupError;
use quorate_backup::format::encryption::Keys;
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::store::S3Options;
use quorate_client::{Config, Credentials};
use quorate_context::connection::Connection;
use quorate_context::{Context, Ui};
use quorate_control::ssh::Destination;
use quorate_control::{Host, Hosts};
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::{Access, Operator, Store, keep_encrypting};

use super::borrowed_store::{BorrowedStore, CHECK_TIMEOUT};
use crate::cli::flags::OptionalStoreFlags;
use crate::cli::setup::BackupSettings;

/// Makes printed commands have this flag of the store. `None` removes it.
pub fn repeat_flag(place: &mut Place, setting: Flag, value: Option<String>) {
    place.flags.store.retain(|flag| flag.name != setting.name());
    place.flags.store.extend(value.map(|value| typed_flag(setting, value)));
}

pub fn typed_flag(setting: Flag, value: String) -> GivenFlag {
    GivenFlag { name: setting.name(), value, is_supplied: false }
}

pub struct Terminal {
    pub ui: Ui,
    pub connection: Connection,
    /// The store's settings before any answer.
    given_settings: Vec<(Flag, String)>,
    store: RefCell<Option<OptionalStoreFlags>>,
    /// The URL that replaced the configured store when one was last opened. A run that is resumed may have typed it.
    pub typed_store: RefCell<Option<String>>,
    /// Stands in for `store`, until the operator types a URL.
    borrowed: RefCell<Option<BorrowedStore>>,
    /// Set by `--yes`.
    is_confirmed: bool,
    typed_credentials: RefCell<Option<Credentials>>,
    /// A private key that replaces the configured one.
    typed_key: RefCell<Option<String>>,
    hosts: RefCell<Option<Hosts>>,
    leases: LeaseWatch,
    /// What has been said, so that a new round of planning does not repeat it.
    notified: RefCell<BTreeSet<String>>,
    launched: Instant,
}

impl Terminal {
    pub fn new(context: &Context, store: Option<&OptionalStoreFlags>, yes: bool) -> Self {
        Self {
            ui: context.ui.clone(),
            connection: context.connection.clone(),
            given_settings: store.map(OptionalStoreFlags::shared_settings).unwrap_or_default(),
            store: RefCell::new(store.cloned()),
            typed_store: RefCell::default(),
            borrowed: RefCell::default(),
            is_confirmed: yes,
            typed_credentials: RefCell::default(),
            typed_key: RefCell::default(),
            hosts: RefCell::default(),
            leases: LeaseWatch::default(),
            notified: RefCell::default(),
            launched: Instant::now(),
        }
    }

    /// The time since the command began, less the time spent on questions.
    pub fn time_worked(&self) -> Duration {
        self.launched.elapsed().saturating_sub(self.ui.time_waited())
    }

    /// Asks for the credentials that [`Operator::access`] returns from then on. `None` if the operator leaves.
    pub fn ask_for_credentials(&self) -> Option<()> {
        let user = self.ui.ask_or_leave("User with the root role, or q to quit", Some("root"))?;
        let password = self.ui.ask_secret("Password")?;
        self.typed_credentials.replace(Some(Credentials::Password { user, password }));
        Some(())
    }

    /// `text` is that of an identity file.
    pub fn use_private_key(&self, text: String) {
        self.typed_key.replace(Some(text));
    }

    /// The store's flags with the answers so far. `url` replaces the configured store.
    pub fn store_flags(&self, url: Option<&str>) -> Result<Option<OptionalStoreFlags>> {
        if let (None, Some(borrowed)) = (url, &*self.borrowed.borrow()) {
            return Ok(Some(borrowed.flags.clone()));
        }
        let Some(mut flags) = self.store.borrow().clone() else { return Ok(None) };
        url.iter().try_for_each(|url| flags.set(url))?;
        Ok(Some(flags))
    }

    /// Reaches buckets in this way for the rest of the command.
    pub fn use_store_access(&self, options: S3Options) {
        if let Some(borrowed) = &mut *self.borrowed.borrow_mut() {
            borrowed.flags.set_access(options);
        } else if let Some(store) = &mut *self.store.borrow_mut() {
            store.set_access(options);
        }
    }

    /// Those of this host's service, of the host whose store this command uses, or else of this command's store.
    pub async fn backup_settings(&self, cluster_id: &str) -> Result<Option<BackupSettings>> {
        let borrowed = || self.borrowed.borrow().as_ref().map(|borrowed| borrowed.settings.clone());
        if let Some(settings) = BackupSettings::of_this_host()?.or_else(borrowed) {
            return Ok(Some(settings));
        }
        let Some(mut settings) = BackupSettings::of_command(self.store_variables().await)? else {
            return Ok(None);
        };
        if let Some(text) = self.typed_key.borrow().clone() {
            settings.files.insert(Flag::IdentityFile.variable(), text);
        }
        // A slow store must not hold up a recovery. `setup` then decides on each host, and refuses what it cannot verify.
        let followed = Box::pin(self.follow_store(&mut settings, cluster_id));
        _ = tokio::time::timeout(CHECK_TIMEOUT, followed).await;
        Ok(Some(settings))
    }

    /// Adds what only the store knows of the lost hosts' settings.
    async fn follow_store(&self, settings: &mut BackupSettings, cluster_id: &str) -> Result<()> {
        let Some(flags) = self.store_flags(self.typed_store.borrow().as_deref())? else {
            return Ok(());
        };
        let Some(store) = flags.open().await? else { return Ok(()) };
        let catalogue = Catalogue::read(store.as_ref()).await?;
        if !catalogue.is_empty() {
            let keys = self.keys()?;
            let mut policy = Policy::read(store.as_ref(), &catalogue, cluster_id).await?;
            settings.resumes_encryption = keep_encrypting(&mut policy, &catalogue, &keys)?;
            settings.includes_certificates =
                catalogue.backups.iter().any(|backup| backup.included.is_some());
            settings.follow(&policy, &keys);
        }
        Ok(())
    }

    /// Gives the settings this command's login, and the keys that the operator confirms.
    pub fn complete(&self, mut settings: BackupSettings) -> Result<BackupSettings> {
        if self.is_present() {
            settings.confirm_keys(&self.ui);
        }
        Ok(settings.with_login(&self.login_variables()?))
    }

    /// The variables with the cluster's user and password. Each host finds its own TLS files.
    pub fn login_variables(&self) -> Result<BTreeMap<String, String>> {
        Ok(match self.access(Vec::new())?.credentials {
            Some(Credentials::Password { user, password }) => {
                [(Flag::User.variable(), user), (Flag::Password.variable(), password)].into()
            }
            Some(Credentials::Token(_)) | None => BTreeMap::new(),
        })
    }

    /// Whether a store is configured, typed or borrowed.
    pub fn has_store(&self) -> bool {
        let flags = self.store_flags(self.typed_store.borrow().as_deref()).ok().flatten();
        flags.is_some_and(|flags| flags.is_set())
    }

    /// The answers about the bucket, as `--flag=value`. Keys have no flag.
    pub fn store_answers(&self) -> Vec<String> {
        let changed = self.changed_store_settings().into_iter();
        changed.filter_map(|(flag, value)| Some(format!("{flag}={}", value?))).collect()
    }

    /// Makes the commands that are printed for `place` repeat the typed store, and the answers about it.
    pub fn repeat_store_answers(&self, place: &mut Place) {
        let typed = self.typed_store.borrow().clone().map(|url| (Flag::Store, Some(url)));
        for (name, value) in typed.into_iter().chain(self.changed_store_settings()) {
            repeat_flag(place, name, value);
        }
    }

    /// `None` stands for a flag that an answer has unset.
    fn changed_store_settings(&self) -> Vec<(Flag, Option<String>)> {
        let given = &self.given_settings;
        let current = self.store.borrow().as_ref().map(OptionalStoreFlags::shared_settings);
        let current = current.unwrap_or_default();
        let unset = given.iter().filter(|(flag, _)| current.iter().all(|(own, _)| own != flag));
        let set = current.iter().filter(|setting| !given.contains(setting));
        let set = set.map(|(flag, value)| (*flag, Some(value.clone())));
        unset.map(|(flag, _)| (*flag, None)).chain(set).collect()
    }

    /// The environment in which `setup` on another host uses this command's store.
    ///
    /// It includes the S3 keys, unless they expire or come from a role, so it must stay out of arguments
    /// and logs. A directory, a CA file or the private key is named by its path on this host.
    async fn store_variables(&self) -> BTreeMap<String, String> {
        let Ok(Some(mut flags)) = self.store_flags(self.typed_store.borrow().as_deref()) else {
            return BTreeMap::new();
        };
        let mut keys = None;
        if flags.buckets().next().is_some()
            && let Ok(options) = flags.effective_s3_options().await
        {
            keys = options.access_keys().await.ok().flatten();
            flags.set_access(options);
        }
        let settings = flags.shared_settings().into_iter();
        let mut variables =
            BTreeMap::from_iter(settings.map(|(flag, value)| (flag.variable(), value)));
        if let Some(file) = flags.identity_file() {
            variables.insert(Flag::IdentityFile.variable(), file.display().to_string());
        }
        if let Some(keys) = keys {
            variables.insert("AWS_ACCESS_KEY_ID".to_owned(), keys.id);
            variables.insert("AWS_SECRET_ACCESS_KEY".to_owned(), keys.secret);
        }
        variables
    }

    /// Asks for the cluster's ID. A typo does not cancel the plan: the question is repeated.
    pub fn confirm(&self, cluster_id: &str) -> Result<()> {
        self.confirm_with("", cluster_id)
    }

    /// Asks for the cluster's ID after `prefix`.
    pub fn confirm_with(&self, prefix: &str, cluster_id: &str) -> Result<()> {
        let ui = &self.ui;
        if self.is_confirmed {
            return Ok(());
        }
        if !ui.is_interactive() {
            let hint = "Review the plan with --dry-run, then add --yes.";
            return Err(RecoveryError::refused("cannot ask for confirmation: no terminal", hint));
        }
        // A snapshot file does not record its cluster.
        let id = if is_imported(cluster_id) { "recover" } else { cluster_id };
        let word = format!("{prefix}{}", quorate_advice::text::short_id(id));
        loop {
            let answer = ui
                .ask(&format!("Type {word} to continue, or no to cancel"), None)
                .ok_or(BackupError::Cancelled)?;
            match quorate_input::tidy(&answer).value.to_lowercase().as_str() {
                typed if typed == word || typed.strip_prefix(prefix) == Some(cluster_id) => {
                    return Ok(());
                }
                "n" | "no" | "q" | "quit" | "cancel" => return Err(BackupError::Cancelled.into()),
                _ => ui.note(format!("{answer:?} does not match.")),
            }
        }
    }
}

#[async_trait(?Send)]
impl Operator for Terminal {
    fn is_present(&self) -> bool {
        self.ui.is_interactive() && !self.is_confirmed
    }

    fn notify(&self, sentence: &str) {
        if self.notified.borrow_mut().insert(sentence.to_owned()) {
            self.ui.note(sentence);
        }
    }

    fn access(&self, urls: Vec<String>) -> Result<Access> {
        let Config { tls, credentials, dial_timeout, .. } =
            self.connection.flags().config(urls).map_err(crate::cli::cluster::convert)?;
        let credentials = self.typed_credentials.borrow().clone().or(credentials);
        Ok(Access { tls, credentials, dial_timeout })
    }

    fn hosts(&self, config: Option<PathBuf>) -> Hosts {
        let mut hosts = self.hosts.borrow_mut();
        hosts.take_if(|open| open.ssh_config() != config.as_deref());
        let person = self.ui.is_interactive().then(|| Arc::new(self.ui.clone()) as Arc<dyn Person>);
        hosts.get_or_insert_with(|| Hosts::new(config, person)).clone()
    }

    fn leases(&self) -> LeaseWatch {
        self.leases.clone()
    }

    fn keys(&self) -> Result<Keys> {
        let own = self.store.borrow().as_ref().map(OptionalStoreFlags::keys).transpose()?;
        let own = own.filter(|keys| keys.encrypts() || keys.decrypts());
        let borrowed = self.borrowed.borrow().as_ref().map(|borrowed| borrowed.keys.clone());
        let keys = own.or(borrowed).unwrap_or_default();
        let typed = self.typed_key.borrow().as_ref().and_then(|text| keys.with_identities(text));
        Ok(typed.unwrap_or(keys))
    }

    async fn borrow_store(&self, host: &Host, destination: &Destination) -> Result<Vec<GivenFlag>> {
        if !self.has_store()
            && let Some(settings) = BackupSettings::fetch(host, destination).await?
        {
            let notice =
                format!("using the backup store of {}, {}", destination.host(), settings.stores);
            self.borrowed.replace(Some(Box::pin(BorrowedStore::open(settings)).await?));
            self.notify(&printable(notice.as_bytes()));
        }
        let borrowed = self.borrowed.borrow();
        let settings = borrowed.iter().flat_map(|borrowed| borrowed.flags.shared_settings());
        // The CA file is a temporary copy.
        let lasting = settings.filter(|(name, _)| *name != Flag::S3Cacert);
        Ok(lasting.map(|(setting, value)| typed_flag(setting, value)).collect())
    }

    async fn open_store(&self, url: Option<&str>, must_exist: bool) -> Result<Store> {
        let Some(flags) = self.store_flags(url)? else { return Ok(None) };
        self.typed_store.replace(url.map(str::to_owned));
        self.borrowed.borrow_mut().take_if(|_| url.is_some());
        if let Some(missing) = flags.directories().find(|path| must_exist && !path.exists()) {
            return Err(RecoveryError::refused(
                format!("the directory {} does not exist", missing.display()),
                "Mount its volume, or correct --store. To continue without the store, add --no-store.",
            ));
        }
        Ok(flags.open().await?)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use quorate_backup::store::AccessKeys;

    use super::*;

    #[derive(Parser)]
    struct Given {
        #[command(flatten)]
        store: OptionalStoreFlags,
    }

    #[tokio::test]
    async fn typed_keys_become_variables_but_never_flags() {
        let given =
            Given::parse_from(["recover", "--store=s3://b/p?keep-last=3", "--s3-region=old"]);
        let terminal = Terminal::new(&Context::default(), Some(&given.store), false);
        assert!(terminal.store_answers().is_empty());
        terminal.use_store_access(S3Options {
            endpoint: Some("http://s3.test".into()),
            typed_keys: Some(AccessKeys { id: "the-id".into(), secret: "the-secret".into() }),
            ..S3Options::default()
        });
        assert_eq!(terminal.store_answers(), ["--s3-endpoint=http://s3.test"]);
        assert!(!format!("{:?}", terminal.store).contains("the-secret"));

        let mut place = Place::default();
        place.flags.store.push(typed_flag(Flag::S3Region, "old".into()));
        terminal.repeat_store_answers(&mut place);
        assert_eq!(place.flags.store, [typed_flag(Flag::S3Endpoint, "http://s3.test".into())]);

        let variables = terminal.store_variables().await;
        for (name, value) in [
            ("QUORATE_BACKUP_STORE", "s3://b/p?keep-last=3"),
            ("QUORATE_BACKUP_S3_ENDPOINT", "http://s3.test"),
            ("AWS_SECRET_ACCESS_KEY", "the-secret"),
        ] {
            assert_eq!(variables[name], value);
        }
    }
}
