//! Predicts what `inspect` would print for the container that a unit's `run` command creates. Such
//! a container may not exist while its unit is stopped, and an old one has outdated settings.

use serde_json::{Map, Value, json};

use super::owner::Wrapper;
use super::runtime::{Runtime, text};
use crate::installation::host::Host;
use crate::installation::launch::{Launch, is_unknown};
use crate::installation::problem::ProblemKind;
use crate::installation::syntax::{EngineCommand, RunCommand};
use crate::json::strings;

/// `None` unless the unit's command is a `run` of this runtime that is fully understood.
pub(super) fn predict(host: &Host, runtime: &Runtime, wrapper: &Wrapper) -> Option<Value> {
    let (invocation, launch) = (&wrapper.invocation, &wrapper.invocation.launch);
    let EngineCommand::Run(run) = &invocation.command else { return None };
    if !invocation.uses(runtime.name) || launch.unsupported.is_some() || is_unknown(&run.image) {
        return None;
    }
    let image = &runtime.inspect("image", &run.image).unwrap_or_default()["Config"];
    let mut words = match run.value("entrypoint") {
        Some(program) => Vec::from_iter((!program.is_empty()).then(|| program.to_owned())),
        None => strings(&image["Entrypoint"]),
    };
    let uses_default = run.command.is_empty() && run.value("entrypoint").is_none();
    words.extend(if uses_default { strings(&image["Cmd"]) } else { run.command.clone() });
    let (path, args) = words.split_first()?;
    Some(json!({
        "Name": run.value("name").unwrap_or(&wrapper.unit),
        "Path": path,
        "Args": args,
        "Config": {
            "Image": run.image,
            "Env": ([strings(&image["Env"]), variables(host, run, launch)?].concat()),
            "WorkingDir": run.value("workdir").or(text(&image["WorkingDir"])),
            "User": run.value("user").or(text(&image["User"])),
            "Hostname": run.value("hostname"),
        },
        "HostConfig": {
            "NetworkMode": run.value("network").or(run.value("net")),
            "PortBindings": port_bindings(run),
        },
        "Mounts": mounts(host, runtime, run, wrapper),
    }))
}

/// Whether [`predict`] has to leave out some of the container's mounts.
pub(super) fn has_unknown_mounts(wrapper: &Wrapper) -> bool {
    let EngineCommand::Run(run) = &wrapper.invocation.command else { return false };
    run.value("volumes-from").is_some()
        || run.values("volume").chain(run.values("mount")).any(is_unknown)
}

/// `--env` overrides `--env-file`. A name without a value takes the client's.
fn variables(host: &Host, run: &RunCommand, launch: &Launch) -> Option<Vec<String>> {
    let read = |file| host.read(&launch.host_file(host, file)?, None).ok();
    let files: Vec<_> = run.values("env-file").map(read).collect::<Option<_>>()?;
    let lines = files.iter().flat_map(|text| text.lines()).map(str::trim_start);
    let entries = lines.filter(|line| !line.starts_with('#')).chain(run.values("env"));
    let complete = |entry: &str| match entry.contains('=') {
        true => Some(entry.to_owned()),
        false => Some(format!("{entry}={}", launch.environment.get(entry)?.value)),
    };
    Some(entries.filter_map(complete).collect())
}

/// `--publish` has the form `[IP:]HOST-PORTS:PORTS[/tcp]`, where ports may be a range.
fn port_bindings(run: &RunCommand) -> Map<String, Value> {
    let range = |ports: &str| {
        let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    };
    let bindings = run.values("publish").filter_map(|published| {
        let mut parts = published.trim_end_matches("/tcp").rsplitn(3, ':');
        let ports = range(parts.next()?)?.zip(range(parts.next()?)?);
        let ip = parts.next().unwrap_or_default().trim_matches(['[', ']']);
        Some(ports.map(move |(port, on_host)| {
            (format!("{port}/tcp"), json!([{"HostIp": ip, "HostPort": on_host.to_string()}]))
        }))
    });
    bindings.flatten().collect()
}

/// Anonymous volumes are left out, because each new container gets an empty one.
fn mounts(host: &Host, runtime: &Runtime, run: &RunCommand, wrapper: &Wrapper) -> Vec<Value> {
    let volumes = run.values("volume").filter_map(|volume| {
        let mut parts = volume.split(':');
        parts.next().zip(parts.next())
    });
    let mounts = run.values("mount").filter_map(|mount| {
        let fields = || mount.split(',').filter_map(|field| field.split_once('='));
        let field = |keys: &[&str]| Some(fields().find(|(key, _)| keys.contains(key))?.1);
        field(&["source", "src"]).zip(field(&["target", "destination", "dst"]))
    });
    let mount = |(source, target): (&str, &str)| {
        if source.starts_with(['/', '.']) {
            let source = wrapper.invocation.launch.absolute(source);
            return Some(json!({"Source": source, "Destination": target}));
        }
        let volume = runtime.inspect("volume", source);
        if volume.is_none() && crate::installation::candidate::is_named_for_server(&run.image) {
            let reason =
                format!("it does not exist yet; run `{} volume create {source}`", runtime.name);
            host.report(ProblemKind::Ignored, format!("the volume of {}", wrapper.unit), reason);
        }
        let volume = volume?;
        Some(
            json!({"Source": volume["Mountpoint"], "Destination": target, "Driver": volume["Driver"]}),
        )
    };
    volumes.chain(mounts).filter(|(source, _)| !is_unknown(source)).filter_map(mount).collect()
}
