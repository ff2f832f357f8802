//! Decides whether the installed service's settings apply to a command, or to a store that the dashboard reads.
//!
//! The service counts only if neither a store nor a config file is named, because its retention rules and keys belong to its own
//! store. That store is used only with the service's cluster, and its S3 keys only with its S3 endpoint.

use std::collections::BTreeMap;

use clap::{Command, FromArgMatches};
use quorate_advice::{Flag, variable_of};
use quorate_backup::error::Result;
use quorate_context::Ui;
use quorate_context::connection::{Connection, ConnectionFlags, Purpose, Sources};

use super::cluster::convert;
use super::recover::RecoverCommand;
use super::saved_access::is_same_endpoint;
use super::service::{self, UNIT};
use super::settings::Settings;
use super::{logs, sources};

/// Either one turns the service's settings off.
const STORE_FLAGS: [Flag; 2] = [Flag::Store, Flag::Config];

/// Whether the operator is told of the decision. The dashboard owns its terminal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Notes {
    Shown,
    Hidden,
}

/// Builds the connection, and adds the service's settings where they apply. Also returns the variables that come with them.
pub async fn merge_service(
    tree: &Command,
    settings: &mut Settings,
    mut sources: Sources,
    ui: &Ui,
    notes: Notes,
) -> Result<(Connection, BTreeMap<String, String>)> {
    let note = |line: String| {
        if notes == Notes::Shown {
            ui.note(line);
        }
    };
    if !may_use_service(tree, settings) {
        if sources.purpose != Purpose::Daemon {
            sources.service = sources::read_service();
        }
        return Ok((Connection::new(sources).map_err(convert)?, BTreeMap::new()));
    }
    let (name, service) = match service::read_any() {
        Ok(found) => found,
        Err(problem) => {
            note(format!("warning: the settings of {UNIT} are not used: {problem}"));
            return Ok((Connection::new(sources).map_err(convert)?, BTreeMap::new()));
        }
    };
    let variables = service::variables(&service).map_err(service::suggest_sudo)?;
    sources.service = Some(sources::of_service(name.clone(), &variables));
    let mut connection = Connection::new(sources).map_err(convert)?;
    if !STORE_FLAGS.into_iter().any(|flag| variables.contains_key(&flag.variable())) {
        return Ok((connection, BTreeMap::new()));
    }
    // These work on this host's member, whose cluster is the service's.
    if matches!(settings.command.as_deref(), Some("recover" | "rejoin")) {
        connection.use_service();
    } else if let Err(reason) = Box::pin(connection.join_service()).await {
        note(format!("not using the store of {name}: {reason}"));
        return Ok((connection, BTreeMap::new()));
    }
    if !settings.values(Flag::LogLevel).iter().any(|level| level == "warn" || level == "error") {
        note(format!("using the settings of {name}"));
    }
    let mut variables = for_this_command(variables, settings, ui);
    if connection.service_in_use().is_none() {
        variables.retain(|name, _| !name.starts_with("ETCDCTL_"));
    }
    settings.add_service(&variables, tree)?;
    Ok((connection, variables))
}

fn may_use_service(tree: &Command, settings: &Settings) -> bool {
    let is_named = |flag: Flag| settings.is_given(flag) || service::is_set(&flag.variable());
    if STORE_FLAGS.into_iter().any(is_named) {
        return false;
    }
    match settings.command.as_deref() {
        // It writes the service's settings, and so merges them itself.
        Some("setup") => false,
        // It has no store, but needs the service's login.
        Some("rejoin") => true,
        Some("recover") => {
            let matches = settings.parse(tree.clone().ignore_errors(true)).unwrap_or_default();
            let parsed = matches.subcommand().map(|(_, it)| RecoverCommand::from_arg_matches(it));
            parsed.and_then(Result::ok).is_none_or(|recover| recover.may_use_service_store())
        }
        _ => settings.has_flag(Flag::Store),
    }
}

/// The service's variables without those of the connection, which has its own merge, and without those that would mislead.
fn for_this_command(
    mut variables: BTreeMap<String, String>,
    settings: &Settings,
    ui: &Ui,
) -> BTreeMap<String, String> {
    let mut removed =
        Vec::from_iter(ConnectionFlags::setting_names().iter().map(|it| variable_of(it)));
    let endpoint = settings.values(Flag::S3Endpoint).last().map(|url| url.display().to_string());
    let own_endpoint = variables.get(&Flag::S3Endpoint.variable()).cloned();
    if endpoint.is_some() && !is_same_endpoint(&endpoint, &own_endpoint) {
        removed.extend(Flag::S3_KEY_FILES.map(Flag::variable));
        removed.extend(
            ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].map(str::to_owned),
        );
    }
    // The service's log settings are for its journal, and do not ask for log lines on a terminal.
    if ui.is_stderr_terminal() && settings.command.as_deref() != Some("run") {
        removed.extend(logs::FLAGS.map(Flag::variable));
    }
    variables.retain(|name, _| !removed.contains(name));
    variables
}
