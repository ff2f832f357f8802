//! Docker and Podman containers, running or stopped, from `inspect`.

use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use serde_json::Value;

use super::command::{Program, follow};
use super::process::environment;
use crate::candidate::{Candidate, is_named_for_server, server_in_image, server_named};
use crate::detection::ProblemKind;
use crate::endpoints::Network;
use crate::host::Host;
use crate::installation::{Control, Kind, Mount, Owner, Server, Setting, SettingSource};
use crate::launch::Launch;

/// Where to look for `docker` and `podman`. `PATH` is not searched, because the binary that is found runs as root.
const PROGRAM_DIRS: [&str; 4] = ["/usr/local/bin", "/usr/bin", "/bin", "/snap/bin"];
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_OUTPUT_BYTES: u64 = 64 << 20;
/// The default settings of the start script in Bitnami's image. The container's own settings override them.
const BITNAMI_DEFAULTS: [(&str, &str); 2] =
    [("ETCD_DATA_DIR", "/bitnami/etcd/data"), ("ETCD_LISTEN_CLIENT_URLS", "http://0.0.0.0:2379")];
/// The script passes this file with `--config-file` if it exists.
const BITNAMI_CONFIG: &str = "/opt/bitnami/etcd/conf/etcd.yaml";

/// Words in a command or image that mark a tool, which may mount a member's data without being the member.
const TOOLS: [&str; 6] = ["backup", "snapshot", "restore", "etcdctl", "etcdutl", "exporter"];

pub(crate) fn containers(host: &Host) -> Vec<Candidate> {
    let mut found = Vec::new();
    for runtime in Runtime::installed(host) {
        // A failing runtime must not stop the recovery of a member that has nothing to do with it.
        let subject = format!("the containers of {}", runtime.name);
        let ignore = |reason: &String| host.report(ProblemKind::Ignored, subject, reason);
        let all = runtime.inspect_all().inspect_err(ignore).unwrap_or_default();
        found.extend(all.iter().filter_map(|json| candidate(host, runtime.name, json)));
    }
    found
}

struct Runtime {
    name: &'static str,
    program: PathBuf,
    /// Pins the client to this host, whatever `DOCKER_HOST` or a context says.
    flags: Vec<String>,
}

impl Runtime {
    fn installed(host: &Host) -> Vec<Runtime> {
        let socket = host.path("/run/docker.sock");
        let docker = ("docker", vec![format!("--host=unix://{}", socket.display())], socket);
        let podman = ("podman", Vec::new(), host.path("/var/lib/containers/storage"));
        let find = |(name, flags, state): (&'static str, Vec<String>, PathBuf)| {
            let paths = PROGRAM_DIRS.map(|dir| host.path(dir).join(name));
            let program =
                paths.into_iter().find(|path| host.exists(&state) && host.exists(path))?;
            let ignore = |error: &_| host.report(ProblemKind::Ignored, program.display(), error);
            host.trusted(&program, None).inspect_err(ignore).ok()?;
            Some(Runtime { name, program, flags })
        };
        [docker, podman].into_iter().filter_map(find).collect()
    }

    fn inspect_all(&self) -> Result<Vec<Value>, String> {
        let ids = self.run(&["ps", "--all", "--quiet"])?;
        if ids.trim().is_empty() {
            return Ok(Vec::new());
        }
        let args = ["container", "inspect"].into_iter().chain(ids.split_whitespace());
        serde_json::from_str(&self.run(&Vec::from_iter(args))?)
            .map_err(|error| format!("`{} inspect` printed invalid JSON: {error}", self.name))
    }

    /// Returns the output. `inspect` fails if a container has just been removed, but still prints the others.
    fn run(&self, args: &[&str]) -> Result<String, String> {
        let mut command = Command::new(&self.program);
        command.args(&self.flags).args(args).env_remove("CONTAINER_HOST");
        command.env_remove("CONTAINER_CONNECTION").env_remove("DOCKER_TLS_VERIFY");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let failed = |reason: &str| format!("`{} {}` {reason}", self.name, args[0]);
        let mut child = command.spawn().map_err(|error| failed(&format!("failed: {error}")))?;
        let (stdout, (sender, receiver)) = (child.stdout.take(), mpsc::sync_channel(1));
        std::thread::spawn(move || {
            let mut text = String::new();
            let read = stdout.map(|pipe| pipe.take(MAX_OUTPUT_BYTES).read_to_string(&mut text));
            sender.send(read.and_then(Result::ok).map(|_| text))
        });
        let output = receiver.recv_timeout(TIMEOUT).ok().flatten();
        if output.is_none() {
            _ = child.kill();
        }
        let succeeded = child.wait().is_ok_and(|status| status.success());
        match output {
            Some(text) if succeeded || !text.is_empty() => Ok(text),
            Some(_) => Err(failed("failed; it may need sudo, or its daemon may be down")),
            None => Err(failed(&format!("did not respond within {} s", TIMEOUT.as_secs()))),
        }
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn strings(list: &Value) -> Vec<String> {
    items(list).filter_map(Value::as_str).map(str::to_owned).collect()
}

fn text(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

/// Builds a candidate from one container's `inspect` output. It is tentative unless its command is
/// known to run the server.
fn candidate(host: &Host, runtime: &str, container: &Value) -> Option<Candidate> {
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
    let control = match text(&config["Labels"]["PODMAN_SYSTEMD_UNIT"]) {
        Some(unit) => Control::Systemd { unit: unit.to_owned() },
        None => Control::Container { runtime: runtime.to_owned(), name: name.to_owned() },
    };
    let pid = container["State"]["Pid"].as_u64().and_then(|pid| u32::try_from(pid).ok());
    let pid = pid.filter(|pid| *pid != 0);
    let restart = text(&container["HostConfig"]["RestartPolicy"]["Name"]);
    let is_enabled = restart.is_some_and(|policy| policy != "no");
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
    Some(Candidate {
        server: quorate.or(server_in_image(image)).unwrap_or(Server::Unknown),
        network: network(container),
        is_enabled,
        is_tentative: binary.is_none(),
        data_roots: roots.filter(|_| binary.is_some() || may_be_member).collect(),
        container: pid.map(|pid| (id.to_owned(), pid)),
        // The fallback if the server's process is not visible. Not for a script, which can outlive the server.
        pid: pid.filter(|_| binary.is_some() && launch.script.is_none()),
        ..Candidate::new(host, Kind::Container, control, origin, launch)?
    })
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
    let mut networks = settings["Networks"].as_object().into_iter().flatten();
    let address = networks.find_map(|(_, network)| text(&network["IPAddress"])?.parse().ok());
    Network::Separate { published, address }
}
