//! Finds out how the commands that this run prints must be written: where they are typed, and which flags they repeat.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Args, Command};
use quorate_advice::{Account, Alias, Flag, Flags, Place, QUORATE, Scratch, WORKLOAD_VARIABLE};
use quorate_input::environment;
use quorate_recovery::chart::Pod;

use super::flags::{ClusterFlags, StoreFlags};
use super::service;
use super::settings::Settings;
use super::variables::variable;

/// Either one turns the installed service's settings off.
const STORE_FLAGS: [&str; 2] = ["store", "config"];

const DAEMON_SET_VARIABLE: &str = "QUORATE_KUBECTL_DAEMON_SET";

/// For a command that the operator starts. In a member's pod, that means through `kubectl exec`.
pub fn in_sidecar(place: Place) -> Place {
    match Pod::from_env() {
        Ok(Some(pod)) => Place { via: pod.via_exec(), ..place },
        // The command itself reports invalid variables.
        Ok(None) | Err(_) => place,
    }
}

pub fn flags_to_repeat(command: &Command, settings: &Settings) -> Flags {
    let config = command.get_arguments().filter(|arg| arg.get_id() == "config").cloned();
    let store = StoreFlags::augment_args(Command::new("store").args(config));
    let cluster = ClusterFlags::augment_args(Command::new("cluster"));
    let is_service = is_service(settings);
    let inherited = inherited_variables(settings);
    let is_supplied = |name: &str| is_service || is_inherited(name, &inherited, settings);
    // A command that names its endpoints may not get the service's TLS files and user.
    let is_services_cluster = !settings.is_given("endpoints") || is_supplied("endpoints");
    let flags_of = |group: &Command, may_be_supplied: bool| {
        let flag = |(name, value): (String, String)| Flag {
            is_supplied: may_be_supplied && is_supplied(&name),
            name,
            value,
        };
        settings.given_in(group).into_iter().map(flag).collect()
    };
    Flags {
        store: flags_of(&store, true),
        cluster: flags_of(&cluster, is_services_cluster),
        account: if is_service || is_run_by_sudo() { Account::Root } else { Account::Operator },
        scratch: match settings.subcommand.as_deref() {
            Some("recover" | "rejoin") => Scratch::WorkDir,
            Some("fetch" | "restore") => Scratch::Fixed,
            _ => Scratch::SpoolDir,
        },
    }
}

/// The variables that the next command gets without the operator's help: the pod's, or else the service's, if a command without
/// store flags would use the same store and cluster as this one.
fn inherited_variables(settings: &Settings) -> BTreeMap<String, String> {
    // The plugin runs the next command in the same pod.
    if std::env::var_os(WORKLOAD_VARIABLE).is_some() {
        return environment::vars();
    }
    let is_from_variable = |name: &&str| settings.is_given(name) && !settings.is_typed(name);
    if !STORE_FLAGS.iter().any(is_from_variable) {
        return BTreeMap::new();
    }
    let variables =
        service::read_any().ok().and_then(|(_, service)| service::variables(&service).ok());
    let variables = variables.unwrap_or_default();
    let is_same = |name: &&str| {
        if settings.is_given(name) {
            is_inherited(name, &variables, settings)
        } else {
            !variables.contains_key(&variable(name))
        }
    };
    // The operator's own variable may name the service's store. This run then lacks the service's endpoints.
    let endpoints = variable("endpoints");
    let lacks_endpoints =
        variables.contains_key(&endpoints) && environment::var_os(&endpoints).is_none();
    if STORE_FLAGS.iter().all(is_same) && !lacks_endpoints { variables } else { BTreeMap::new() }
}

/// The operator's own variables are not, because sudo drops them.
fn is_inherited(name: &str, inherited: &BTreeMap<String, String>, settings: &Settings) -> bool {
    let own = environment::var(&variable(name));
    !settings.is_typed(name) && own.is_some() && own.as_ref() == inherited.get(&variable(name))
}

/// Whether this process is the installed service or the DaemonSet's agent. A command on the host finds all of their settings.
fn is_service(settings: &Settings) -> bool {
    if std::env::var_os(DAEMON_SET_VARIABLE).is_some() {
        return settings.subcommand.as_deref() == Some("run");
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
