//! The settings that `setup` collects. Flags and variables override the installed service's settings, and answers to prompts override both.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Args, Command};
use quorate_advice::{Flag, variable_of};
use quorate_backup::cluster_policy::{PolicySettings, SETTINGS};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::encryption::NO_ENCRYPTION;
use quorate_backup::policy::is_off;
use quorate_backup::store::{StoreList, StoreLocation};
use quorate_context::connection::ConnectionFlags;
use quorate_host::installation::ServiceSettings;
use quorate_host::installation::syntax::parse_environment_file;

use crate::cli::logs;
use crate::cli::run::RunSettings;
use crate::cli::service::{self, SETTINGS_FILE, UNIT, on_host};
use crate::cli::variables::clean;

pub(super) const TEMPLATE: &str =
    include_str!("../../../../packaging/agent/quorate-backup-agent.default");

/// The names of all flags that `setup` saves.
pub(super) fn flags() -> Vec<String> {
    let command = RunSettings::augment_args(Command::new("run"));
    let own = command.get_arguments().filter_map(|arg| arg.get_long());
    // Of the global flags, only those of the log affect `run`.
    let own = own.map(str::to_owned).chain(logs::FLAGS.map(Flag::name));
    ConnectionFlags::saved_names().into_iter().chain(own).collect()
}

/// Whether the value turns its flag off. A host saves no such value, because earlier releases reject most of them.
pub(super) fn turns_off(flag: Flag, value: &str) -> bool {
    match flag {
        Flag::DeltaEvery | Flag::DrillSchedule | Flag::DefragSchedule => is_off(value),
        Flag::KeepWithin => value.trim().eq_ignore_ascii_case("off"),
        Flag::EncryptTo => value.trim().eq_ignore_ascii_case(NO_ENCRYPTION),
        Flag::ObjectLockDays => value.trim() == "0",
        _ => false,
    }
}

/// The installed service. Until it has a settings file, the template stands in for that.
pub(super) fn read_service() -> Result<ServiceSettings> {
    let mut service = service::read().map_err(|problem| {
        BackupError::refused(problem.to_string(), "Fix this, then run setup again with sudo.")
    })?;
    if !on_host(SETTINGS_FILE).exists() {
        let defaults = parse_environment_file(TEMPLATE).into_iter();
        service.environment.extend(defaults.map(|default| (default.name, default.value)));
    }
    Ok(service)
}

/// Values by flag name. A secret is represented by the file that holds it.
#[derive(Clone, Debug, Default)]
pub struct Settings(BTreeMap<String, String>);

impl Settings {
    pub fn of_service(service: &ServiceSettings) -> Result<Settings> {
        let variables = service::own_variables(service)?;
        let has_flags = service.command.iter().any(|word| word.starts_with("--"));
        if has_flags || variables.contains_key(&Flag::Config.variable()) {
            return Err(BackupError::refused(
                format!("{UNIT} has flags or a config file, but setup edits only {SETTINGS_FILE}"),
                format!(
                    "Change the settings by hand. `systemctl cat {UNIT}` shows where they are."
                ),
            ));
        }
        Ok(Self::of_variables(&variables))
    }

    pub fn of_variables(variables: &BTreeMap<String, String>) -> Settings {
        let value =
            |flag: String| variables.get(&variable_of(&flag)).map(|value| (flag, value.clone()));
        Settings(flags().into_iter().filter_map(value).collect())
    }

    pub fn get(&self, flag: Flag) -> Option<&str> {
        self.get_by_name(&flag.name())
    }

    /// For a name that comes from the tree.
    pub fn get_by_name(&self, flag: &str) -> Option<&str> {
        self.0.get(flag).map(String::as_str)
    }

    /// An empty value unsets the flag.
    pub fn set(&mut self, flag: Flag, value: impl Into<String>) {
        self.set_by_name(&flag.name(), value);
    }

    pub fn set_by_name(&mut self, flag: &str, value: impl Into<String>) {
        match value.into() {
            value if value.is_empty() => self.0.remove(flag),
            value => self.0.insert(flag.to_owned(), value),
        };
    }

    pub fn unset(&mut self, flags: &[Flag]) {
        for flag in flags {
            self.set(*flag, "");
        }
    }

    pub(super) fn unset_what_is_off(&mut self) {
        for flag in SETTINGS.into_iter().chain([Flag::DefragSchedule]) {
            if self.get(flag).is_some_and(|value| turns_off(flag, value)) {
                self.set(flag, "");
            }
        }
    }

    pub fn set_path(&mut self, flag: Flag, path: Option<&Path>) {
        let absolute = path.and_then(|path| std::path::absolute(path).ok());
        self.set(flag, absolute.unwrap_or_default().display().to_string());
    }

    /// Those that belong to the cluster's policy.
    pub fn policy(&self) -> Result<PolicySettings> {
        PolicySettings::of(self.0.iter().map(|(name, value)| (name.as_str(), value.as_str())))
    }

    /// Where the stores are. Empty if their URLs are invalid.
    pub fn locations(&self) -> Vec<StoreLocation> {
        let stores = self.get(Flag::Store).and_then(|urls| urls.parse::<StoreList>().ok());
        stores.into_iter().flat_map(|stores| stores.0).map(|store| store.location).collect()
    }

    /// Parses all settings, as the service will.
    pub fn run(&self) -> Result<RunSettings> {
        let mut run: RunSettings = self.parse()?;
        run.declared = self.policy()?;
        Ok(run)
    }

    /// Parses a group of flags from the settings, as the service will.
    pub fn parse<T: Args>(&self) -> Result<T> {
        let command = T::augment_args(Command::new("setup").no_binary_name(true));
        let command = command.mut_args(|arg| arg.env(None::<&str>));
        let words = command.get_arguments().filter_map(|arg| {
            let flag = arg.get_long()?;
            Some(format!("--{flag}={}", clean(arg, self.get_by_name(flag)?)))
        });
        let words = Vec::from_iter(words);
        let parsed =
            command.try_get_matches_from(words).and_then(|matches| T::from_arg_matches(&matches));
        parsed.map_err(|error| {
            let text = error.to_string();
            let first = text.split("\n\n").next().unwrap_or_default();
            BackupError::configuration(first.trim_start_matches("error: "), "Correct the value.")
        })
    }
}
