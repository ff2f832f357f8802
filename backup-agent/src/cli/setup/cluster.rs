//! Finds the cluster, and checks that the agent may back it up.

use std::path::{Path, PathBuf};

use quorate_advice::Flag;
use quorate_backup::backup::local_member::LocalMember;
use quorate_backup::backup::{StatusSurvey, v2_keys};
use quorate_backup::error::{BackupError, Result};
use quorate_client::{Client, Config, Credentials};
use quorate_context::connection::{Connection, ConnectionFlags, Intent, Purpose, Sources};
use quorate_host::installation::Server;

use super::dialogue::Dialogue;
use crate::cli::cluster::{self, convert};
use crate::cli::service::on_host;

const ADDRESS_FLAGS: [Flag; 4] = [Flag::Endpoints, Flag::Cacert, Flag::Cert, Flag::Key];

/// Finds a cluster that allows backups, and records how to connect to it. Prompts only if detection and the current
/// settings do not lead to a usable cluster.
pub(super) async fn configure(dialogue: &mut Dialogue) -> Result<()> {
    let names_store = dialogue.given.get(Flag::Store).is_some();
    dialogue.connection.require_same_as_service(names_store).await.map_err(convert)?;
    loop {
        let client = match connect_and_save(dialogue).await {
            Ok(client) => client,
            Err(error) if error.needs_credentials() => {
                ask_credentials(dialogue, error)?;
                continue;
            }
            Err(error) => {
                dialogue.retry(error, &ADDRESS_FLAGS)?;
                ask_address(dialogue)?;
                continue;
            }
        };
        // Like a snapshot, this request needs the root role if authentication is enabled.
        let Err(error) = client.auth().user_list().await else { return Ok(()) };
        let what = format!("the cluster does not allow a backup: {}", error.message());
        let hint = "A backup needs a quorum, and a user with the root role: set --user and --password-file.";
        ask_credentials(dialogue, BackupError::refused(what, hint))?;
    }
}

/// Returns `error` if prompts are disabled.
fn ask_credentials(dialogue: &mut Dialogue, error: BackupError) -> Result<()> {
    dialogue.retry(error, &[Flag::User])?;
    dialogue.ask(Flag::User, "User with the root role", Some("root"))?;
    if dialogue.settings.get(Flag::User).is_some() {
        let password = dialogue.report.ui.ask_secret("Password").ok_or(BackupError::Cancelled)?;
        dialogue.set_secret(Flag::PasswordFile, &password)?;
    }
    Ok(())
}

fn ask_address(dialogue: &mut Dialogue) -> Result<()> {
    dialogue.ask(Flag::Endpoints, "Client URLs of the cluster, comma-separated", None)?;
    if dialogue.settings.get(Flag::Endpoints).is_some_and(|urls| !urls.starts_with("http://")) {
        dialogue.ask(Flag::Cacert, "CA file", Some("none"))?;
        dialogue.ask(Flag::Cert, "Client certificate file", Some("none"))?;
        match dialogue.settings.get(Flag::Cert) {
            Some(_) => dialogue.ask(Flag::Key, "Client key file", None)?,
            None => dialogue.settings.set(Flag::Key, ""),
        }
    }
    Ok(())
}

/// The settings so far, as the service will read them. They are saved, so the default endpoint is never used: anyone can listen there.
fn connection(dialogue: &Dialogue) -> Result<Connection> {
    let shell = dialogue.connection.sources();
    let mut password = ConnectionFlags::default();
    password.etcdctl.password.clone_from(&shell.backup_variables.etcdctl.password);
    let mut sources = Sources {
        purpose: Purpose::Daemon,
        backup_variables: dialogue.settings.parse()?,
        backup_files: password,
        etcdctl_variables: shell.shell_variables(),
        ..Sources::default()
    };
    if !sources.merge(None).names_cluster() {
        sources.backup_variables.own.local = Some(true);
    }
    Connection::new(sources).map_err(convert)
}

/// Connects, and records what worked in the settings.
async fn connect_and_save(dialogue: &mut Dialogue) -> Result<Client> {
    let connection = connection(dialogue)?;
    let flags = connection.flags();
    let target = &connection.choose(Intent::Use).await.map_err(convert)?.target;
    // For a detected member, the first note only names that member, so it needs `-v`. Other notes always print.
    let (choice, doubts) = target.notes.split_at(usize::from(target.member.is_some()));
    choice.iter().for_each(|note| dialogue.report.detail(note));
    doubts.iter().for_each(|note| dialogue.report.line(note));
    let mounts = target.member.iter().flat_map(|member| &member.mounts);
    let container_roots = mounts.filter(|mount| mount.container == Path::new("/"));
    let mut container_dirs = vec![on_host("/proc")];
    container_dirs.extend(container_roots.map(|mount| mount.host.clone()));
    let is_saved = dialogue.given.get(Flag::Endpoints).is_none() && !flags.is_local();
    let members = if is_saved {
        cluster::members_file(&connection, &crate::cli::service::spool_dir())
    } else {
        None
    };
    let config = cluster::config(&connection, members).await?;
    reject_temporary_files(&config, &container_dirs)?;
    let client = Client::connect(config.clone()).await;
    let client = client.map_err(|error| BackupError::request(error.to_string(), &error))?;
    let survey = StatusSurvey::make(&client).await?;
    dialogue.member = LocalMember::detect(&survey).await;
    dialogue.server = survey.states.first().map_or(Server::Unknown, |state| state.server);
    let (responding, all) = (survey.states.len(), survey.members.len());
    let id = survey.states.first().map(|state| state.cluster_id.to_string()).unwrap_or_default();
    dialogue.report.line(match survey.states.iter().any(|state| state.is_proxy()) {
        true => format!("Found cluster {id} behind a gRPC proxy."),
        false => format!("Found cluster {id}: {responding} of {all} members respond."),
    });
    dialogue.report.cluster_id = id;
    dialogue.report.members.clone_from(&survey.members);
    dialogue.report.member = dialogue.member.as_ref().map(|member| member.name().to_owned());
    // The service may have followed the cluster to other members.
    let keeps_endpoints =
        dialogue.settings.get(Flag::Endpoints).is_some() && config.endpoints == flags.endpoints();
    let is_kept = |url: &String| keeps_endpoints && config.endpoints.contains(url);
    for (url, _) in survey.silent.iter().filter(|(url, _)| is_kept(url)) {
        dialogue.report.line(format!(
            "! {url} does not respond. If its member is gone, pass the current --endpoints"
        ));
    }
    dialogue.has_v2_keys = v2_keys::are_served(&config, &survey).await == Some(true);
    // With all members listed, backups continue while this host's member is down.
    let endpoints = match keeps_endpoints {
        true => config.endpoints.clone(),
        false => survey.states.into_iter().map(|state| state.endpoint).collect(),
    };
    save_connection(dialogue, Config { endpoints, ..config })?;
    Ok(client)
}

/// Rejects TLS files under `directories`, which are paths into a running container. The service would lose those files
/// when the container is replaced.
fn reject_temporary_files(config: &Config, directories: &[PathBuf]) -> Result<()> {
    let mut files = config.tls.iter().flat_map(|tls| [&tls.ca, &tls.cert, &tls.key]).flatten();
    let is_temporary = |file: &&PathBuf| directories.iter().any(|parent| file.starts_with(parent));
    let Some(file) = files.find(is_temporary).map(|file| file.display()) else { return Ok(()) };
    Err(BackupError::configuration(
        format!("the service cannot use {file}: it exists only while the container runs"),
        "Copy the CA, the client certificate and its key to the host, and name the copies with --cacert, --cert and --key.",
    ))
}

fn save_connection(dialogue: &mut Dialogue, config: Config) -> Result<()> {
    let tls = config.tls.unwrap_or_default();
    dialogue.settings.set(Flag::Endpoints, config.endpoints.join(","));
    dialogue.report.endpoints = config.endpoints;
    // The endpoints replace these.
    dialogue.settings.unset(&[Flag::Local, Flag::DiscoverySrv]);
    if tls.skip_verify {
        dialogue.settings.set(Flag::InsecureSkipTlsVerify, "true");
    }
    for (flag, file) in [(Flag::Cacert, tls.ca), (Flag::Cert, tls.cert), (Flag::Key, tls.key)] {
        dialogue.settings.set_path(flag, file.as_deref());
    }
    if let Some(Credentials::Password { user, password }) = config.credentials {
        dialogue.settings.set(Flag::User, user);
        dialogue.set_secret(Flag::PasswordFile, &password)?;
    }
    Ok(())
}
