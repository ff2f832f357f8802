//! Docker and Podman containers, running or stopped, from `inspect`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use serde_json::Value;

use super::command::{Program, follow};
use super::owner::{Owners, UnitOwner, compose_of};
use super::process::environment;
use super::run_command::{has_unknown_mounts, predict};
use super::runtime::{Runtime, text};
use crate::installation::candidate::{
    Candidate, is_named_for_server, server_in_image, server_named,
};
use crate::installation::endpoints::Network;
use crate::installation::host::Host;
use crate::installation::installed::{
    Container, Control, Kind, Mount, Owner, Server, Setting, SettingSource, is_anonymous_volume,
};
use crate::installation::launch::Launch;
use crate::installation::problem::ProblemKind;
use crate::installation::syntax::EngineCommand;
use crate::json::{items, strings};

/// The default settings of the start script in Bitnami's image. The container's own settings override them.
const BITNAMI_DEFAULTS: [(&str, &str); 3] = [
    ("ETCD_DATA_DIR", "/bitnami/etcd/data"),
    ("ETCD_LISTEN_CLIENT_URLS", "http://0.0.0.0:2379"),
    ("ETCD_ADVERTISE_CLIENT_URLS", "http://127.0.0.1:2379"),
];
/// The script passes this file with `--config-file` if it exists.
const BITNAMI_CONFIG: &str = "/opt/bitnami/etcd/conf/etcd.yaml";

/// Words in a command or image that mark a tool, which may mount a member's data without being the member.
const TOOLS: [&str; 6] = ["backup", "snapshot", "restore", "etcdctl", "etcdutl", "exporter"];

/// Which container describes a unit that creates one at every start, while that unit runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Instance {
    Current,
    /// As its owner would start it again.
    Next,
}

pub(crate) fn containers(host: &Host, instance: Instance) -> Vec<Candidate> {
    let (mut found, mut owners) = (Vec::new(), None);
    for runtime in Runtime::installed(host) {
        // A failing runtime must not stop the recovery of a member that has nothing to do with it.
        let subject = format!("the containers of {}", runtime.name);
        let ignore = |reason: &String| host.report(ProblemKind::Ignored, subject, reason);
        if let Ok(all) = runtime.inspect_all().inspect_err(ignore) {
            let owners = owners.get_or_insert_with(|| Owners::find(host));
            found.extend(candidates(host, &runtime, owners, &all, instance));
        }
    }
    found
}

/// A unit that creates its container at every start is described by its command, unless the
/// current container is wanted and running.
fn candidates(
    host: &Host,
    runtime: &Runtime,
    owners: &Owners,
    all: &[Value],
    instance: Instance,
) -> Vec<Candidate> {
    let mut existing =
        Vec::from_iter(all.iter().map(|json| (json, owners.unit_of(runtime.name, json))));
    let mut found = Vec::new();
    for wrapper in &owners.wrappers {
        let is_own = |owner: &Option<UnitOwner<'_>>| {
            owner.as_ref().is_some_and(|owner| owner.unit == wrapper.unit)
        };
        let is_running =
            existing.iter().any(|(json, owner)| is_own(owner) && pid_of(json).is_some());
        if is_running && (instance == Instance::Current || has_unknown_mounts(wrapper)) {
            continue;
        }
        if let Some(json) = predict(host, runtime, wrapper) {
            existing.retain(|(_, owner)| !is_own(owner));
            let owner = UnitOwner { unit: &wrapper.unit, wrapper: Some(wrapper) };
            found.extend(candidate(host, runtime.name, &json, Some(&owner)));
        }
    }
    let described =
        existing.iter().map(|(json, owner)| candidate(host, runtime.name, json, owner.as_ref()));
    found.extend(described.flatten());
    found
}

fn pid_of(container: &Value) -> Option<u32> {
    u32::try_from(container["State"]["Pid"].as_u64()?).ok().filter(|pid| *pid != 0)
}

/// Builds a candidate from one container's `inspect` output. It is tentative unless its command is
/// known to run the server.
fn candidate(
    host: &Host,
    runtime: &str,
    container: &Value,
    owner: Option<&UnitOwner<'_>>,
) -> Option<Candidate> {
    let config = &container["Config"];
    // The kubelet manages these, and would restart them.
    if !config["Labels"]["io.kubernetes.pod.name"].is_null() {
        return None;
    }
    let name = text(&container["Name"])?.trim_start_matches('/');
    let origin = format!("{runtime} container {name}");
    let mut launch = launch(host, container)?;
    let image = text(&config["Image"]).unwrap_or_default();
    let command = format!("{image} {}", launch.args.join(" "));
    let program = follow(host, &mut launch);
    let control = match owner {
        Some(owner) => Control::Systemd { unit: owner.unit.to_owned() },
        None => Control::Container { runtime: runtime.to_owned(), name: name.to_owned() },
    };
    let (pid, wrapper) = (pid_of(container), owner.and_then(|owner| owner.wrapper));
    let restart = text(&container["HostConfig"]["RestartPolicy"]["Name"]);
    let is_enabled = restart.is_some_and(|policy| policy != "no")
        || wrapper.is_some_and(|wrapper| wrapper.is_enabled);
    let is_named = is_named_for_server(name) || is_named_for_server(image);
    // A stopped container may be a member although its command does not show the server: it runs a hidden script, or
    // it restarts automatically and is named for the server. In a running one, the server's process would be found.
    let may_be_member = pid.is_none()
        && (program == Program::Hidden || (is_enabled && is_named && launch.script.is_none()))
        && !TOOLS.iter().any(|tool| command.contains(tool));
    let binary = if let Program::Server(binary) = &program { Some(binary) } else { None };
    let quorate = binary.and_then(server_named).filter(|server| *server == Server::Quorate);
    let id = text(&container["Id"]).unwrap_or_default();
    let writable = items(&container["Mounts"]).filter(|mount| mount["RW"] != false);
    let roots = writable.filter_map(|mount| text(&mount["Destination"]).map(PathBuf::from));
    let network = network(container);
    let is_reused = is_reused(container, owner);
    let container_facts = Container {
        runtime: runtime.to_owned(),
        name: name.to_owned(),
        compose: compose_of(container),
        unit_file: wrapper.and_then(|wrapper| wrapper.file.clone()),
        has_own_network: network != Network::Host,
        address: address(container),
        lasting_mounts: lasting_mounts(container, is_reused),
        is_reused,
    };
    Some(Candidate {
        container_facts: Some(container_facts),
        server: quorate.or(server_in_image(image)).unwrap_or(Server::Unknown),
        network,
        is_enabled,
        is_tentative: binary.is_none(),
        data_roots: roots.filter(|_| binary.is_some() || may_be_member).collect(),
        container: pid.map(|pid| (id.to_owned(), pid)),
        // The fallback if the server's process is not visible. Not for a script, which can outlive the server.
        pid: pid.filter(|_| binary.is_some() && launch.script.is_none()),
        ..Candidate::new(host, Kind::Container, control, origin, launch)?
    })
}

/// Whether its owner starts the same container again, rather than a new one.
fn is_reused(container: &Value, owner: Option<&UnitOwner<'_>>) -> bool {
    let command = owner.map(|owner| owner.wrapper.map(|wrapper| &wrapper.invocation.command));
    matches!(command, None | Some(Some(EngineCommand::Start { .. })))
        && container["HostConfig"]["AutoRemove"] != true
}

/// The mount points whose content is on the host while the container is stopped, and is still the
/// container's when its owner has started it again.
fn lasting_mounts(container: &Value, is_reused: bool) -> Vec<PathBuf> {
    let is_lasting = |mount: &&Value| {
        let is_anonymous = text(&mount["Name"]).is_some_and(is_anonymous_volume);
        // A plugin mounts its volume only for a running container.
        let is_local = text(&mount["Driver"]).is_none_or(|driver| driver == "local");
        mount["Type"] != "tmpfs" && is_local && (is_reused || !is_anonymous)
    };
    let lasting = items(&container["Mounts"]).filter(is_lasting);
    lasting.filter_map(|mount| text(&mount["Destination"]).map(PathBuf::from)).collect()
}

fn launch(host: &Host, container: &Value) -> Option<Launch> {
    let config = &container["Config"];
    let mut words = vec![text(&container["Path"])?.to_owned()];
    words.extend(strings(&container["Args"]));
    // Podman repeats the program as the first argument if the image has no entry point.
    if words.get(1) == words.first() {
        words.remove(0);
    }
    let mounts = items(&container["Mounts"]).filter_map(|mount| {
        let (source, target) = (text(&mount["Source"])?, text(&mount["Destination"])?);
        Some(Mount { host: host.path(source), container: target.into() })
    });
    let mut launch = Launch {
        args: words,
        environment: environment(&strings(&config["Env"])),
        working_dir: text(&config["WorkingDir"]).unwrap_or("/").into(),
        mounts: mounts.collect(),
        owner: owner(text(&config["User"]).unwrap_or("root")),
        has_image: true,
        image: text(&config["Image"]).map(str::to_owned),
        ..Launch::default()
    };
    // The runtime sets this variable when the container starts.
    if let Some(name) = text(&config["Hostname"]) {
        launch.set_variable("HOSTNAME", name);
    }
    if launch.args.last().is_some_and(|script| script == "/opt/bitnami/scripts/etcd/run.sh") {
        apply_bitnami_script(host, &mut launch);
    }
    Some(launch)
}

fn apply_bitnami_script(host: &Host, launch: &mut Launch) {
    launch.args = vec!["etcd".to_owned()];
    for (name, value) in BITNAMI_DEFAULTS {
        let setting =
            Setting { value: value.into(), source: SettingSource::Variable { file: None } };
        launch.environment.entry(name.to_owned()).or_insert(setting);
    }
    let is_mounted = launch.mount_of(BITNAMI_CONFIG).is_some();
    if is_mounted && host.exists(&launch.host_path(host, BITNAMI_CONFIG)) {
        launch.args.push(format!("--config-file={BITNAMI_CONFIG}"));
    } else if launch.environment.keys().any(|name| name.starts_with("ETCD_CFG_")) {
        launch.unsupported = Some("Bitnami's ETCD_CFG_* variables are not supported".to_owned());
    }
}

/// `None` for a user name, which only the image's /etc/passwd can resolve.
fn owner(user: &str) -> Option<Owner> {
    let (user, group) = user.split_once(':').unwrap_or((user, "root"));
    let id = |name: &str| if name == "root" { Some(0) } else { name.parse().ok() };
    Some(Owner { uid: id(user)?, gid: id(group)? })
}

fn network(container: &Value) -> Network {
    if container["HostConfig"]["NetworkMode"] == "host" {
        return Network::Host;
    }
    let settings = &container["NetworkSettings"];
    // A running container reports the ports that were chosen for it. A stopped one has only the requested ones.
    let tables = [&settings["Ports"], &container["HostConfig"]["PortBindings"]];
    let mut published = Vec::new();
    for (port, bindings) in tables.into_iter().filter_map(Value::as_object).flatten() {
        published.extend(items(bindings).filter_map(|binding| {
            let ip = text(&binding["HostIp"]).and_then(|ip| ip.parse().ok());
            let ip: IpAddr = ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
            let to = SocketAddr::new(ip, text(&binding["HostPort"])?.parse().ok()?);
            Some((port.strip_suffix("/tcp")?.parse().ok()?, to))
        }));
    }
    Network::Separate { published, address: address(container) }
}

fn address(container: &Value) -> Option<IpAddr> {
    let mut networks = container["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    networks.find_map(|(_, network)| text(&network["IPAddress"])?.parse().ok())
}
