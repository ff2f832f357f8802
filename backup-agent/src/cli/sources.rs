//! The connection settings that only backups have: `QUORATE_BACKUP_*`, the config file, systemd's credentials and the service.

use std::collections::BTreeMap;
use std::path::Path;

use clap::FromArgMatches;
use quorate_advice::{Flag, Place, VARIABLE_PREFIX, variable_of};
use quorate_backup::system::secret::systemd_credential;
use quorate_context::connection::{
    ConnectionError, ConnectionFlags, Origin, Profiles, Purpose, Service, Sources,
};
use quorate_input::tidy;

use super::service;
use super::settings::{self, FileEntry, Settings, top_level};
use crate::daemon::MembersFile;

/// Completes the sources of a command that is not about backups. It does not complain of a service that it cannot read.
pub fn with_backup_sources(mut sources: Sources) -> Sources {
    let config = std::env::var(Flag::Config.variable()).ok();
    let file = config.and_then(|path| settings::read(Path::new(tidy(&path).value)).ok());
    sources.backup_files = of_file(&file.unwrap_or_default());
    sources.backup_variables = own_variables();
    if sources.origin() == Origin::Host {
        sources.service = read_service();
    }
    sources
}

/// The sources of a backup or recovery command, without the service.
pub(super) fn of_command(settings: &Settings, place: &Place) -> Result<Sources, ConnectionError> {
    // An invalid flag is reported once the whole line is parsed.
    let flags = ConnectionFlags::from_arg_matches(top_level(&settings.typed)).unwrap_or_default();
    if flags.has_secret() {
        return Err(ConnectionError::SecretInArguments);
    }
    let purpose = match settings.command.as_deref() {
        Some("run" | "pod") => Purpose::Daemon,
        _ => Purpose::Backups,
    };
    let mut sources = Sources::new(purpose, flags, &Profiles::default_path(), place)?;
    sources.is_config_typed = settings.is_typed(&Flag::Config.name());
    sources.backup_variables = own_variables();
    sources.backup_files = of_file(settings.file());
    sources.backup_files = sources.backup_files.clone().or(credentials(&sources.given()));
    Ok(sources)
}

fn own_variables() -> ConnectionFlags {
    ConnectionFlags::from_settings(|flag| std::env::var(variable_of(flag)).ok())
}

/// The credentials that systemd has given this process, to complete the `given` settings.
fn credentials(given: &ConnectionFlags) -> ConnectionFlags {
    let mut credentials = ConnectionFlags::default();
    credentials.etcdctl.cacert = systemd_credential("tls-ca");
    if given.etcdctl.cert.is_some() {
        // `tls-key` matches only `tls-cert`.
        credentials.etcdctl.key = systemd_credential("client.key");
    } else {
        credentials.etcdctl.cert = systemd_credential("tls-cert");
        credentials.etcdctl.key = systemd_credential("tls-key");
    }
    if given.lacks_password() {
        credentials.own.password_file = systemd_credential("password");
    }
    credentials
}

fn of_file(file: &[FileEntry]) -> ConnectionFlags {
    let value_of = |flag: &str| Some(file.iter().find(|(key, _)| key == flag)?.1.join(","));
    ConnectionFlags::from_settings(value_of)
}

pub(super) fn read_service() -> Option<Service> {
    let (name, settings) = service::read_any().ok()?;
    Some(of_service(name, &service::variables(&settings).ok()?))
}

/// Merges the service's variables and its config file as the service itself does.
pub(super) fn of_service(name: String, variables: &BTreeMap<String, String>) -> Service {
    let own = |flag: &str| variables.get(&variable_of(flag)).cloned();
    let etcdctls = |flag: &str| {
        variables.get(&variable_of(flag).replace(VARIABLE_PREFIX, "ETCDCTL_")).cloned()
    };
    let sources = Sources {
        purpose: Purpose::Daemon,
        backup_variables: ConnectionFlags::from_settings(own),
        backup_files: of_file(&service::config_file(variables).unwrap_or_default()),
        etcdctl_variables: ConnectionFlags::from_settings(etcdctls),
        ..Sources::default()
    };
    let flags = sources.merge(None);
    let followed = MembersFile::new(&service::spool_dir(), flags.endpoints()).followed();
    Service { name, flags, followed }
}
