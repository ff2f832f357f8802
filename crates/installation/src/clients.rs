//! The systemd services on this host that keep their data in an external etcd cluster.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_yaml_ng::Value;

use crate::detection::host_root;
use crate::host::{Host, file_name};
use crate::installation::{Setting, SettingSource};
use crate::launch::{Launch, scalar};
use crate::sources::{Service, start_command, unit_files};
use crate::syntax::parse_flags;

const PROGRAMS: [&str; 3] = ["k3s", "rke2", "kube-apiserver"];

/// A service that may need new endpoints and a restart after a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalClient {
    /// `k3s`, `rke2` or `kube-apiserver`.
    pub name: String,
    pub unit: String,
    /// HTTP and HTTPS URLs, without credentials.
    pub endpoints: Vec<String>,
    /// Where the endpoints are written.
    pub file: PathBuf,
}

/// Finds the clients on this host, or under `$QUORATE_HOST_ROOT`. They may use any cluster.
pub fn local_clients() -> Vec<LocalClient> {
    local_clients_in(&host_root())
}

/// Finds the clients of the host in `root`. Services with unreadable or untrusted files are skipped.
pub fn local_clients_in(root: &Path) -> Vec<LocalClient> {
    let host = Host::new(root);
    let is_client = |file: &PathBuf| program(&start_command(&host, file)).is_some();
    let files = unit_files(&host).into_iter().filter(|(_, file)| is_client(file));
    let units: BTreeSet<_> = files.map(|(unit, _)| unit).collect();
    units.iter().filter_map(|unit| client(&host, unit)).collect()
}

fn program(command: &[String]) -> Option<&str> {
    command.first().map(file_name).filter(|name| PROGRAMS.contains(name))
}

/// `None` if the unit is not a client of an external etcd cluster.
pub(crate) fn client(host: &Host, unit: &str) -> Option<LocalClient> {
    let service = Service::load(host, unit, &[]).filter(|service| !service.is_masked)?;
    let launch = service.launch(host)?;
    let name = program(&launch.args)?;
    let (list, file) = match name {
        "kube-apiserver" => flag(host, &launch, &["etcd-servers"])?,
        _ => datastore(host, name, &launch)?,
    };
    // Any other scheme is an SQL or NATS data source, which may contain a password.
    let endpoint = |url: &str| {
        let (scheme, rest) = url.split_once("://")?;
        let address = rest.rsplit('@').next()?;
        matches!(scheme, "http" | "https").then(|| format!("{scheme}://{address}"))
    };
    let endpoints: Vec<_> =
        quorate_input::split_list(&list).map(endpoint).collect::<Option<_>>()?;
    let (name, unit) = (name.to_owned(), unit.to_owned());
    (!endpoints.is_empty()).then_some(LocalClient { name, unit, endpoints, file })
}

/// The datastore endpoint of a k3s or RKE2 server, and the file that sets it.
fn datastore(host: &Host, product: &str, launch: &Launch) -> Option<(String, PathBuf)> {
    launch.args.iter().find(|arg| *arg == "server")?;
    let given = |flags: &[&str], suffix: &str| {
        flag(host, launch, flags).or_else(|| {
            let variable =
                launch.environment.get(&format!("{}_{suffix}", product.to_uppercase()))?;
            Some((variable.value.clone(), source_file(variable)?))
        })
    };
    let config = given(&["config", "c"], "CONFIG_FILE")
        .map_or_else(|| format!("/etc/rancher/{product}/config.yaml"), |(path, _)| path);
    let setting = |flags: &[&str], suffix| {
        given(flags, suffix).or_else(|| configured(host, &config, flags[0]))
    };
    let data_dir = setting(&["data-dir", "d"], "DATA_DIR")
        .map_or_else(|| format!("/var/lib/rancher/{product}"), |(path, _)| path);
    // A server that has embedded etcd's data on disk ignores the endpoint.
    let is_embedded = host.exists(&host.path(data_dir).join("server/db/etcd/member/wal"));
    setting(&["datastore-endpoint"], "DATASTORE_ENDPOINT").filter(|_| !is_embedded)
}

/// A flag's value and its file, which is a variable's file if `ExecStart=` only expands that variable.
fn flag(host: &Host, launch: &Launch, names: &[&str]) -> Option<(String, PathBuf)> {
    let flag = parse_flags(&launch.args).into_iter().rfind(|flag| names.contains(&&*flag.name))?;
    let unit = launch.file.clone()?;
    let is_literal = host.peek(&unit).contains(&flag.value);
    let mut variables = launch.environment.values().filter(|_| !is_literal);
    let variable = variables.find(|variable| variable.value.contains(&flag.value));
    Some((flag.value, variable.and_then(source_file).unwrap_or(unit)))
}

fn source_file(variable: &Setting) -> Option<PathBuf> {
    match &variable.source {
        SettingSource::Flag { file } | SettingSource::Variable { file } => file.clone(),
        SettingSource::EnvironmentFile { file } | SettingSource::ConfigFile { file } => {
            Some(file.clone())
        }
    }
}

/// Files in `config.yaml.d` override `config.yaml`, in alphabetical order.
fn configured(host: &Host, config: &str, key: &str) -> Option<(String, PathBuf)> {
    let mut files = host.list(&host.path(format!("{config}.d"))).unwrap_or_default();
    files.retain(|file| file_name(file).ends_with(".yaml") || file_name(file).ends_with(".yml"));
    files.insert(0, host.path(config));
    files.into_iter().rev().find_map(|file| {
        let document: Value = serde_yaml_ng::from_str(&host.read(&file, None).ok()?).ok()?;
        Some((scalar(document.get(key)?)?, file))
    })
}
