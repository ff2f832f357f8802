//! The settings of the packaged service or of this node's agent pod, for commands that are run by hand.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_advice::{Flag, variable_of};
use quorate_backup::error::{BackupError, Result, StoreFault};
use quorate_backup::system::secret::is_blank;
use quorate_host::installation::syntax::{parse_environment_file, parse_flags, parse_unit};
use quorate_host::installation::{
    AgentPod, Problem, ServiceSettings, host_root, read_service, read_trusted,
};
use quorate_input::tidy;

use super::daemon_set;
use super::settings::{self, FileEntry};
use crate::daemon::Status;

pub const UNIT: &str = "quorate-backup-agent.service";
pub const UNIT_TEXT: &str = include_str!("../../../packaging/agent/quorate-backup-agent.service");
pub const SETTINGS_FILE: &str = "/etc/default/quorate-backup-agent";

/// Each systemd credential, with the flag that names the same file.
const CREDENTIALS: [(&str, Flag); 10] = [
    ("tls-ca", Flag::Cacert),
    ("tls-cert", Flag::Cert),
    ("tls-key", Flag::Key),
    ("client.key", Flag::Key),
    ("password", Flag::PasswordFile),
    ("identity", Flag::IdentityFile),
    ("s3-access-key-id", Flag::S3AccessKeyIdFile),
    ("s3-secret-access-key", Flag::S3SecretAccessKeyFile),
    ("heartbeat-url", Flag::HeartbeatUrlFile),
    ("notify-url", Flag::NotifyUrlFile),
];
/// Settings that a manual command does not inherit, because the running service already uses the status file and the
/// metrics port.
const NOT_SHARED: [Flag; 2] = [Flag::StatusFile, Flag::MetricsAddress];
/// The AWS variables that stand for a flag, in their order of precedence.
pub const AWS_ADDRESS: [(&str, Flag); 4] = [
    ("AWS_ENDPOINT_URL_S3", Flag::S3Endpoint),
    ("AWS_ENDPOINT_URL", Flag::S3Endpoint),
    ("AWS_REGION", Flag::S3Region),
    ("AWS_DEFAULT_REGION", Flag::S3Region),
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

pub const USE_SUDO: &str =
    "Only root can use the service's settings and store. Run this with sudo.";

/// Whether a command that uses the service's settings has failed only because its user may not read a file.
pub fn needs_root(error: &BackupError) -> bool {
    if rustix::process::geteuid().is_root() {
        return false;
    }
    if let BackupError::Io { source, .. } = error {
        return source.kind() == ErrorKind::PermissionDenied;
    }
    // A key in a closed directory looks like no key.
    let is_closed = |file: &PathBuf| {
        std::fs::File::open(file).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    };
    matches!(error.store_fault(), Some(StoreFault::Credentials | StoreFault::Permission))
        && read_any().is_ok_and(|(_, service)| service.credentials.values().any(is_closed))
}

pub fn suggest_sudo(error: BackupError) -> BackupError {
    if needs_root(&error) { error.with_hint(USE_SUDO) } else { error }
}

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
    let is_set =
        |flag: Flag| service.environment.get(&flag.variable()).is_some_and(|it| !it.is_empty());
    let has_flags = service.command.iter().any(|word| word.starts_with("--"));
    if !has_flags
        && !is_set(Flag::Store)
        && !is_set(Flag::Config)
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
    let own =
        assignments.rfind(|line| line.name == Flag::SpoolDir.variable()).map(|line| line.value);
    on_host(own.as_deref().unwrap_or(SERVICE_SPOOL_DIR))
}

/// Whether the operator has given the service AWS credentials or a profile by hand.
pub fn has_own_aws_settings(service: &ServiceSettings) -> bool {
    OWN_AWS_SETTINGS.iter().any(|name| service.environment.contains_key(*name))
}

/// What the service last wrote to its status file.
pub fn status(service: &ServiceSettings) -> Option<Status> {
    let file = service.environment.get(&Flag::StatusFile.variable())?.replace("%t", "/run");
    serde_json::from_slice(&std::fs::read(on_host(&file)).ok()?).ok()
}

/// The variables that make a command behave as the service does. Flags and credentials become variables too.
pub fn variables(service: &ServiceSettings) -> Result<BTreeMap<String, String>> {
    let mut variables = own_variables(service)?;
    variables.retain(|name, value| {
        !NOT_SHARED.iter().any(|flag| flag.variable() == *name) && value != SERVICE_SPOOL_DIR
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
        given.entry(variable_of(&flag.name)).or_default().push(flag.value);
    }
    variables.extend(given.into_iter().map(|(name, values)| (name, values.join(","))));
    variables.retain(|_, value| !tidy(value).value.is_empty());
    let config = config_file(&variables)?;
    let is_in_config =
        |flag: Flag| config.iter().any(|(key, values)| *key == flag.name() && values != &[""]);
    for (name, flag) in AWS_ADDRESS {
        if !is_in_config(flag)
            && let Some(value) = variables.get(name).cloned()
        {
            variables.entry(flag.variable()).or_insert(value);
        }
    }
    for (credential, flag) in CREDENTIALS {
        let is_set = |flag: Flag| variables.contains_key(&flag.variable()) || is_in_config(flag);
        // Use a systemd credential only if its flag is not set. Use the client key only if a certificate is set too.
        let applies = !is_set(flag) && (flag != Flag::Key || is_set(Flag::Cert));
        if let Some(file) =
            service.credentials.get(credential).filter(|file| applies && !is_blank(file))
        {
            variables.insert(flag.variable(), file.display().to_string());
        }
    }
    Ok(variables)
}

/// The config file that the service's variables name. Empty if they name none.
pub fn config_file(variables: &BTreeMap<String, String>) -> Result<Vec<FileEntry>> {
    let path = variables.get(&Flag::Config.variable());
    path.map_or(Ok(Vec::new()), |path| settings::read(Path::new(path)))
}

pub fn is_set(name: &str) -> bool {
    std::env::var(name).is_ok_and(|value| !tidy(&value).value.is_empty())
}
