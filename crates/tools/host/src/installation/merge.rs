//! Reduces the candidates to one per member: pairs them with running processes, and drops duplicates and leftovers.
//!
//! A candidate is a possible member, as one manifest, unit, container or process describes it. It
//! is *tentative* while nothing shows that it runs the server. A leftover has no process and no
//! data.

use std::cmp::Reverse;

use crate::installation::candidate::Candidate;
use crate::installation::data_search::keep_known_settings;
use crate::installation::host::Host;
use crate::installation::installed::{Control, Kind, Server};
use crate::installation::problem::ProblemKind;
use crate::installation::sources::Process;

/// The settings that decide where a tool connects and which data it touches.
const KEY_SETTINGS: [&str; 5] = ["name", "data-dir", "wal-dir", "listen-client-urls", "cert-file"];

/// What to do with a stopped container whose data directory is not on a volume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ephemeral {
    Ignored,
    Included,
}

pub(crate) fn merge(
    host: &Host,
    mut candidates: Vec<Candidate>,
    processes: Vec<Process>,
    ephemeral: Ephemeral,
) -> Vec<Candidate> {
    // Unmatched processes in another network namespace count only if the host has no other member.
    let mut isolated = Vec::new();
    for process in processes {
        let Some(process) = attach(host, &mut candidates, process) else { continue };
        match standalone_candidate(host, &process) {
            Some(found) if process.is_isolated => isolated.push(found),
            found => candidates.extend(found),
        }
    }
    candidates.retain_mut(|candidate| {
        candidate.pid.is_some() || is_stopped_member(host, candidate, ephemeral)
    });
    let candidates = without_non_members(host, without_wrappers(host, candidates));
    let candidates = without_second_manifests(host, candidates);
    let members = without_leftovers(host, without_duplicates(host, candidates));
    if members.is_empty() {
        return isolated;
    }
    for other in isolated {
        host.report(ProblemKind::Ignored, other.origin(), "it runs in another network namespace");
    }
    members
}

/// Records the process in the candidate that started it. Returns the process if no candidate did.
fn attach(host: &Host, candidates: &mut [Candidate], process: Process) -> Option<Process> {
    let in_container = |candidate: &Candidate| {
        candidate.container.as_ref().is_some_and(|(id, first)| process.is_in_container(id, *first))
    };
    let could_have_started = |candidate: &Candidate| {
        !process.is_isolated && process.is_trusted(host, candidate.launch.owner)
    };
    let in_unit = |candidate: &Candidate| {
        // Only a k3s process has no `server`, because it runs etcd inside itself.
        let is_k3s = candidate.kind == Kind::K3s && process.server.is_none();
        could_have_started(candidate)
            && (is_k3s || candidate.control.unit().is_some_and(|unit| process.is_in_unit(unit)))
    };
    let in_pod = |candidate: &Candidate| {
        matches!(candidate.control, Control::StaticPod { .. })
            && could_have_started(candidate)
            && !process.launch.args.is_empty()
            && candidate.launch.args == process.launch.args
    };
    // Match by container, then by unit, then by a static pod's arguments. If none of these matches,
    // fall back to a candidate with the same data directory.
    let tests = [&in_container as &dyn Fn(&Candidate) -> bool, &in_unit, &in_pod];
    let started_by = tests.into_iter().find_map(|test| candidates.iter().position(test));
    let may_have_match = started_by.is_some()
        || candidates
            .iter()
            .any(|candidate| !candidate.is_tentative && could_have_started(candidate));
    let running = may_have_match.then(|| process.candidate(host)).flatten();
    let same_data = || {
        let running = running.as_ref()?;
        let sharing = candidates.iter().enumerate().rev().filter(|(_, candidate)| {
            candidate.kind != Kind::Container
                && !candidate.is_tentative
                && could_have_started(candidate)
                && candidate.shares_data_with(running, host)
        });
        let best =
            sharing.max_by_key(|(_, found)| (found.server == running.server, found.is_enabled));
        best.map(|(index, _)| index)
    };
    let Some(index) = started_by.or_else(same_data) else { return Some(process) };
    let candidate = &mut candidates[index];
    (candidate.pid, candidate.is_tentative) = (Some(process.pid), false);
    candidate.evidence.push(process.to_string());
    if started_by.is_none() && was_started_by_hand(host, candidate, &process) {
        let reason = format!("it uses the data of {}, which did not start it", candidate.origin());
        host.report(ProblemKind::Warning, &process, reason);
        candidate.control = Control::Unmanaged;
    }
    if let Some(running) = running {
        adopt_running_settings(host, candidate, running);
    }
    None
}

/// Whether stopping the candidate's unit would leave the process running. A unit may run it through Docker.
fn was_started_by_hand(host: &Host, candidate: &Candidate, process: &Process) -> bool {
    matches!(candidate.control, Control::Systemd { .. })
        && !process.is_contained
        && host.exists(&host.path("/run/systemd/system"))
}

/// Takes the values from the running process, because the files may have been edited since it started.
fn adopt_running_settings(host: &Host, candidate: &mut Candidate, mut running: Candidate) {
    let is_certain = candidate.launch.uncertainty(&candidate.settings).is_none();
    // A container's own settings cannot be edited, but its script can.
    if is_certain && (candidate.kind != Kind::Container || candidate.launch.script.is_some()) {
        report_differences(host, candidate, &running);
    }
    for (name, setting) in &mut running.settings {
        if let Some(configured) = candidate.settings.remove(name) {
            setting.source = configured.source;
        }
    }
    candidate.settings = running.settings;
    candidate.launch.owner = running.launch.owner;
    candidate.launch.working_dir = running.launch.working_dir;
    // RKE2 mounts individual files at their host paths, and does not mount its client certificate.
    let is_embedded = matches!(candidate.control, Control::Embedded { .. });
    for mount in running.launch.mounts.into_iter().filter(|_| !is_embedded) {
        if candidate.launch.mounts.iter().all(|known| known.container != mount.container) {
            candidate.launch.mounts.push(mount);
        }
    }
    // An image can install Quorate under the name `etcd`.
    if candidate.server != Server::Quorate {
        candidate.server = running.server;
    }
}

/// Reports the differences between a member's files and its process, and drops the mounts that are out of date.
fn report_differences(host: &Host, candidate: &mut Candidate, running: &Candidate) {
    let changed =
        KEY_SETTINGS.into_iter().filter(|name| candidate.value(name) != running.value(name));
    let changed = Vec::from_iter(changed).join(", ");
    if !changed.is_empty() {
        let reason = format!("the running member has different values for: {changed}");
        host.report(ProblemKind::Warning, candidate.origin(), reason);
    }
    let wal_dir =
        |member: &Candidate| member.file(host, "wal-dir").unwrap_or_else(|| member.data_dir(host));
    let data_dirs = (candidate.data_dir(host), running.data_dir(host));
    for (configured, used) in [data_dirs, (wal_dir(candidate), wal_dir(running))] {
        // A path under /proc means that the process's volume could not be located on the host.
        if used.starts_with(host.path("/proc")) || host.is_same_file(&configured, &used) {
            continue;
        }
        let reason = format!(
            "the running member uses {}, but would use {} after a restart; undo that edit, unless you are moving the data",
            used.display(),
            configured.display()
        );
        host.report(ProblemKind::Conflict, candidate.origin(), reason);
        // The operator may have edited a volume's host path. Drop that mount, so that the process's is adopted.
        candidate.launch.mounts.retain(|mount| !configured.starts_with(&mount.host));
    }
}

/// Whether a candidate without a server process describes a member well enough. A default must not
/// replace an unknown value, so at least the data directory has to be certain. If other settings are
/// uncertain, the candidate keeps only the known ones.
fn is_stopped_member(host: &Host, candidate: &mut Candidate, ephemeral: Ephemeral) -> bool {
    let Some(reason) = candidate.launch.uncertainty(&candidate.settings) else {
        return ephemeral == Ephemeral::Included || has_persistent_data_dir(host, candidate);
    };
    let is_usable = candidate.active_manifest().is_none()
        && candidate.parked_manifest.is_none()
        && keep_known_settings(host, candidate);
    if !candidate.is_tentative {
        let kind = if is_usable { ProblemKind::Ignored } else { ProblemKind::Unreadable };
        host.report(kind, format!("the settings in {}", candidate.origin()), reason);
    }
    is_usable && has_persistent_data_dir(host, candidate)
}

/// False, with a report, for a container whose data directory is not on a volume. True for all other candidates.
fn has_persistent_data_dir(host: &Host, candidate: &Candidate) -> bool {
    let is_lost = candidate.kind == Kind::Container
        && candidate.launch.mount_of(&candidate.data_dir_setting()).is_none();
    if is_lost {
        let reason = "it is stopped, and its data directory is not on a volume that can be found";
        host.report(ProblemKind::Ignored, candidate.origin(), reason);
    }
    !is_lost
}

/// A unit and the container that it owns are one member. The container describes it, unless the
/// unit passes it its own settings, as kubespray's does. Those can then be edited in the unit's files.
fn without_wrappers(host: &Host, candidates: Vec<Candidate>) -> Vec<Candidate> {
    let (mut containers, mut others): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(|found| found.kind == Kind::Container);
    others.retain_mut(|unit| {
        let is_owned = |found: &Candidate| found.control == unit.control;
        let Some(at) = containers.iter().position(is_owned) else { return true };
        let is_certain = !unit.is_tentative && !unit.has_unknown_settings;
        if !is_certain || !containers[at].shares_data_with(unit, host) {
            // The unit may run the server itself, and start the container for another purpose.
            return unit.pid.is_some() || (is_certain && containers[at].is_tentative);
        }
        let container = containers.remove(at);
        (unit.pid, unit.container_facts) = (unit.pid.or(container.pid), container.container_facts);
        unit.launch.image = container.launch.image;
        unit.evidence.extend(container.evidence);
        true
    });
    others.append(&mut containers);
    others
}

/// Drops a candidate, such as a backup container, that merely has access to the data of a more
/// certain candidate.
fn without_non_members(host: &Host, candidates: Vec<Candidate>) -> Vec<Candidate> {
    let certainty = |found: &Candidate| (!found.is_tentative, !found.has_unknown_settings);
    let is_member = |candidate: &&Candidate| {
        let mut better = candidates.iter().filter(|other| certainty(other) > certainty(candidate));
        !better.any(|other| {
            // A disabled candidate displaces an enabled one only if that is tentative: an unused package can name the
            // same directory as the script that really starts the member.
            (candidate.is_tentative || other.is_enabled >= candidate.is_enabled)
                && candidate.shares_data_with(other, host)
        })
    };
    candidates.iter().filter(is_member).cloned().collect()
}

/// The kubelet also reads a copy such as `etcd.yaml.bak`, so moving one manifest away would not stop the member.
fn without_second_manifests(host: &Host, candidates: Vec<Candidate>) -> Vec<Candidate> {
    let rank = |pod: &Candidate| {
        let manifest = pod.active_manifest()?;
        Some((pod.pid.is_some(), manifest.ends_with("etcd.yaml"), Reverse(manifest.to_owned())))
    };
    drop_where(host, ProblemKind::Conflict, candidates, |candidate, other| {
        let dir = candidate.active_manifest()?.parent()?.display();
        let is_same_pod = candidate.pod_name.is_some() && candidate.pod_name == other.pod_name;
        let is_copy = is_same_pod || candidate.shares_data_with(other, host);
        (is_copy && rank(other) > rank(candidate)).then(|| {
            format!(
                "the kubelet reads both this file and {} for the same member; move the one that you do not need out of {dir}",
                other.origin()
            )
        })
    })
}

/// A trusted process that matches no other candidate counts as a separate member.
fn standalone_candidate(host: &Host, process: &Process) -> Option<Candidate> {
    process.server?;
    let (kind, reason) = if !process.is_trusted(host, None) {
        (ProblemKind::Ignored, "it belongs neither to root nor to the service's account")
    } else if process.is_in_pod() {
        (ProblemKind::Ignored, "it runs in a Kubernetes pod, and no static pod manifest matches")
    } else if !process.is_readable {
        (ProblemKind::PermissionDenied, "permission denied")
    } else {
        return process.candidate(host);
    };
    host.report(kind, process, reason);
    None
}

/// Several definitions can share a data directory, such as etcd's unit and Quorate's after a migration. Only the active one is kept.
fn without_duplicates(host: &Host, candidates: Vec<Candidate>) -> Vec<Candidate> {
    let activity = |candidate: &Candidate| (candidate.pid.is_some(), candidate.is_enabled);
    drop_where(host, ProblemKind::Ignored, candidates, |candidate, other| {
        (activity(other) > activity(candidate) && candidate.shares_data_with(other, host))
            .then(|| format!("its data directory is used by {}", other.origin()))
    })
}

/// Drops definitions that have never held data. A stopped member with data always stays: it may be the one to recover.
fn without_leftovers(host: &Host, candidates: Vec<Candidate>) -> Vec<Candidate> {
    let is_stopped_and_empty =
        |candidate: &Candidate| candidate.pid.is_none() && !candidate.may_have_data(host);
    let is_unused_package = |candidate: &Candidate| {
        matches!(candidate.kind, Kind::Debian | Kind::Rhel | Kind::QuoratePackage)
            && is_stopped_and_empty(candidate)
            && candidate.value("initial-advertise-peer-urls").is_none()
            && candidate.value("cert-file").is_none()
    };
    drop_where(host, ProblemKind::Ignored, candidates, |candidate, other| {
        let is_superseded = if is_unused_package(candidate) {
            !is_unused_package(other)
        } else if candidate.is_enabled
            || !is_stopped_and_empty(candidate)
            || are_peers(candidate, other)
        {
            false
        } else {
            // Keep a member whose manifest was moved away: a recovery does that, and also moves the data aside.
            other.pid.is_some()
                || (candidate.parked_manifest.is_none() && !is_stopped_and_empty(other))
        };
        is_superseded.then(|| "it is not running and has no data".to_owned())
    })
}

/// Whether two containers are different members of one cluster, so that neither replaces the other.
fn are_peers(one: &Candidate, other: &Candidate) -> bool {
    let (Some(own), Some(others)) = (&one.container_facts, &other.container_facts) else {
        return false;
    };
    let projects = own.compose.as_ref().zip(others.compose.as_ref());
    let lists = |member: &Candidate, peer: &Candidate| {
        let mut entries = quorate_input::split_list(member.value_or("initial-cluster", ""));
        entries.any(|entry| entry.split_once('=').is_some_and(|(name, _)| name == peer.name()))
    };
    one.name() != other.name()
        && (lists(one, other)
            || projects.is_some_and(|(own, others)| own.project == others.project))
}

/// Drops and reports each candidate that another candidate makes redundant.
fn drop_where(
    host: &Host,
    kind: ProblemKind,
    candidates: Vec<Candidate>,
    reason: impl Fn(&Candidate, &Candidate) -> Option<String>,
) -> Vec<Candidate> {
    let is_kept = |candidate: &&Candidate| {
        let mut others = candidates.iter().filter(|other| !std::ptr::eq(*other, *candidate));
        let Some(reason) = others.find_map(|other| reason(candidate, other)) else { return true };
        host.report(kind, candidate.origin(), reason);
        false
    };
    candidates.iter().filter(is_kept).cloned().collect()
}
