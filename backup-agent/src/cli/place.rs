//! Finds out how the commands that this run prints must be written: where they are typed, and which flags they repeat.

use std::path::Path;

use clap::{Arg, Args, Command};
use quorate_advice::{Account, Alias, Flag, Flags, GivenFlag, Place, QUORATE, Scratch};
use quorate_context::connection::Connection;
use quorate_recovery::chart::Pod;

use super::command::GlobalFlags;
use super::flags::StoreFlags;
use super::service;
use super::settings::Settings;

const DAEMON_SET_VARIABLE: &str = "QUORATE_KUBECTL_DAEMON_SET";

/// For a command that the operator starts. In a member's pod, that means through `kubectl exec`.
pub fn in_sidecar(place: Place) -> Place {
    match Pod::from_env() {
        Ok(Some(pod)) => Place { via: pod.via_exec(), ..place },
        // The command itself reports invalid variables.
        Ok(None) | Err(_) => place,
    }
}

pub fn flags_to_repeat(
    settings: &Settings,
    connection: &Connection,
    place: &Place,
    scratch: Scratch,
) -> Flags {
    let global = GlobalFlags::augment_args(Command::new("global"));
    let is_config = |arg: &&Arg| arg.get_long().is_some_and(|name| name == Flag::Config.name());
    let config = global.get_arguments().filter(is_config).cloned();
    let store = StoreFlags::augment_args(Command::new("store").args(config));
    let is_service = is_service(settings);
    // The plugin runs the next command in the same pod. On a host, sudo drops the operator's variables.
    let keeps_variables = place.workload().is_some();
    let is_inherited = |name: &str| is_service || (keeps_variables && !settings.is_typed(name));
    let store = settings.given_in(&store).into_iter().map(|(name, value)| GivenFlag {
        is_supplied: is_inherited(&name) || settings.is_from_service(&name),
        name,
        value,
    });
    let mut cluster = connection.to_repeat();
    for flag in &mut cluster {
        flag.is_supplied |= is_inherited(&flag.name);
    }
    Flags {
        store: store.collect(),
        cluster,
        account: if is_service || is_run_by_sudo() { Account::Root } else { Account::Operator },
        scratch,
    }
}

/// Whether this process is the installed service or the DaemonSet's agent. A command on the host finds all of their settings.
fn is_service(settings: &Settings) -> bool {
    if std::env::var_os(DAEMON_SET_VARIABLE).is_some() {
        return settings.command.as_deref() == Some("run");
    }
    let groups = std::fs::read_to_string(service::on_host("/proc/self/cgroup"));
    groups.unwrap_or_default().lines().any(|group| Path::new(group).ends_with(service::UNIT))
}

/// False in a root shell that sudo has started: the next command needs no sudo there, and would lose the shell's variables.
fn is_run_by_sudo() -> bool {
    let command = std::env::var("SUDO_COMMAND").unwrap_or_default();
    let program = Path::new(command.split(' ').next().unwrap_or_default());
    program.ends_with(QUORATE) || Alias::of_file(program).is_some()
}
