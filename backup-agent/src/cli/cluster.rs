//! Connects a backup command to its cluster, which it follows when the members at the service's endpoints are replaced.

use std::path::Path;

use quorate_backup::error::{BackupError, Result};
use quorate_client::{Client, Config, Credentials};
use quorate_context::connection::{Chosen, Connection, ConnectionError, Intent, Origin};

use super::service;
use crate::daemon::MembersFile;

/// Creates a client, which connects on first use.
pub async fn connect(connection: &Connection) -> Result<Client> {
    connect_following(connection, services_members(connection)).await
}

pub async fn connect_following(
    connection: &Connection,
    members: Option<MembersFile>,
) -> Result<Client> {
    let client = Client::connect(config(connection, members).await?).await;
    let hint = "Check --endpoints and the TLS files.";
    client.map_err(|error| BackupError::configuration(error.to_string(), hint))
}

/// The first call chooses the cluster, and logs the choice.
pub async fn config(connection: &Connection, members: Option<MembersFile>) -> Result<Config> {
    let is_first = connection.chosen().is_none();
    let chosen = connection.choose(Intent::Use).await.map_err(convert)?;
    if is_first {
        log_choice(chosen);
    }
    let config = chosen.config().map_err(convert)?;
    Ok(match members {
        Some(members) => Box::pin(members.extend(config)).await,
        None => config,
    })
}

fn log_choice(chosen: &Chosen) {
    if chosen.origin == Origin::EtcdctlVariables {
        tracing::info!("using {}", chosen.describe());
    }
    for note in &chosen.target.notes {
        if chosen.target.is_doubtful {
            tracing::warn!("{note}");
        } else {
            tracing::info!("{note}");
        }
    }
}

/// Where an agent with this spool directory remembers the members. `None` if no endpoints are set.
pub fn members_file(connection: &Connection, spool_dir: &Path) -> Option<MembersFile> {
    let endpoints = connection.flags().endpoints();
    (!endpoints.is_empty()).then(|| MembersFile::new(spool_dir, endpoints))
}

/// `None` unless the endpoints are the service's. Those that a command names mean exactly those hosts.
fn services_members(connection: &Connection) -> Option<MembersFile> {
    match connection.origin() {
        Origin::Service | Origin::BackupSettings => members_file(connection, &service::spool_dir()),
        Origin::Flags | Origin::Profile | Origin::EtcdctlVariables | Origin::Host => None,
    }
}

/// The login for a temporary server, which accepts no client certificate.
pub fn password_credentials(connection: &Connection) -> Result<Option<Credentials>> {
    let own = connection.flags().credentials().map_err(convert)?;
    let in_shell = connection.sources().etcdctl_variables.credentials().ok().flatten();
    Ok(own.or(in_shell).filter(|login| matches!(login, Credentials::Password { .. })))
}

pub fn convert(error: ConnectionError) -> BackupError {
    let what = error.to_string();
    let hint = error.hint().unwrap_or_else(|| "Check the connection flags.".into());
    match error {
        ConnectionError::Unidentified { .. } => BackupError::Cluster { what },
        _ if error.is_refusal() => BackupError::refused(what, hint),
        _ => BackupError::configuration(what, hint),
    }
}
