//! Asks a member's supervisor whether it would start the member after a reboot, and with its disk.

use std::path::{Path, PathBuf};

use quorate_advice::Repair;
use serde_json::Value;

use crate::examination::fault::{Fault, Weight};
use crate::examination::reasons::Next;
use crate::examination::settings;
use crate::installation::{Control, Host, Installation, MountTable, Runtime, unit_properties};

/// The units that start another one when they start. An old systemd omits those that it does not know.
const STARTED_BY: [&str; 4] = ["WantedBy", "RequiredBy", "BoundBy", "UpheldBy"];
/// The labels of containers that an orchestrator starts: Swarm, Nomad and ECS.
const ORCHESTRATORS: [&str; 3] =
    ["com.docker.swarm.", "com.hashicorp.nomad.", "com.amazonaws.ecs."];

/// `None` also if that is unknown, as for a process that was started by hand.
pub(crate) fn stays_down(member: &Installation) -> Option<Fault> {
    let host = &Host::current();
    match &member.control {
        Control::Systemd { unit } | Control::Embedded { unit, .. } => of_unit(host, unit),
        Control::StaticPod { .. } => of_unit(host, "kubelet.service"),
        Control::Container { runtime, name } => {
            let container = Runtime::named(host, runtime)?.inspect("container", name)?;
            let unit =
                if runtime == "podman" { "podman-restart.service" } else { "docker.service" };
            // A user's own engine has a unit of that user.
            if runtime == "podman" && !host.is_caller_root() {
                return of_container(member, &container);
            }
            of_container(member, &container).or_else(|| of_unit(host, unit))
        }
        Control::Unmanaged => None,
    }
}

fn no_autostart(evidence: impl Into<String>) -> Fault {
    let fault = Fault::new("no-autostart", "it would not start after a reboot");
    Fault { next: Next::Nothing, ..fault.evidence(evidence) }
}

/// The unit may also be the container engine's, or the kubelet's.
fn of_unit(host: &Host, unit: &str) -> Option<Fault> {
    let names = format!("UnitFileState,TriggeredBy,{}", STARTED_BY.join(","));
    let properties = unit_properties(host, unit, &names)?;
    let get = |name: &str| properties.get(name).map_or("", String::as_str);
    // A socket starts nothing until a client connects.
    let is_triggered = get("TriggeredBy").split_whitespace().any(|it| !it.ends_with(".socket"));
    let (state, repair) = match get("UnitFileState") {
        "masked" => ("is masked", Repair::Unmask(unit.to_owned())),
        _ if is_triggered || STARTED_BY.iter().any(|name| !get(name).is_empty()) => return None,
        "disabled" | "linked" => ("is disabled", Repair::Enable(unit.to_owned())),
        "static" => ("has no [Install] section", Repair::AddWants(unit.to_owned())),
        _ => return None,
    };
    let fix = "Unless something else starts it, make systemd do so.";
    Some(Fault { repairs: vec![repair], ..no_autostart(format!("{unit} {state}")).fix(fix) })
}

/// The restart policy of a container that only its engine would start.
fn restart_policy(container: &Value) -> Option<&str> {
    let mut labels = container["Config"]["Labels"].as_object().into_iter().flatten();
    if labels.any(|(name, _)| ORCHESTRATORS.iter().any(|start| name.starts_with(start))) {
        return None;
    }
    container["HostConfig"]["RestartPolicy"]["Name"].as_str()
}

fn of_container(member: &Installation, container: &Value) -> Option<Fault> {
    if matches!(restart_policy(container)?, "always" | "unless-stopped") {
        return None;
    }
    if container["HostConfig"]["AutoRemove"] == true {
        let fix =
            "Create it again with the same volumes, and with `--restart always` in place of --rm.";
        return Some(no_autostart("Its container was run with --rm").fix(fix));
    }
    let own = member.container.as_ref();
    let docker = own.filter(|own| own.runtime == "docker");
    let repairs = Vec::from_iter(docker.map(|own| Repair::RestartPolicy(own.name.clone())));
    // Projects are often brought up by a script or a job, which the engine does not know of.
    let is_project = own.is_some_and(|own| own.compose.is_some());
    let weight = if is_project { Weight::Note } else { Weight::Warning };
    let definition = settings::definition(member);
    let fix = format!(
        "Unless something else starts it, set the restart policy `always` in {definition}."
    );
    let fault = no_autostart("Its container has no restart policy that applies at boot");
    Some(Fault { repairs, weight, ..fault.fix(fix) })
}

pub(crate) fn unmounted_disk(member: &Installation) -> Option<Fault> {
    let mut dirs = [Some(&member.data_dir), member.wal_dir.as_ref()].into_iter().flatten();
    let is_supervised = member.control != Control::Unmanaged;
    let point = dirs.find_map(|dir| is_supervised.then(|| mounted_by_hand(dir))?)?;
    let point = point.display();
    let fault = Fault::new("unmounted-disk", "it would start without its data after a reboot")
        .evidence(format!(
            "Its disk is mounted at {point}, but neither /etc/fstab nor a unit has it"
        ))
        .fix(format!("Add {point} to /etc/fstab."));
    Some(Fault { next: Next::Nothing, ..fault })
}

/// The mount point of a disk that holds this directory, if nothing would mount it after a reboot.
fn mounted_by_hand(dir: &Path) -> Option<PathBuf> {
    let host = &Host::current();
    // A container's manager makes its mounts.
    if !host.is_own_root() || host.exists(&host.path("/run/systemd/container")) {
        return None;
    }
    let table = MountTable::read(&host.path("/proc/self"));
    let point = table.disk_of(&dir.canonicalize().ok()?)?;
    let text = point.to_str()?;
    let is_named = |file: &&str| names_mount_point(&host.read_untrusted(&host.path(file)), text);
    if ["/etc/fstab", "/etc/rc.local", "/etc/rc.d/rc.local"].iter().any(is_named) {
        return None;
    }
    let unit = unit_properties(host, text, "FragmentPath")?;
    unit.get("FragmentPath")?.is_empty().then_some(point)
}

fn names_mount_point(file: &str, point: &str) -> bool {
    let lines = file.lines().filter(|line| !line.trim_start().starts_with('#'));
    let mut words = lines.flat_map(str::split_whitespace);
    words.any(|word| word.replace("\\040", " ").trim_end_matches('/') == point)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_active_line_mounts_a_disk() {
        let fstab = "# /dev/sdb /data ext4\r\nUUID=1 /var/lib/etcd/ xfs defaults 0 0\r\n";
        assert!(names_mount_point(fstab, "/var/lib/etcd"));
        assert!(!names_mount_point(fstab, "/data") && !names_mount_point(fstab, "/var"));
    }

    #[test]
    fn an_orchestrator_needs_no_restart_policy() {
        let container = |label: &str| json!({"Config": {"Labels": {label: ""}}, "HostConfig": {"RestartPolicy": {"Name": "no"}}});
        let member = json!({
            "kind": "container", "server": "etcd", "evidence": [], "name": "m1", "endpoints": [], "advertised_client_urls": [],
            "peer_urls": [], "metrics_urls": [], "data_dir": "/var/lib/etcd", "settings": {}, "mounts": [],
            "control": {"type": "container", "runtime": "docker", "name": "etcd"},
        });
        let member: Installation = serde_json::from_value(member).unwrap();
        assert!(of_container(&member, &container("com.docker.swarm.task.id")).is_none());
        let fault = of_container(&member, &container("maintainer")).unwrap();
        assert!(fault.evidence.contains("no restart policy"), "{}", fault.evidence);
    }
}
