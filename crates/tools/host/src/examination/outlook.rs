//! What a member that serves would meet at its next write, its next start, or a reboot of its host.

use std::path::Path;

use crate::installation::{
    Container, Control, Host, Installation, NextStart, Problem, host_root, is_anonymous_volume,
};
use quorate_advice::Repair;

use crate::examination::certificates::Checker;
use crate::examination::fault::{Fault, Weight};
use crate::examination::reasons::Next;
use crate::examination::{addresses, boot, data, edits, erasure, files, settings, system};

/// The ID of the fault of a member whose data does not outlast a restart or a reboot.
pub const VOLATILE_DATA: &str = "volatile-data";

/// The quota of its next start, if that is another one.
pub(crate) fn new_quota_bytes(running: &Installation, next: &Installation) -> Option<u64> {
    let is_disabled = next.quota_bytes.is_some_and(i64::is_negative);
    (next.quota_bytes != running.quota_bytes && !is_disabled).then(|| next.effective_quota())
}

/// `present` are the faults that it has already.
pub(crate) fn check(
    member: &Installation,
    next: Result<Option<NextStart>, Problem>,
    tls: &Checker<'_>,
    present: &[Fault],
) -> Vec<Fault> {
    let mut faults = Vec::from_iter(data::at_next_write(member));
    faults.extend(erasure::check(&Host::current(), member).map(|it| with_reload(member, it)));
    let volatile = volatile_data(member);
    let is_volatile = volatile.is_some();
    faults.extend(volatile);
    match next {
        Ok(next) => faults.extend(at_next_start(member, next, tls, is_volatile, present)),
        Err(problem) => faults.push(unreadable(&problem).at_next_start()),
    }
    faults.extend(boot::stays_down(member));
    faults.extend(boot::unmounted_disk(member));
    faults.into_iter().map(|fault| Fault { is_forecast: true, ..fault }).collect()
}

pub(crate) fn at_next_start(
    running: &Installation,
    mut next: Option<NextStart>,
    tls: &Checker<'_>,
    is_volatile: bool,
    present: &[Fault],
) -> Vec<Fault> {
    if let Some(next) = next.as_mut().filter(|_| running.container.is_some()) {
        // In a user namespace, the container's user has another ID on the host.
        next.member.owner = running.owner;
    }
    if let Some(pending) = next.as_ref().and_then(|next| package_defaults(running, &next.member)) {
        return vec![pending];
    }
    let member = next.as_ref().map_or(running, |next| &next.member);
    let mut denials = files::closed_to_user(member);
    denials.extend(data::closed_to_user(member));
    let mut obstacles = files::join_denials(denials);
    obstacles.extend(tls.replaced_peer_ca());
    let mut others = Vec::from_iter(forced_new_cluster(member));
    if let Some(next) = &next {
        obstacles.extend(
            edits::rejected(running, next)
                .into_iter()
                .map(|it| with_reload(member, Fault { next: Next::Nothing, ..it })),
        );
        obstacles.extend(start_obstacles(running, next));
        others.extend(other_data(running, member).filter(|_| !is_volatile));
        if obstacles.is_empty() {
            others.extend(edits::consequences(running, member));
        }
    }
    obstacles.retain(|fault| present.iter().all(|known| known.cause != fault.cause));
    let mut others = Vec::from_iter(others.into_iter().map(|it| with_reload(member, it)));
    others.extend(tls.lacks_client_usage());
    others.extend(obstacles.into_iter().map(Fault::at_next_start));
    others
}

/// For a fault whose fix is an edit. systemd would restart the member with the unit as it has last read it.
fn with_reload(member: &Installation, mut fault: Fault) -> Fault {
    if matches!(member.control, Control::Systemd { .. }) && fault.next == Next::Nothing {
        fault.repairs.push(Repair::ReloadUnits);
    }
    fault
}

fn start_obstacles(running: &Installation, next: &NextStart) -> Vec<Fault> {
    let mut faults = Vec::from_iter(files::unusable_program(next));
    faults.extend(files::missing_at_start(&next.member));
    faults.extend(Checker::new(&next.member).unloadable());
    faults.extend(addresses::missing_address(&next.member));
    faults.extend(addresses::newly_taken_port(running, &next.member));
    faults
}

pub(crate) fn unreadable(problem: &Problem) -> Fault {
    Fault::new("unreadable-settings", format!("{} is unusable", problem.subject))
        .evidence(&problem.reason)
        .fix("Put that file back, or correct it.")
}

/// A package starts its member on loopback when it is installed, and the operator configures it afterwards.
fn package_defaults(running: &Installation, next: &Installation) -> Option<Fault> {
    let evidence = format!(
        "It listens for peers only on loopback, but its settings now have {}",
        next.peer_urls.join(",")
    );
    let fault = Fault::new("pending-settings", "it still runs with its package's defaults");
    settings::is_pending(running, next)
        .then(|| fault.evidence(evidence).fix("Restart it, so that its settings apply."))
}

fn other_data(running: &Installation, next: &Installation) -> Option<Fault> {
    let wal_dir = |member: &Installation| {
        member.wal_dir.clone().unwrap_or_else(|| member.data_dir.join("member/wal"))
    };
    let pairs = [
        ("data-dir", running.data_dir.clone(), next.data_dir.clone()),
        ("wal-dir", wal_dir(running), wal_dir(next)),
    ];
    // A directory that this user may not enter shows nothing.
    let differs =
        |used: &Path, configured: &Path| match (used.canonicalize(), configured.try_exists()) {
            (Ok(used), Ok(_)) => configured.canonicalize().ok() != Some(used),
            _ => false,
        };
    let (setting, used, configured) =
        pairs.into_iter().find(|(_, used, configured)| differs(used, configured))?;
    let (used, configured) = (used.display(), configured.display());
    let place = settings::place_of(next, setting);
    let fault = Fault::new("other-data-dir", "it would start without its data after a restart")
        .evidence(format!("It runs on {used}, but its settings now lead to {configured}"))
        .fix(format!(
            "Do not restart it yet. In {place}, make --{setting} lead to {used}. To move the data, stop the member first."
        ));
    Some(Fault { next: Next::Nothing, ..fault })
}

/// The flag is often left behind after a recovery by hand.
fn forced_new_cluster(member: &Installation) -> Option<Fault> {
    const FLAG: &str = "force-new-cluster";
    let setting = settings::of(member).into_iter().find(|it| it.name == FLAG && it.is_on())?;
    let (name, place) = (setting.spelling(), settings::place(member, &setting));
    let fault = Fault::new(FLAG, "its next start would split the cluster")
        .evidence(format!("{name} removes all other members at every start"))
        .fix(format!("Remove {name} from {place}."));
    // A container keeps its command until it is created again, and a unit until it is reloaded.
    Some(Fault { next: Next::Edit(FLAG.to_owned()), needs_peers: true, ..fault })
}

/// For a member that does not serve: why data that it gets now would not last. A container's volume has separate advice.
pub(crate) fn volatility(member: &Installation) -> Option<Fault> {
    let erasure = erasure::check(&Host::current(), member);
    if erasure.is_some() || data::has_ephemeral_data(member) {
        return erasure;
    }
    volatile_data(member)
}

/// A process that was started by hand may well be meant to be temporary.
pub(crate) fn volatile_data(member: &Installation) -> Option<Fault> {
    if member.control == Control::Unmanaged {
        return None;
    }
    let dir = member.data_dir.display();
    let volume = data::volume_advice(member);
    let fault = match &member.container {
        Some(own) if data::has_ephemeral_data(member) && !is_on_a_named_volume(member) => {
            if own.is_reused {
                return Some(not_on_a_volume(own, &volume));
            }
            Fault::new(VOLATILE_DATA, "it loses its data when it stops")
                .evidence("Its data is in its container, which is deleted at every stop")
                .fix(volume)
        }
        _ => {
            // After a reboot, the directory itself is gone.
            let existing = member.data_dir.ancestors().find(|dir| dir.exists());
            let is_in_memory = existing.is_some_and(system::is_in_memory);
            if !is_in_memory && !member.data_dir.starts_with(host_root().join("tmp")) {
                return None;
            }
            let why = if is_in_memory { "is in memory" } else { "is emptied automatically" };
            let place = match member.mounts.is_empty() {
                true => format!("--data-dir in {}", settings::place_of(member, "data-dir")),
                false => format!("its volume in {}", settings::definition(member)),
            };
            let change = match member.control {
                Control::StaticPod { .. } => {
                    "An edit restarts the pod. So only after the data is saved, change"
                }
                _ => "Change",
            };
            Fault::new(VOLATILE_DATA, "it loses its data at a reboot")
                .evidence(format!("{dir} {why}"))
                .fix(format!("{change} {place} to a new directory on a disk, outside /tmp."))
        }
    };
    Some(Fault { next: Next::Replace, ..fault })
}

/// A plugin's volume is not on this host while its container is stopped, but it keeps the data.
fn is_on_a_named_volume(member: &Installation) -> bool {
    data::mount_of(member, &member.data_dir).is_some_and(|(mount, _)| {
        let mut names = mount.host.iter().filter_map(|name| name.to_str());
        mount.container != Path::new("/")
            && !names.any(is_anonymous_volume)
            && !system::is_in_memory(&mount.host)
    })
}

/// It outlasts a restart and a reboot.
fn not_on_a_volume(container: &Container, advice: &str) -> Fault {
    let fault = Fault::new("no-volume", "its data is deleted with its container")
        .evidence(format!("The container {} has no lasting volume for it", container.name))
        .fix(format!("Before the container is created again, take a backup. {advice}"));
    Fault { weight: Weight::Note, next: Next::Nothing, ..fault }
}
