//! The result of detection. `quorate ctl detect -w json` prints these types, so their field names are a public interface.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use quorate_advice::Compose;

use crate::installation::root::host_root;

/// The quota that the server takes for none, and for 0.
pub const QUOTA_DEFAULT: i64 = 2 << 30;

/// One member on this host. Paths are host paths, except in `settings`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Installation {
    pub kind: Kind,
    pub server: Server,
    /// The files and processes that were read.
    pub evidence: Vec<String>,
    pub name: String,
    /// Client URLs that work from this host, best first.
    pub endpoints: Vec<String>,
    /// Client URLs that listen for other hosts. `0.0.0.0` stands for every address of this host.
    #[serde(default)]
    pub exposed_urls: Vec<String>,
    pub advertised_client_urls: Vec<String>,
    /// URLs of the peer port that work from this host.
    #[serde(default)]
    pub peer_endpoints: Vec<String>,
    /// From the settings, and empty if they have none. A member with data may have recorded others.
    pub peer_urls: Vec<String>,
    /// Base URLs that serve `/metrics`, if the client port does not.
    pub metrics_urls: Vec<String>,
    pub tls: Option<ClientTls>,
    pub data_dir: PathBuf,
    pub wal_dir: Option<PathBuf>,
    /// The account that the server runs as.
    pub owner: Option<Owner>,
    /// `None` if the default applies.
    pub quota_bytes: Option<i64>,
    pub control: Control,
    /// Where a static pod's manifest is now, if it was moved out of the kubelet's directory to stop the member.
    #[serde(default)]
    pub parked_manifest: Option<PathBuf>,
    /// The script that starts the server, if it is a file on the host. Settings that were read from
    /// it have the source `Flag` with this file. An untrusted script is named, but not read.
    #[serde(default)]
    pub start_script: Option<PathBuf>,
    /// The member is stopped, and its start-up is not understood. `data_dir` is known. `name`, the
    /// URLs and `settings` are empty unless they are certain, and `tls` and `wal_dir` may be missing.
    #[serde(default)]
    pub has_unknown_settings: bool,
    /// The server process, if it is running.
    pub pid: Option<u32>,
    /// The effective settings by flag name, without dashes. Values are as the server sees them, inside its container.
    pub settings: BTreeMap<String, Setting>,
    /// Empty unless the server runs in a container.
    pub mounts: Vec<Mount>,
    /// `None` unless Docker or Podman runs the server.
    #[serde(default)]
    pub container: Option<Container>,
    /// The image of its container or static pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
}

impl Installation {
    /// The quota in bytes. A negative setting disables the limit, so it gives more than any database has.
    pub fn effective_quota(&self) -> u64 {
        self.quota_bytes.unwrap_or(QUOTA_DEFAULT).cast_unsigned()
    }

    /// A setting's value without stray whitespace. Empty if it is unset or unknown.
    pub fn value(&self, name: &str) -> &str {
        value(&self.settings, name).unwrap_or_default()
    }

    /// Where this host has a file that a setting names. `None` for a relative path, and for a file in an image.
    pub fn host_path(&self, path: &str) -> Option<PathBuf> {
        let below_root = Path::new(path).strip_prefix("/").ok()?;
        let mounts = self.mounts.iter();
        let inside = mounts.filter_map(|mount| {
            Some((mount, Path::new(path).strip_prefix(&mount.container).ok()?))
        });
        match inside.max_by_key(|(mount, _)| mount.container.components().count()) {
            Some((mount, rest)) => Some(mount.host.components().chain(rest.components()).collect()),
            None => (!self.has_image()).then(|| host_root().join(below_root)),
        }
    }

    /// False if the data exists only in a container, and `data_dir` is therefore not a path on this host.
    pub fn has_data_on_host(&self) -> bool {
        let holds_data = |mount: &Mount| {
            self.data_dir.starts_with(&mount.host) && mount.container.parent().is_some()
        };
        self.kind != Kind::Container || self.mounts.iter().any(holds_data)
    }

    fn has_image(&self) -> bool {
        matches!(self.kind, Kind::Container | Kind::Kubeadm)
    }
}

/// A member's container. Its owner is the unit in [`Control`], or else `compose`, or else the engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// `docker` or `podman`.
    pub runtime: String,
    pub name: String,
    pub compose: Option<Compose>,
    /// The unit or script that has the command which starts the container.
    pub unit_file: Option<PathBuf>,
    /// If so, it has a separate name resolver, and its address may change whenever it starts.
    pub has_own_network: bool,
    pub address: Option<IpAddr>,
    /// The mount points in the container whose content outlasts a stop and a start by its owner.
    pub lasting_mounts: Vec<PathBuf>,
    /// If not, every start creates a new container.
    #[serde(default)]
    pub is_reused: bool,
}

/// Whether a volume has the name that an engine makes up for one without a name.
pub fn is_anonymous_volume(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// For example: `cp1 (kubeadm, running, data in /var/lib/etcd)`.
impl fmt::Display for Installation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.pid.is_some() { "running" } else { "stopped" };
        let name = if self.name.is_empty() { "unnamed member" } else { &self.name };
        let data_dir = self.data_dir.display();
        let text = format!("{name} ({}, {state}, data in {data_dir})", self.kind);
        formatter.write_str(&text.replace(char::is_control, "\u{fffd}"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "lowercase")]
pub enum Kind {
    Kubeadm,
    K3s,
    #[strum(to_string = "RKE2")]
    Rke2,
    Kubespray,
    #[strum(to_string = "Debian package")]
    Debian,
    #[strum(to_string = "RHEL package")]
    Rhel,
    #[strum(to_string = "Quorate package")]
    QuoratePackage,
    /// Any other systemd unit.
    #[strum(to_string = "systemd unit")]
    Systemd,
    Container,
    Process,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Server {
    Etcd,
    Quorate,
    /// The name of the binary or image does not identify the server.
    #[serde(other)]
    Unknown,
}

/// The files that a client needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientTls {
    pub ca: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub uid: u32,
    pub gid: u32,
}

impl Owner {
    pub const ROOT: Owner = Owner { uid: 0, gid: 0 };
}

/// How the member is stopped and started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Control {
    /// The kubelet runs the member while this manifest is in its directory.
    StaticPod {
        manifest: PathBuf,
    },
    Systemd {
        unit: String,
    },
    /// `runtime` is the program that manages the container: `docker` or `podman`.
    Container {
        runtime: String,
        name: String,
    },
    /// The product manages etcd, and has its own reset procedure.
    Embedded {
        product: Product,
        unit: String,
        data_dir: PathBuf,
    },
    /// Started by hand, or by an unknown supervisor.
    Unmanaged,
}

impl Control {
    /// The systemd unit that runs the member, if there is one.
    pub fn unit(&self) -> Option<&str> {
        match self {
            Control::Systemd { unit } | Control::Embedded { unit, .. } => Some(unit),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::EnumString)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "lowercase")]
pub enum Product {
    K3s,
    Rke2,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    pub value: String,
    pub source: SettingSource,
}

/// Where a setting is written, and therefore where it has to be changed. `file` is `None` for a process,
/// and for a container's own command and variables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum SettingSource {
    /// A flag in a manifest, a unit's `ExecStart=` or a start script, or a variable that one of these
    /// sets through `env` or a shell.
    Flag {
        file: Option<PathBuf>,
    },
    /// A variable in a manifest's `env` or a unit's `Environment=`.
    Variable {
        file: Option<PathBuf>,
    },
    EnvironmentFile {
        file: PathBuf,
    },
    /// The YAML file of `--config-file`.
    ConfigFile {
        file: PathBuf,
    },
}

impl SettingSource {
    pub fn file(&self) -> Option<PathBuf> {
        match self {
            Self::Flag { file } | Self::Variable { file } => file.clone(),
            Self::EnvironmentFile { file } | Self::ConfigFile { file } => Some(file.clone()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub host: PathBuf,
    pub container: PathBuf,
}

/// A setting's value without stray whitespace, or `None` if it is unset or empty.
pub(crate) fn value<'a>(settings: &'a BTreeMap<String, Setting>, name: &str) -> Option<&'a str> {
    let value = quorate_input::tidy(&settings.get(name)?.value).value;
    (!value.is_empty()).then_some(value)
}
