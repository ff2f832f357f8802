//! `detect`: prints how etcd or Quorate is installed on this host.

use crate::failure::{Failure, Outcome, exit};
use crate::print::{Format, Printer};
use quorate_advice::shell::quote;
use quorate_advice::{Flag, Supervisor};
use quorate_context::Ui;
use quorate_host::examination::supervisor_of;
use quorate_host::installation::{
    Control, Detection, HELD_BY_RECOVERY, Installation, Server, host_root, is_held_by_recovery,
};

/// Shows the members on this host: endpoints, credentials, data directory and service
///
/// Reads static pod manifests, systemd units, k3s and RKE2 configs, containers and running
/// processes. It connects to no member and changes nothing. Most installations need sudo.
/// The exit code is 1 if no member was found.
#[derive(clap::Args, Debug)]
pub struct Args {}

pub fn run(printer: &Printer) -> Outcome {
    let detection = quorate_host::installation::detect();
    match printer.format {
        Format::Simple | Format::Table => print_detection(&printer.ui, &detection),
        Format::Json => printer.ui.print(
            serde_json::to_string(&detection)
                .map_err(|error| Failure::new(exit::ERROR, error.to_string()))?,
        ),
        Format::Fields | Format::Protobuf => {
            return Err(Failure::new(exit::BAD_FEATURE, "detect prints only simple and json"));
        }
    }
    // Without a member, `single` supplies the error and its hint.
    if detection.installations.is_empty()
        && let Err(error) = detection.single()
    {
        return Err(Failure::new(exit::ERROR, format!("{error}\nhint: {}", error.hint())));
    }
    Ok(())
}

fn print_detection(ui: &Ui, detection: &Detection) {
    for (index, member) in detection.installations.iter().enumerate() {
        ui.print(format!("{}{member}", if index == 0 { "" } else { "\n" }));
        for (label, value) in rows(member).into_iter().filter(|(_, value)| !value.is_empty()) {
            ui.print(format!("  {label:<12} {}", value.replace(char::is_control, "\u{fffd}")));
        }
    }
    if is_held_by_recovery(&host_root()) {
        ui.print(format!("\n{HELD_BY_RECOVERY}"));
    }
    // Without a member, the error lists the problems.
    if !detection.installations.is_empty() && !detection.problems.is_empty() {
        ui.print("\nNotes:");
        detection.problems.iter().for_each(|problem| ui.print(format!("  {problem}")));
    }
}

fn rows(member: &Installation) -> Vec<(&'static str, String)> {
    let server = match member.server {
        Server::Etcd => "etcd",
        Server::Quorate => "Quorate",
        Server::Unknown => "",
    };
    let quota = member.quota_bytes.map(|bytes| format!("{bytes} bytes"));
    let default_quota = if member.has_unknown_settings { "" } else { "2 GiB (default)" };
    let unknown = "unknown until the member runs, because its start-up is not understood";
    let owner = member.owner.map(|owner| format!("user {}, group {}", owner.uid, owner.gid));
    let (stop, start) = control_commands(member);
    vec![
        ("server", server.to_owned()),
        ("found in", member.evidence.join(", ")),
        ("script", member.start_script.as_deref().map(quote).unwrap_or_default()),
        ("settings", if member.has_unknown_settings { unknown } else { "" }.to_owned()),
        ("endpoints", member.endpoints.join(", ")),
        ("peer URLs", member.peer_urls.join(", ")),
        ("metrics", member.metrics_urls.join(", ")),
        ("WAL", member.wal_dir.as_deref().map(quote).unwrap_or_default()),
        ("runs as", owner.unwrap_or_default()),
        ("quota", quota.unwrap_or_else(|| default_quota.to_owned())),
        ("stop", stop),
        ("start", start),
        ("connect", connection_flags(member)),
    ]
}

/// The shell commands that stop and start the member, in that order.
fn control_commands(member: &Installation) -> (String, String) {
    let mut supervisor = supervisor_of(member);
    // The kubelet stops a static pod when its manifest is moved (parked) outside the manifest directory.
    if let Supervisor::StaticPod { manifest, parked } = &mut supervisor {
        parked.get_or_insert(manifest.parent().unwrap_or(manifest).with_file_name("etcd.yaml"));
    }
    let kill = || member.pid.map(|pid| format!("kill {pid}")).unwrap_or_default();
    let mut stop = supervisor.stop_command().unwrap_or_else(kill);
    if member.kind == quorate_host::installation::Kind::Rke2
        && matches!(member.control, Control::Embedded { .. })
    {
        stop += "   # etcd's container keeps running";
    }
    let unknown = "unknown: no unit, manifest or container started this process";
    (stop, supervisor.start_command().unwrap_or_else(|| unknown.to_owned()))
}

/// The flags that select this member in every tool.
fn connection_flags(member: &Installation) -> String {
    let Some(endpoint) = member.endpoints.first() else { return String::new() };
    let mut flags = format!("{} {}", Flag::Endpoints, quote(endpoint));
    let files = member.tls.iter().flat_map(|tls| [&tls.ca, &tls.cert, &tls.key]);
    for (flag, file) in [Flag::Cacert, Flag::Cert, Flag::Key].into_iter().zip(files) {
        flags.extend(file.as_deref().map(|file| format!(" {flag} {}", quote(file))));
    }
    flags
}
