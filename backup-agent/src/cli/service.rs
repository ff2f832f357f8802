//! The settings of the packaged service or of this node's agent pod, for commands that are run by hand.
//!
//! These settings apply only to a command that names neither a store nor a config file. Retention rules and encryption keys belong to the
//! service's store, and must not be applied to another one. Likewise, the service's endpoints, TLS files and credentials are not used if the
//! command names another cluster, nor its S3 keys if it names another S3 endpoint.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

use clap::{Command, FromArgMatches};
use quorate_advice::own_command;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::system::secret::is_blank;
use quorate_cluster::connection::{EtcdctlVariables, includes};
use quorate_context::Ui;
use quorate_host::installation::syntax::{parse_environment_file, parse_flags, parse_unit};
use quorate_host::installation::{
    AgentPod, Problem, ServiceSettings, host_root, read_service, read_trusted,
};
use quorate_input::environment::{self, Environment};
use quorate_input::{split_list, tidy};

use super::cluster_flags::DEFAULT_ENDPOINT;
use super::recover::RecoverCommand;
use super::saved_access::is_same_endpoint;
use super::settings::{self, Settings};
use super::variables::variable;
use super::{daemon_set, logs};
use crate::daemon::Status;

pub const UNIT: &str = "quorate-backup-agent.service";
pub const UNIT_TEXT: &str = include_str!("../../../packaging/agent/quorate-backup-agent.service");
pub const SETTINGS_FILE: &str = "/etc/default/quorate-backup-agent";

const STORE_FLAGS: [&str; 2] = ["store", "config"];
/// Each systemd credential, with the flag that names the same file.
const CREDENTIALS: [(&str, &str); 10] = [
    ("tls-ca", "cacert"),
    ("tls-cert", "cert"),
    ("tls-key", "key"),
    ("client.key", "key"),
    ("password", "password-file"),
    ("identity", "identity-file"),
    ("s3-access-key-id", "s3-access-key-id-file"),
    ("s3-secret-access-key", "s3-secret-access-key-file"),
    ("heartbeat-url", "heartbeat-url-file"),
    ("notify-url", "notify-url-file"),
];
/// Settings that a manual command does not inherit, because the running service already uses the status file and the
/// metrics port.
const NOT_SHARED: [&str; 2] = ["status-file", "metrics-address"];
/// Settings that belong to the service's cluster. Its password must not be sent to another server.
pub const CLUSTER_SETTINGS: [&str; 7] =
    ["endpoints", "cacert", "cert", "key", "user", "password", "password-file"];
/// The AWS variables that stand for a flag, in their order of precedence.
pub const AWS_ADDRESS: [(&str, &str); 4] = [
    ("AWS_ENDPOINT_URL_S3", "s3-endpoint"),
    ("AWS_ENDPOINT_URL", "s3-endpoint"),
    ("AWS_REGION", "s3-region"),
    ("AWS_DEFAULT_REGION", "s3-region"),
];
const OWN_AWS_SETTINGS: [&str; 6] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_PROFILE",
    "AWS_CONFIG_FILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];
/// Only the service's account can use this directory.
pub const SERVICE_SPOOL_DIR: &str = "/var/lib/quorate-backup-agent";

/// Where the service finds its credentials.
pub const CREDENTIALS_DIR: &str = "/run/credentials/quorate-backup-agent.service";
/// The same before systemd 247. It belongs to root, so the service cannot plant a link in it.
pub const OLD_CREDENTIALS_DIR: &str = "/run/quorate-backup-agent.credentials";
/// Starts the name of a credential that a variable refers to by its path.
pub const FILE_CREDENTIAL: &str = "file-";

/// Resolves `path` under the host's root directory, which is `/` unless `QUORATE_HOST_ROOT` is set.
pub fn on_host(path: &str) -> PathBuf {
    host_root().join(path.trim_start_matches('/'))
}

/// Reads the settings of the installed service. If no unit is installed, reads the files that the packaged unit would
/// read.
pub fn read() -> Result<ServiceSettings, Problem> {
    let (root, file) = (host_root(), on_host(SETTINGS_FILE));
    match read_service(&root, UNIT) {
        Ok(Some(service)) => return Ok(service),
        Err(problem) if file.exists() => return Err(problem),
        Ok(None) | Err(_) => {}
    }
    let assignments = parse_environment_file(&read_trusted(&root, &file)?.unwrap_or_default());
    let loaded =
        parse_unit(UNIT_TEXT).into_iter().filter(|directive| directive.key == "LoadCredential");
    let credentials = loaded.filter_map(|directive| {
        directive.value.split_once(':').map(|(name, file)| (name.to_owned(), on_host(file)))
    });
    Ok(ServiceSettings {
        files: vec![file],
        command: Vec::new(),
        environment: assignments.into_iter().map(|line| (line.name, line.value)).collect(),
        credentials: credentials.collect(),
    })
}

/// The settings of the agent on this host, and a name for it: the service, or else the DaemonSet's pod.
pub fn read_any() -> Result<(String, ServiceSettings), Problem> {
    let service = read()?;
    let is_set = |flag| service.environment.get(&variable(flag)).is_some_and(|it| !it.is_empty());
    let has_flags = service.command.iter().any(|word| word.starts_with("--"));
    if !has_flags
        && !is_set("store")
        && !is_set("config")
        && let Some(pod) = AgentPod::find()
    {
        return Ok((format!("pod {}", pod.name), daemon_set::settings(&pod)));
    }
    let source = service.files.last().map(|file| format!(" ({})", file.display()));
    Ok((format!("{UNIT}{}", source.unwrap_or_default()), service))
}

/// The service's `--spool-dir`.
pub fn spool_dir() -> PathBuf {
    let text = std::fs::read_to_string(on_host(SETTINGS_FILE)).unwrap_or_default();
    let mut assignments = parse_environment_file(&text).into_iter();
    let own = assignments.rfind(|line| line.name == variable("spool-dir")).map(|line| line.value);
    on_host(own.as_deref().unwrap_or(SERVICE_SPOOL_DIR))
}

/// Whether the operator has given the service AWS credentials or a profile by hand.
pub fn has_own_aws_settings(service: &ServiceSettings) -> bool {
    OWN_AWS_SETTINGS.iter().any(|name| service.environment.contains_key(*name))
}

/// What the service last wrote to its status file.
pub fn status(service: &ServiceSettings) -> Option<Status> {
    let file = service.environment.get(&variable("status-file"))?.replace("%t", "/run");
    serde_json::from_slice(&std::fs::read(on_host(&file)).ok()?).ok()
}

/// The variables that make a command behave as the service does. Flags and credentials become variables too.
pub fn variables(service: &ServiceSettings) -> Result<BTreeMap<String, String>> {
    let mut variables = own_variables(service)?;
    variables.retain(|name, value| {
        !NOT_SHARED.iter().any(|flag| variable(flag) == *name) && value != SERVICE_SPOOL_DIR
    });
    Ok(variables)
}

/// Like [`variables`], but with those that only the service can use.
pub fn own_variables(service: &ServiceSettings) -> Result<BTreeMap<String, String>> {
    let mut variables = service.environment.clone();
    // The copies exist only while the service runs.
    for (name, file) in
        service.credentials.iter().filter(|(name, _)| name.starts_with(FILE_CREDENTIAL))
    {
        for value in variables.values_mut() {
            for dir in [CREDENTIALS_DIR, OLD_CREDENTIALS_DIR] {
                *value = value.replace(&format!("{dir}/{name}"), &file.to_string_lossy());
            }
        }
    }
    let mut given: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for flag in parse_flags(&service.command) {
        given.entry(variable(&flag.name)).or_default().push(flag.value);
    }
    variables.extend(given.into_iter().map(|(name, values)| (name, values.join(","))));
    variables.retain(|_, value| !tidy(value).value.is_empty());
    let config = variables.get(&variable("config")).map(|file| settings::read(Path::new(file)));
    let config = config.transpose()?.unwrap_or_default();
    for (name, flag) in AWS_ADDRESS {
        let is_in_config = config.iter().any(|(key, values)| key == flag && values != &[""]);
        if let Some(value) = variables.get(name).filter(|_| !is_in_config).cloned() {
            variables.entry(variable(flag)).or_insert(value);
        }
    }
    for (credential, flag) in CREDENTIALS {
        let is_set = |flag: &str| {
            variables.contains_key(&variable(flag))
                || config.iter().any(|(name, values)| name == flag && values != &[""])
        };
        // Use a systemd credential only if its flag is not set. Use the client key only if a certificate is set too.
        let applies = !is_set(flag) && (flag != "key" || is_set("cert"));
        if let Some(file) =
            service.credentials.get(credential).filter(|file| applies && !is_blank(file))
        {
            variables.insert(variable(flag), file.display().to_string());
        }
    }
    Ok(variables)
}

/// Adopts the service's variables, if they apply. The caller's own variables and flags still win.
pub fn adopt_settings(command: &Command, settings: &mut Settings) -> Result<()> {
    if names_store(settings) || !uses_settings(command, settings) {
        return Ok(());
    }
    let (name, service) = match read_any() {
        Ok(found) => found,
        Err(problem) => {
            Ui::default().warn(format!("the settings of {UNIT} are not used: {problem}"));
            return Ok(());
        }
    };
    let Some((mut variables, is_other_cluster)) = applicable_variables(&service, settings)? else {
        return Ok(());
    };
    // The service's log settings are for its journal, and do not ask for log lines on a terminal.
    if Ui::default().is_stderr_terminal() && settings.subcommand.as_deref() != Some("run") {
        for flag in logs::FLAGS {
            variables.remove(&variable(flag));
        }
    }
    let exception = if is_other_cluster { ", except for its endpoints and login" } else { "" };
    if !settings.values("log-level").iter().any(|level| level == "warn" || level == "error") {
        Ui::default().note(format!("using the settings of {name}{exception}"));
    }
    environment::adopt(variables);
    settings.add_variables(&Environment::current())
}

/// Whether the caller names a store or a config file, which turns the service's settings off.
pub fn names_store(settings: &Settings) -> bool {
    STORE_FLAGS.iter().any(|flag| settings.is_given(flag) || is_set(&variable(flag)))
}

/// The service's variables that a caller with `settings` may use, and whether it names another cluster. `None` if the
/// service has no store.
pub fn applicable_variables(
    service: &ServiceSettings,
    settings: &Settings,
) -> Result<Option<(BTreeMap<String, String>, bool)>> {
    let mut variables = variables(service)?;
    let named = named_endpoints(settings);
    let is_other_cluster = remove_cluster_settings_if_other(&mut variables, &named)?;
    if !STORE_FLAGS.iter().any(|flag| variables.contains_key(&variable(flag))) {
        return Ok(None);
    }
    let endpoint = settings.values("s3-endpoint").last().map(|url| url.display().to_string());
    if endpoint.is_some()
        && !is_same_endpoint(&endpoint, &variables.get(&variable("s3-endpoint")).cloned())
    {
        for flag in ["s3-access-key-id-file", "s3-secret-access-key-file"] {
            variables.remove(&variable(flag));
        }
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"] {
            variables.remove(name);
        }
    }
    // A password file would take precedence over the caller's password.
    if is_set(&variable("password")) {
        variables.remove(&variable("password-file"));
    }
    Ok(Some((variables, is_other_cluster)))
}

fn is_set(name: &str) -> bool {
    std::env::var(name).is_ok_and(|value| !tidy(&value).value.is_empty())
}

/// Replaces this process with another command. `words` are what follows `quorate`.
pub fn continue_as(words: &[String], variables: &[(String, String)]) -> BackupError {
    exec(own_command().args(words).envs(variables.iter().cloned()))
}

fn exec(program: &mut std::process::Command) -> BackupError {
    let error = program.exec();
    BackupError::io("run", Path::new(program.get_program()))(error)
}

/// The endpoints that the caller has set with `--endpoints`, its variable or `ETCDCTL_ENDPOINTS`.
fn named_endpoints(settings: &Settings) -> Vec<String> {
    // `rejoin` takes the new endpoints of this host's cluster, and needs the service's credentials for them.
    if !settings.has_flag("endpoints") || settings.subcommand.as_deref() == Some("rejoin") {
        return Vec::new();
    }
    let given = settings.values("endpoints").iter();
    let given = given.map(|url| tidy(&url.to_string_lossy()).value.to_owned());
    let given = Vec::from_iter(given.filter(|url| !url.is_empty()));
    if given.is_empty() { EtcdctlVariables::from_env().endpoints } else { given }
}

/// Removes the service's endpoints, TLS files and credentials if one of the `named` endpoints is not the service's. Returns whether it did.
fn remove_cluster_settings_if_other(
    variables: &mut BTreeMap<String, String>,
    named: &[String],
) -> Result<bool> {
    if named.is_empty() {
        return Ok(false);
    }
    // A config file cannot be applied in part, so its settings become variables.
    let mut all = variables.clone();
    let config = all.remove(&variable("config")).map(|file| settings::read(Path::new(&file)));
    for (flag, values) in config.transpose()?.unwrap_or_default() {
        all.entry(variable(&flag)).or_insert(values.join(","));
    }
    all.retain(|_, value| !value.is_empty());
    let urls = all.get(&variable("endpoints")).map_or(DEFAULT_ENDPOINT, String::as_str);
    let urls = Vec::from_iter(split_list(urls).map(str::to_owned));
    if named.iter().all(|url| includes(&urls, url)) {
        return Ok(false);
    }
    let removed = CLUSTER_SETTINGS.map(variable);
    all.retain(|name, _| !removed.contains(name) && !name.starts_with("ETCDCTL_"));
    // Otherwise the default endpoint, which may be the service's cluster, would take precedence over ETCDCTL_ENDPOINTS.
    all.insert(variable("endpoints"), named.join(","));
    *variables = all;
    Ok(true)
}

/// Whether the service's settings apply to the invoked command. They apply to commands that have a store, except for
/// `setup`, which writes the settings. `rejoin` needs the service's credentials, and for `recover` it depends on the flags.
fn uses_settings(command: &Command, settings: &Settings) -> bool {
    match settings.subcommand.as_deref() {
        Some("setup") => false,
        Some("rejoin") => true,
        Some(name @ "recover") => {
            let matches = settings.parse(command.clone().ignore_errors(true)).unwrap_or_default();
            let parsed = matches.subcommand_matches(name).map(RecoverCommand::from_arg_matches);
            parsed.and_then(Result::ok).is_none_or(|recover| recover.may_use_service_store())
        }
        _ => settings.has_flag("store"),
    }
}
