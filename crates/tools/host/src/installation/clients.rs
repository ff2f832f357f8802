//! The services on this host that keep their data in an external etcd cluster.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_net::MemberUrl;
use serde::{Deserialize, Serialize};

use crate::installation::host::{Host, file_name};
use crate::installation::installed::{ClientTls, Product};
use crate::installation::launch::Launch;
use crate::installation::root::host_root;
use crate::installation::sources::{
    ProductSettings, Service, manifest_dir, start_command, unit_files,
};
use crate::installation::syntax::parse_flags;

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
    client_units(&Host::new(root)).into_iter().map(|unit| unit.client).collect()
}

/// A client, and how its unit starts it.
pub(crate) struct ClientUnit {
    client: LocalClient,
    pub launch: Launch,
    /// `None` for the API server.
    pub product: Option<ProductSettings>,
}

pub(crate) fn client_units(host: &Host) -> Vec<ClientUnit> {
    let is_client = |file: &PathBuf| program(&start_command(host, file)).is_some();
    let files = unit_files(host).into_iter().filter(|(_, file)| is_client(file));
    let units: BTreeSet<_> = files.map(|(unit, _)| unit).collect();
    units.iter().filter_map(|unit| client(host, unit)).collect()
}

/// The TLS files with which a program on this host connects to etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientFiles {
    /// `k3s`, `rke2` or `kube-apiserver`.
    pub name: String,
    pub endpoints: Vec<String>,
    pub tls: ClientTls,
}

/// The files of the [`local_clients`], and of an API server in a static pod.
pub fn client_files() -> Vec<ClientFiles> {
    let host = &Host::current();
    let of_unit = |ClientUnit { client, launch, product }| {
        let LocalClient { name, endpoints, .. } = client;
        let Some(settings) = product else { return api_server_files(host, &launch.args) };
        let tls = tls_files(host, |file| {
            let variable =
                launch.environment.get(&format!("{name}_datastore_{file}").to_uppercase());
            let value = settings.get(&format!("datastore-{file}"));
            value.or(variable.map(|variable| variable.value.as_str())).map(str::to_owned)
        });
        Some(ClientFiles { name, endpoints, tls })
    };
    client_units(host).into_iter().filter_map(of_unit).chain(api_server_pod(host)).collect()
}

/// kubeadm mounts the certificates at their host paths.
fn api_server_pod(host: &Host) -> Option<ClientFiles> {
    api_server_files(host, &api_server_args(&api_server_manifest(host)?))
}

pub(crate) fn api_server_manifest(host: &Host) -> Option<serde_yaml_ng::Value> {
    let manifest = host.read(&manifest_dir(host).join("kube-apiserver.yaml"), None).ok()?;
    serde_yaml_ng::from_str(&manifest).ok()
}

pub(crate) fn api_server_args(pod: &serde_yaml_ng::Value) -> Vec<String> {
    let container = &pod["spec"]["containers"][0];
    let words = ["command", "args"].into_iter().filter_map(|field| container[field].as_sequence());
    words.flatten().filter_map(crate::installation::launch::scalar).collect()
}

fn api_server_files(host: &Host, args: &[String]) -> Option<ClientFiles> {
    let value = |name: &str| flag_value(args, &format!("etcd-{name}"));
    let endpoints = quorate_input::split_list(&value("servers")?).map(str::to_owned).collect();
    Some(ClientFiles { name: "kube-apiserver".to_owned(), endpoints, tls: tls_files(host, value) })
}

fn flag_value(args: &[String], name: &str) -> Option<String> {
    Some(parse_flags(args).into_iter().rfind(|flag| flag.name == name)?.value)
}

/// All three programs end their flags in `cafile`, `certfile` and `keyfile`.
fn tls_files(host: &Host, value: impl Fn(&str) -> Option<String>) -> ClientTls {
    let file = |name| value(name).filter(|path| path.starts_with('/')).map(|path| host.path(path));
    ClientTls { ca: file("cafile"), cert: file("certfile"), key: file("keyfile") }
}

/// The name of the program, if it is one of `PROGRAMS` and does not run as an agent.
fn program(command: &[String]) -> Option<&str> {
    let is_agent = command.get(1).is_some_and(|subcommand| subcommand == "agent");
    command.first().map(file_name).filter(|name| PROGRAMS.contains(name) && !is_agent)
}

/// `None` if the unit is not a client of an external etcd cluster.
pub(crate) fn client(host: &Host, unit: &str) -> Option<ClientUnit> {
    let service = Service::load(host, unit, &[]).filter(|service| !service.is_masked)?;
    let launch = service.launch(host)?;
    let name = program(&launch.args)?;
    let product = name.parse::<Product>().ok();
    let product = product.map(|product| ProductSettings::of(host, product, Some(&service)));
    let (list, config_file) = match &product {
        Some(settings) => datastore(host, settings)?,
        None => (flag_value(&launch.args, "etcd-servers")?, None),
    };
    let file = config_file.or_else(|| file_with(host, &launch, &list))?;
    // Any other scheme is an SQL or NATS data source, which may contain a password.
    let endpoint = |url: &str| {
        let MemberUrl { scheme, address, path, .. } = MemberUrl::new(url);
        let scheme = scheme.filter(|scheme| matches!(*scheme, "http" | "https"))?;
        // An unescaped slash in a password would put the rest of it in the path.
        (!path.contains('@')).then(|| format!("{scheme}://{address}{path}"))
    };
    let endpoints: Vec<_> =
        quorate_input::split_list(&list).map(endpoint).collect::<Option<_>>()?;
    let client = LocalClient { name: name.to_owned(), unit: unit.to_owned(), endpoints, file };
    (!client.endpoints.is_empty()).then_some(ClientUnit { client, launch, product })
}

/// The datastore endpoint of a k3s or RKE2 server, and its config file unless the unit sets it.
fn datastore(host: &Host, settings: &ProductSettings) -> Option<(String, Option<PathBuf>)> {
    // A server that has embedded etcd's data on disk ignores the endpoint.
    let is_embedded =
        host.exists(&host.path(settings.data_dir()).join("server/db/etcd/member/wal"));
    let list = settings.get("datastore-endpoint").filter(|_| !is_embedded)?;
    Some((list.to_owned(), settings.config_file("datastore-endpoint")))
}

/// The file of `ExecStart=` if it has this text, or else the file of a variable that has it.
fn file_with(host: &Host, launch: &Launch, text: &str) -> Option<PathBuf> {
    let is_literal = launch.args.iter().any(|arg| arg.contains(text))
        && launch.file.as_ref().is_some_and(|unit| host.read_untrusted(unit).contains(text));
    let variable = launch.environment.values().find(|variable| variable.value.contains(text));
    variable.filter(|_| !is_literal).map_or(launch.file.clone(), |set| set.source.file())
}
