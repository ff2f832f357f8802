//! Reads the settings needed to recreate a Docker or Podman container from `inspect`.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{AgentError, Result};
use crate::system::program;

/// The fields of `inspect` that are copied to the new container, with their options.
const COPIED: [(&str, &str); 15] = [
    ("/Config/User", "--user"),
    ("/Config/WorkingDir", "--workdir"),
    ("/HostConfig/Privileged", "--privileged"),
    ("/HostConfig/ReadonlyRootfs", "--read-only"),
    ("/HostConfig/CapAdd", "--cap-add"),
    ("/HostConfig/CapDrop", "--cap-drop"),
    ("/HostConfig/SecurityOpt", "--security-opt"),
    ("/HostConfig/ExtraHosts", "--add-host"),
    ("/HostConfig/Dns", "--dns"),
    ("/HostConfig/Memory", "--memory"),
    ("/HostConfig/CpuShares", "--cpu-shares"),
    ("/HostConfig/CpusetCpus", "--cpuset-cpus"),
    ("/HostConfig/OomScoreAdj", "--oom-score-adj"),
    ("/HostConfig/LogConfig/Type", "--log-driver"),
    ("/Path", "--entrypoint"),
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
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

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

impl ContainerSpec {
    pub fn read(runtime: &str, name: &str) -> Result<Self> {
        let inspected = program::run(runtime, &["container", "inspect", name])?;
        let found = serde_json::from_str::<Value>(&inspected).unwrap_or_default()[0].take();
        if found["HostConfig"]["AutoRemove"] == true {
            return Err(AgentError::refused(
                format!("the container {name} has --rm, so stopping it would delete it"),
                "Recover with --from-data-dir and --data-dir, and start the members yourself.",
            ));
        }
        let mut spec = Self::parse(&found);
        // The tag may have moved to another release since the container was created.
        let id = text(&found["Image"]);
        let tagged =
            program::run(runtime, &["image", "inspect", "--format", "{{.Id}}", &spec.image]);
        if !id.is_empty() && !tagged.is_ok_and(|tagged| tagged.trim() == id) {
            id.clone_into(&mut spec.image);
        }
        Ok(spec)
    }

    fn parse(found: &Value) -> Self {
        let strings = |value| items(value).map(|item| text(item).to_owned()).collect::<Vec<_>>();
        let (environment, network) = (strings(&found["Config"]["Env"]), network(found));
        let is_multiline = environment.iter().any(|variable| variable.contains('\n'));
        let obstacle = is_multiline.then_some("one of its variables has several lines");
        let obstacle = obstacle.or(network.as_ref().err().copied()).map(str::to_owned);
        let mut options =
            [copied_options(found), mounts(found), network.unwrap_or_default()].concat();
        let mut image = text(&found["Config"]["Image"]);
        if let Some(rootfs) = found["Rootfs"].as_str().filter(|path| !path.is_empty()) {
            options.push("--rootfs".to_owned());
            image = rootfs;
        }
        let mut arguments = strings(&found["Args"]);
        // For a command without arguments, Podman reports the executable itself in `Args`.
        if arguments == [text(&found["Path"])] {
            arguments.clear();
        }
        Self {
            obstacle,
            options,
            environment,
            image: image.to_owned(),
            arguments,
            restart_policy: match text(&found["HostConfig"]["RestartPolicy"]["Name"]) {
                "" => "no".to_owned(),
                policy => policy.to_owned(),
            },
            is_running: found["State"]["Running"] == true || found["State"]["Restarting"] == true,
        }
    }
}

fn copied_options(found: &Value) -> Vec<String> {
    let mut options = Vec::new();
    for (pointer, option) in COPIED {
        match found.pointer(pointer).unwrap_or(&Value::Null) {
            Value::Bool(true) => options.push(option.to_owned()),
            Value::Number(n) if n.as_i64() != Some(0) => options.push(format!("{option}={n}")),
            Value::String(value) if !value.is_empty() => options.push(format!("{option}={value}")),
            list => options.extend(items(list).map(|item| format!("{option}={}", text(item)))),
        }
    }
    let host = &found["HostConfig"];
    if let Some(nanos) = host["NanoCpus"].as_f64().filter(|nanos| *nanos > 0.0) {
        options.push(format!("--cpus={}", nanos / 1e9));
    }
    if host["Cgroups"] == "disabled" {
        options.push("--cgroups=disabled".to_owned());
    }
    for limit in items(&host["Ulimits"]) {
        let name = text(&limit["Name"]).trim_start_matches("RLIMIT_").to_lowercase();
        options.push(format!("--ulimit={name}={}:{}", limit["Soft"], limit["Hard"]));
    }
    let maps = [
        ("--label", &found["Config"]["Labels"]),
        ("--log-opt", &host["LogConfig"]["Config"]),
        ("--sysctl", &host["Sysctls"]),
    ];
    for (option, map) in maps {
        options
            .extend(entries(map).map(|(name, value)| format!("{option}={name}={}", text(value))));
    }
    options
}

fn mounts(found: &Value) -> Vec<String> {
    let option = |mount: &Value| {
        let target = text(&mount["Destination"]);
        let access = if mount["RW"] == false { ":ro" } else { "" };
        match text(&mount["Type"]) {
            "tmpfs" => format!("--tmpfs={target}"),
            "volume" => format!("--volume={}:{target}{access}", text(&mount["Name"])),
            _ => format!("--volume={}:{target}{access}", text(&mount["Source"])),
        }
    };
    items(&found["Mounts"]).map(option).collect()
}

fn network(found: &Value) -> Result<Vec<String>, &'static str> {
    let mode = text(&found["HostConfig"]["NetworkMode"]);
    let networks: Vec<_> = entries(&found["NetworkSettings"]["Networks"]).collect();
    let (name, settings) = match networks[..] {
        [_, _, ..] => return Err("it is connected to several networks"),
        [only] if mode != "host" => only,
        _ => return Ok(vec![format!("--network={mode}")]),
    };
    let mut options = vec![format!("--network={name}")];
    options.push(format!("--hostname={}", text(&found["Config"]["Hostname"])));
    let address =
        settings["IPAMConfig"]["IPv4Address"].as_str().filter(|address| !address.is_empty());
    options.extend(address.map(|address| format!("--ip={address}")));
    let aliases = items(&settings["Aliases"]).map(text);
    options.extend(aliases.map(|alias| format!("--network-alias={alias}")));
    for (port, bindings) in entries(&found["HostConfig"]["PortBindings"]) {
        for binding in items(bindings) {
            let address = match text(&binding["HostIp"]) {
                "" => String::new(),
                ip if ip.contains(':') => format!("[{ip}]:"),
                ip => format!("{ip}:"),
            };
            options.push(format!("--publish={address}{}:{port}", text(&binding["HostPort"])));
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The fields are those of the Docker Engine API.
    #[test]
    fn a_compose_container_keeps_its_network_and_volumes() {
        let mut found = json!({
            "Path": "etcd", "Args": ["--name=m1"], "State": {"Running": true},
            "Config": {"Image": "etcd:v3.5", "Hostname": "m1", "Env": ["A=b"], "Labels": {"app": "db"}},
            "HostConfig": {
                "NetworkMode": "db", "RestartPolicy": {"Name": "always"}, "Memory": 1024, "CapAdd": null,
                "LogConfig": {"Config": {"max-size": "10m"}},
                "PortBindings": {"2379/tcp": [{"HostIp": "10.0.0.1", "HostPort": "12379"}]},
            },
            "NetworkSettings": {"Networks": {"db": {"Aliases": ["etcd1"], "IPAMConfig": null}}},
            "Mounts": [
                {"Type": "volume", "Name": "data", "Destination": "/data", "RW": true},
                {"Type": "bind", "Source": "/pki", "Destination": "/tls", "RW": false},
            ],
        });
        let spec = ContainerSpec::parse(&found);
        assert_eq!(
            spec.options.join(" "),
            "--memory=1024 --entrypoint=etcd --label=app=db --log-opt=max-size=10m --volume=data:/data --volume=/pki:/tls:ro \
             --network=db --hostname=m1 --network-alias=etcd1 --publish=10.0.0.1:12379:2379/tcp"
        );
        assert_eq!((spec.restart_policy.as_str(), spec.is_running), ("always", true));
        found["NetworkSettings"]["Networks"]["second"] = json!({});
        assert!(spec.obstacle.is_none() && ContainerSpec::parse(&found).obstacle.is_some());
    }
}
