//! Asks a member's supervisor whether it would start the member after a reboot.

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::installation::attempt::unit_properties;
use crate::installation::detection::host_root;
use crate::installation::host::Host;
use crate::installation::installed::{Control, Installation};
use crate::installation::sources::{MountTable, Runtime};

/// The units that start another one when they start. An old systemd omits those that it does not know.
const STARTED_BY: [&str; 4] = ["WantedBy", "RequiredBy", "BoundBy", "UpheldBy"];
/// The labels of containers that an orchestrator starts: Swarm, Nomad and ECS.
const ORCHESTRATORS: [&str; 3] =
    ["com.docker.swarm.", "com.hashicorp.nomad.", "com.amazonaws.ecs."];

/// Why a member stays down after a reboot. The unit may also be its container engine's, or the kubelet's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootObstacle {
    Disabled(String),
    /// The unit has no `[Install]` section, so it cannot be enabled.
    Static(String),
    Masked(String),
    NoRestartPolicy,
    /// The container was run with `--rm`.
    Removed,
}

/// `None` also if that is unknown, as for a process that was started by hand.
pub fn boot_obstacle(member: &Installation) -> Option<BootObstacle> {
    let host = &Host::new(&host_root());
    match &member.control {
        Control::Systemd { unit } | Control::Embedded { unit, .. } => of_unit(host, unit),
        Control::StaticPod { .. } => of_unit(host, "kubelet.service"),
        Control::Container { runtime, name } => {
            let engine = Runtime::installed(host).into_iter().find(|it| it.name == runtime)?;
            let unit =
                if runtime == "podman" { "podman-restart.service" } else { "docker.service" };
            // A user's own engine has a unit of that user.
            let of_engine =
                || of_unit(host, unit).filter(|_| runtime != "podman" || host.is_caller_root());
            of_container(&engine.inspect("container", name)?).or_else(of_engine)
        }
        Control::Unmanaged => None,
    }
}

fn of_unit(host: &Host, unit: &str) -> Option<BootObstacle> {
    let names = format!("UnitFileState,TriggeredBy,{}", STARTED_BY.join(","));
    let properties = unit_properties(host, unit, &names)?;
    let get = |name: &str| properties.get(name).map_or("", String::as_str);
    // A socket starts nothing until a client connects.
    let is_triggered = get("TriggeredBy").split_whitespace().any(|it| !it.ends_with(".socket"));
    match get("UnitFileState") {
        "masked" => Some(BootObstacle::Masked(unit.to_owned())),
        _ if is_triggered || STARTED_BY.iter().any(|name| !get(name).is_empty()) => None,
        "disabled" | "linked" => Some(BootObstacle::Disabled(unit.to_owned())),
        "static" => Some(BootObstacle::Static(unit.to_owned())),
        _ => None,
    }
}

fn of_container(container: &Value) -> Option<BootObstacle> {
    let mut labels = container["Config"]["Labels"].as_object().into_iter().flatten();
    if labels.any(|(name, _)| ORCHESTRATORS.iter().any(|start| name.starts_with(start))) {
        return None;
    }
    let settings = &container["HostConfig"];
    match settings["RestartPolicy"]["Name"].as_str()? {
        "always" | "unless-stopped" => None,
        _ if settings["AutoRemove"] == true => Some(BootObstacle::Removed),
        _ => Some(BootObstacle::NoRestartPolicy),
    }
}

/// The mount point of a disk that holds this directory, if nothing would mount it after a reboot.
pub fn mounted_by_hand(dir: &Path) -> Option<PathBuf> {
    let host = &Host::new(&host_root());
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
        assert_eq!(of_container(&container("com.docker.swarm.task.id")), None);
        assert_eq!(of_container(&container("maintainer")), Some(BootObstacle::NoRestartPolicy));
    }
}
