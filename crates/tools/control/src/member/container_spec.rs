//! A container's complete configuration, from which an equal container can be created: the
//! engine's own record for Docker, and the original command line for Podman.

use quorate_host::installation::syntax::{EngineCommand, RunCommand};
use quorate_host::json::{items, strings, text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The options of Podman's command line that concern only that one command, or that
/// [`ContainerSpec`] holds in another form.
const NOT_REPEATED: [&str; 15] = [
    "attach",
    "cidfile",
    "conmon-pidfile",
    "detach",
    "detach-keys",
    "entrypoint",
    "env",
    "env-file",
    "env-host",
    "name",
    "pull",
    "replace",
    "restart",
    "sig-proxy",
    "volume",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The body of Docker's request `POST /containers/create`. The other fields override it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<Value>,
    /// The options of `create`, if there is no `request`.
    pub options: Vec<String>,
    /// `NAME=VALUE`
    pub environment: Vec<String>,
    pub image: String,
    pub arguments: Vec<String>,
    pub restart_policy: String,
    pub is_running: bool,
    /// Why an equivalent container cannot be created.
    pub obstacle: Option<String>,
}

impl ContainerSpec {
    /// `found` is the output of `inspect`.
    pub fn parse(found: &Value, is_podman: bool) -> Self {
        let mut arguments = strings(&found["Args"]);
        // For a command without arguments, Podman reports the executable itself in `Args`.
        if arguments == [text(&found["Path"])] {
            arguments.clear();
        }
        let rootfs = found["Rootfs"].as_str().filter(|path| !path.is_empty());
        let policy = &found["HostConfig"]["RestartPolicy"];
        let mut spec = Self {
            request: None,
            options: Vec::new(),
            environment: strings(&found["Config"]["Env"]),
            image: rootfs.unwrap_or(text(&found["Config"]["Image"])).to_owned(),
            arguments,
            restart_policy: match (text(&policy["Name"]), policy["MaximumRetryCount"].as_u64()) {
                ("", _) => "no".to_owned(),
                (name, Some(n_tries @ 1..)) => format!("{name}:{n_tries}"),
                (name, _) => name.to_owned(),
            },
            is_running: found["State"]["Running"] == true || found["State"]["Restarting"] == true,
            obstacle: None,
        };
        let copied = match is_podman {
            true => podman_options(found).map(|options| spec.options = options),
            false => docker_request(found).map(|request| spec.request = Some(request)),
        };
        spec.obstacle = copied.err().map(str::to_owned);
        spec
    }

    /// `request`, with this specification's command, variables and image.
    pub fn edited_request(&self) -> Option<Value> {
        let mut request = self.request.clone()?;
        request["Cmd"] = json!(self.arguments);
        request["Env"] = json!(self.environment);
        request["Image"] = json!(self.image);
        Some(request)
    }
}

/// The name and mount point of each volume.
fn volumes(found: &Value) -> impl Iterator<Item = (&str, &str)> {
    let volumes = items(&found["Mounts"]).filter(|mount| mount["Type"] == "volume");
    volumes.map(|mount| (text(&mount["Name"]), text(&mount["Destination"])))
}

fn is_same_path(one: &str, other: &str) -> bool {
    std::path::Path::new(one) == std::path::Path::new(other)
}

fn docker_request(found: &Value) -> Result<Value, &'static str> {
    let (mut request, mut host) = (found["Config"].clone(), found["HostConfig"].clone());
    // An anonymous volume has to be named, or the new container would get an empty one.
    let mut binds = strings(&host["Binds"]);
    for (name, target) in volumes(found) {
        let mut mounts = host["Mounts"].as_array_mut().into_iter().flatten();
        let is_bound =
            |bind: &String| bind.split(':').nth(1).is_some_and(|bound| is_same_path(bound, target));
        match mounts.find(|mount| is_same_path(text(&mount["Target"]), target)) {
            Some(mount) => mount["Source"] = json!(name),
            None if binds.iter().any(is_bound) => {}
            None => binds.push(format!("{name}:{target}")),
        }
    }
    host["Binds"] = json!(binds);
    if text(&host["NetworkMode"]).starts_with("container:") {
        request["Hostname"] = json!("");
    }
    let networks = found["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    let endpoints: serde_json::Map<_, _> = networks
        .map(|(name, settings)| {
            let requested = ["IPAMConfig", "Links", "Aliases", "DriverOpts"];
            (name.clone(), Value::from_iter(requested.map(|key| (key, settings[key].clone()))))
        })
        .collect();
    // Before Docker 25, a container is created with only one.
    if endpoints.len() > 1 {
        return Err("it is connected to several networks");
    }
    request["Entrypoint"] = json!([found["Path"]]);
    request["HostConfig"] = host;
    request["NetworkingConfig"] = json!({"EndpointsConfig": endpoints});
    Ok(request)
}

fn podman_options(found: &Value) -> Result<Vec<String>, &'static str> {
    let command = strings(&found["Config"]["CreateCommand"]);
    let Some(EngineCommand::Run(run)) =
        EngineCommand::parse("podman", command.get(1..).unwrap_or_default())
    else {
        return Err("Podman has not recorded the command that created it");
    };
    if items(&found["Config"]["Env"]).any(|variable| text(variable).contains('\n')) {
        return Err("one of its variables has several lines");
    }
    let repeated = run.options.iter().filter(|(name, _)| !NOT_REPEATED.contains(&name.as_str()));
    let mut options: Vec<_> = repeated.map(|(name, value)| format!("--{name}={value}")).collect();
    if options
        .iter()
        .any(|option| ["=./", "=../", "=new:"].iter().any(|part| option.contains(part)))
    {
        return Err("its command has a relative path, or creates a pod");
    }
    options.extend(podman_volumes(found, &run)?);
    options.push(format!("--entrypoint={}", text(&found["Path"])));
    Ok(options)
}

/// Each volume with its real source, which may have been relative or anonymous, and its options.
fn podman_volumes(found: &Value, run: &RunCommand) -> Result<Vec<String>, &'static str> {
    let mut options = Vec::new();
    for mount in items(&found["Mounts"]) {
        let (target, is_volume) = (text(&mount["Destination"]), mount["Type"] == "volume");
        let source = text(&mount[if is_volume { "Name" } else { "Source" }]);
        let mut given =
            run.values("volume").map(|volume| volume.splitn(3, ':').collect::<Vec<_>>());
        let given = given.find(|parts| is_same_path(parts[parts.len().min(2) - 1], target));
        let has_field = |option: &str, wanted: &str| {
            option.split(',').any(|field| {
                field.split_once('=').is_some_and(|(_, value)| is_same_path(value, wanted))
            })
        };
        match (given, run.values("mount").find(|option| has_field(option, target))) {
            (Some(parts), _) => {
                let flags = parts.get(2).map(|flags| format!(":{flags}")).unwrap_or_default();
                options.push(format!("--volume={source}:{target}{flags}"));
            }
            (None, Some(option)) if is_volume && !has_field(option, source) => {
                return Err("its --mount has an anonymous volume");
            }
            (None, None) if is_volume => options.push(format!("--volume={source}:{target}")),
            (None, _) => {}
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inspected() -> Value {
        json!({
            "Path": "etcd", "Args": ["--name=m1"], "State": {"Running": true},
            "Config": {"Image": "etcd:v3.5", "Env": ["A=b"], "Healthcheck": {"Test": ["CMD", "true"]}},
            "HostConfig": {
                "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 5},
                "Binds": ["/srv/pki:/tls:Z"], "GroupAdd": ["disk"],
            },
            "NetworkSettings": {"Networks": {"db": {"Aliases": ["etcd1"], "IPAddress": "10.0.0.2"}}},
            "Mounts": [
                {"Type": "volume", "Name": "0a1b", "Destination": "/data"},
                {"Type": "bind", "Source": "/srv/pki", "Destination": "/tls"},
            ],
        })
    }

    #[test]
    fn docker_gets_its_whole_record_back() {
        let mut found = inspected();
        let spec = ContainerSpec::parse(&found, false);
        let request = spec.edited_request().expect("a request");
        assert_eq!(request["Healthcheck"], found["Config"]["Healthcheck"]);
        assert_eq!(request["HostConfig"]["GroupAdd"], json!(["disk"]));
        assert_eq!(request["HostConfig"]["Binds"], json!(["/srv/pki:/tls:Z", "0a1b:/data"]));
        assert_eq!(
            request["NetworkingConfig"]["EndpointsConfig"]["db"]["Aliases"],
            json!(["etcd1"])
        );
        assert_eq!((spec.restart_policy.as_str(), spec.is_running), ("on-failure:5", true));
        found["NetworkSettings"]["Networks"]["second"] = json!({});
        assert!(spec.obstacle.is_none() && ContainerSpec::parse(&found, false).obstacle.is_some());
    }

    #[test]
    fn podman_repeats_its_command_with_the_real_volumes() {
        let mut found = inspected();
        assert!(ContainerSpec::parse(&found, true).obstacle.is_some());
        let command =
            "podman run -d --name kv --group-add disk -e A -v /data -v ./pki:/tls:Z etcd:v3.5";
        found["Config"]["CreateCommand"] = Value::from_iter(command.split(' '));
        assert_eq!(
            ContainerSpec::parse(&found, true).options.join(" "),
            "--group-add=disk --volume=0a1b:/data --volume=/srv/pki:/tls:Z --entrypoint=etcd"
        );
    }
}
