//! The etcd that k3s and RKE2 manage. Both write an ordinary etcd config file into etcd's data directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_yaml_ng::Value;

use super::service::{Service, enabling_links};
use crate::installation::candidate::Candidate;
use crate::installation::host::{Host, ReadError, file_name, owner_of};
use crate::installation::installed::{Control, Kind, Owner, Product, Server};
use crate::installation::launch::Launch;
use crate::installation::problem::ProblemKind;
use crate::installation::syntax::parse_flags;

/// The settings that have a variable, with the part of its name after `K3S_` or `RKE2_`.
const VARIABLES: [(&str, &str); 5] = [
    ("config", "CONFIG_FILE"),
    ("data-dir", "DATA_DIR"),
    ("datastore-endpoint", "DATASTORE_ENDPOINT"),
    ("node-name", "NODE_NAME"),
    ("token-file", "TOKEN_FILE"),
];

/// How the unit of k3s or RKE2 starts it. The values may be secrets.
pub struct ProductSettings {
    /// `k3s` or `rke2`.
    pub program: &'static str,
    /// The unit's variables, followed by its flags, all by long flag name. The last entry wins.
    pub flags: Vec<(String, String)>,
    /// From `config.yaml` and its `.d` directory, each with its file.
    configured: BTreeMap<String, (String, PathBuf)>,
    /// Whether the unit starts a server, and all of its files could be read.
    is_known_server: bool,
}

impl ProductSettings {
    /// Reads the settings on the host in `root`. Files that are unreadable or untrusted are skipped.
    pub fn read(root: &Path, product: Product, unit: &str) -> Self {
        let host = Host::new(root);
        Self::of(&host, product, Service::load(&host, unit, &[]).as_ref())
    }

    /// The effective value of a setting. A list in a config file yields its first entry.
    pub fn get(&self, name: &str) -> Option<&str> {
        let flag = self.flags.iter().rfind(|(flag, _)| flag == name).map(|(_, value)| value);
        let configured = self.configured.get(name).map(|(value, _)| value);
        flag.or(configured).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The config file that decides a setting. `None` if the unit sets it.
    pub(crate) fn config_file(&self, name: &str) -> Option<PathBuf> {
        let is_overridden = self.flags.iter().any(|(flag, _)| flag == name);
        self.configured.get(name).filter(|_| !is_overridden).map(|(_, file)| file.clone())
    }

    /// The product's data directory, as the host writes it.
    pub(crate) fn data_dir(&self) -> PathBuf {
        let default = Path::new("/var/lib/rancher").join(self.program);
        self.get("data-dir").map_or(default, PathBuf::from)
    }

    pub(crate) fn of(host: &Host, product: Product, service: Option<&Service>) -> Self {
        let program = if product == Product::K3s { "k3s" } else { "rke2" };
        let launch = service.and_then(|service| service.launch(host)).unwrap_or_default();
        let variables = VARIABLES.iter().filter_map(|(name, suffix)| {
            let variable =
                launch.environment.get(&format!("{}_{suffix}", program.to_uppercase()))?;
            Some(((*name).to_owned(), variable.value.clone()))
        });
        let flags = parse_flags(&launch.args).into_iter().map(|flag| {
            let short = [("c", "config"), ("d", "data-dir"), ("s", "server"), ("t", "token")];
            let long = short.iter().find(|(short, _)| *short == flag.name);
            (long.map_or(flag.name, |(_, long)| (*long).to_owned()), flag.value)
        });
        let mut settings = Self {
            program,
            flags: variables.chain(flags).collect(),
            configured: BTreeMap::new(),
            is_known_server: launch.args.iter().any(|arg| arg == "server"),
        };
        settings.read_config(host);
        settings
    }

    /// Files in `config.yaml.d` override `config.yaml`, in alphabetical order.
    fn read_config(&mut self, host: &Host) {
        let default = format!("/etc/rancher/{}/config.yaml", self.program);
        let config = self.get("config").map_or(default, str::to_owned);
        let mut files = host.list(&host.path(format!("{config}.d"))).unwrap_or_default();
        files.retain(|file| [".yaml", ".yml"].iter().any(|end| file_name(file).ends_with(end)));
        files.insert(0, host.path(config));
        for file in files {
            match host.read(&file, None) {
                Ok(text) => {
                    let parsed = serde_yaml_ng::from_str::<Option<BTreeMap<String, Value>>>(&text);
                    self.is_known_server &= parsed.is_ok();
                    let entries = parsed.ok().flatten().into_iter().flatten();
                    let entry = |(key, value)| Some((key, (first(&value)?, file.clone())));
                    self.configured.extend(entries.filter_map(entry));
                }
                Err(ReadError::Missing) => {}
                Err(error) => {
                    host.report_file(&file, &error);
                    self.is_known_server = false;
                }
            }
        }
    }
}

/// A scalar as text, or the first entry of a list.
fn first(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(switch) => Some(switch.to_string()),
        Value::Number(number) => Some(number.to_string()),
        Value::Sequence(values) => first(values.first()?),
        _ => None,
    }
}

/// One candidate for each of k3s and RKE2 that has embedded etcd on this host.
pub(crate) fn embedded(host: &Host) -> Vec<Candidate> {
    [Product::K3s, Product::Rke2].into_iter().filter_map(|product| find(host, product)).collect()
}

/// The product's member, from etcd's generated config file. Without that file, the name and data
/// directory come from the product's own settings.
fn find(host: &Host, product: Product) -> Option<Candidate> {
    let (kind, unit) = match product {
        Product::K3s => (Kind::K3s, "k3s.service"),
        Product::Rke2 => (Kind::Rke2, "rke2-server.service"),
    };
    let service = Service::load(host, unit, &[]);
    let settings = ProductSettings::of(host, product, service.as_ref());
    let data_dir = settings.data_dir();
    let config = data_dir.join("server/db/etcd/config");
    let file = host.path(&config);
    let (origin, args) = if !matches!(host.trusted(&file, None), Err(ReadError::Missing)) {
        (&file, vec![format!("--config-file={}", config.display())])
    } else if will_run_etcd(host, &settings, &host.path(&data_dir)) {
        let name = settings.get("node-name").map_or_else(|| host.name(), str::to_owned);
        let etcd_dir = data_dir.join("server/db/etcd");
        let unit_file = service.as_ref().filter(|service| !service.is_masked)?.files.first()?;
        (unit_file, vec![format!("--name={name}"), format!("--data-dir={}", etcd_dir.display())])
    } else {
        return None;
    };
    // RKE2's hardened profile runs etcd as the account that owns this file.
    let metadata = std::fs::metadata(host.resolve(&file));
    let owner = metadata.map_or(Owner::ROOT, |metadata| owner_of(&metadata));
    let owner = Some(owner).filter(|owner| host.trusts(owner.uid, None));
    let launch = Launch { args, owner, ..Launch::default() };
    let control =
        Control::Embedded { product, unit: unit.to_owned(), data_dir: host.path(data_dir) };
    Some(Candidate {
        server: Server::Etcd,
        is_enabled: service.as_ref().is_some_and(|service| service.is_enabled),
        ..Candidate::new(host, kind, control, origin.display().to_string(), launch)?
    })
}

/// Whether k3s or RKE2 would run embedded etcd here, although there is no etcd config file: the
/// server has never run, or has lost its data. A cluster reset can restore onto such a host.
fn will_run_etcd(host: &Host, settings: &ProductSettings, data_dir: &Path) -> bool {
    if host.exists(&data_dir.join("server/db/state.db")) {
        let reason = "it stores its data in SQLite, not in etcd";
        host.report(ProblemKind::Ignored, settings.program, reason);
        return false;
    }
    // RKE2's archive installs the server's unit on agents too.
    let agent_unit = format!("{}-agent.service", settings.program);
    let is_agent = || {
        enabling_links(host).iter().any(|link| link.ends_with(&agent_unit))
            || (host.exists(&data_dir.join("agent/kubelet.kubeconfig"))
                && !host.exists(&data_dir.join("server")))
    };
    settings.is_known_server
        && settings.get("datastore-endpoint").is_none()
        && settings.get("disable-etcd").is_none_or(|value| value == "false")
        && !is_agent()
}
