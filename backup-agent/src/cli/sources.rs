//! The connection settings that only backups have: `QUORATE_BACKUP_*`, the config file, systemd's credentials and the service.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_advice::{Flag, VARIABLE_PREFIX, variable_of};
use quorate_backup::system::secret::systemd_credential;
use quorate_context::connection::{ConnectionFlags, Origin, Purpose, Service, Sources};
use quorate_input::tidy;

use super::service;
use super::settings::{self, FileEntry};
use crate::daemon::MembersFile;

/// Completes the sources of a command that is not about backups. It does not complain of a service that it cannot read.
pub fn with_backup_sources(sources: Sources) -> Sources {
    let config = std::env::var(Flag::Config.variable()).ok();
    let file = config.and_then(|path| settings::read(Path::new(tidy(&path).value)).ok());
    let backup_files = of_file(&file.unwrap_or_default());
    let sources = Sources { backup_files, ..with_own_variables(sources) };
    if sources.origin() != Origin::Host {
        return sources;
    }
    Sources { service: read_service(), ..sources }
}

pub(super) fn with_own_variables(sources: Sources) -> Sources {
    let value_of = |flag: &str| std::env::var(variable_of(flag)).ok();
    Sources { backup_variables: ConnectionFlags::from_settings(value_of), ..sources }
}

/// Adds the config file, and below it the credentials that systemd has given this process.
pub(super) fn with_files(sources: Sources, file: &[FileEntry]) -> Sources {
    let sources = Sources { backup_files: of_file(file), ..sources };
    let given = sources.given();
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
    Sources { backup_files: sources.backup_files.clone().or(credentials), ..sources }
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
    let of_etcdctl = |flag: &str| variable_of(flag).replace(VARIABLE_PREFIX, "ETCDCTL_");
    let file = variables.get(&Flag::Config.variable()).map(|file| settings::read(Path::new(file)));
    let sources = Sources {
        purpose: Purpose::Daemon,
        backup_variables: ConnectionFlags::from_settings(|it| {
            variables.get(&variable_of(it)).cloned()
        }),
        backup_files: of_file(&file.and_then(Result::ok).unwrap_or_default()),
        etcdctl_variables: ConnectionFlags::from_settings(|it| {
            variables.get(&of_etcdctl(it)).cloned()
        }),
        ..Sources::default()
    };
    let flags = sources.merge(None);
    let followed = MembersFile::new(&service::spool_dir(), flags.endpoints()).followed();
    Service { name, flags, followed }
}
