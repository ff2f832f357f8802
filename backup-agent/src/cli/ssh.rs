//! What `setup`, `recover` and `rejoin` share to run a command on the members' hosts.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use quorate_advice::text::{is_printable, printable};
use quorate_advice::{Flag, Hint, Person, Place};
use quorate_backup::error::BackupError;
use quorate_backup::format::manifest::MemberFacts;
use quorate_context::Ui;
use quorate_control::Hosts;
use quorate_control::ssh::Destination;
use quorate_host::installation::detect;
use quorate_input::split_list;
use quorate_net::{is_local, is_on_every_host, lookup_host_blocking};
use quorate_observe::member_address::{Address, ListedBy};
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::host::{CommandError, CommandOutput, Operation, OwnCommand};
use quorate_recovery::{MemberHost, address_of};
use serde::de::DeserializeOwned;

#[derive(Args, Debug)]
pub struct SshFlags {
    /// Log in to the other members' hosts, so that all have the same backups [default: on a terminal, without --yes]
    ///
    /// Name hosts, comma-separated, to add them or to choose the user
    #[arg(long, value_name = "[USER@]HOST", num_args = 0..=1, default_missing_value = "")]
    ssh: Vec<String>,
    /// Do not log in to any other host
    #[arg(long, conflicts_with = "ssh")]
    without_other_hosts: bool,
    /// Config file for ssh, for ports, keys and jump hosts [default: ~/.ssh/config and /etc/ssh/ssh_config]
    #[arg(long, value_name = "FILE")]
    ssh_config: Option<PathBuf>,
}

/// The permission to log in to the members' hosts.
pub struct Logins {
    pub named: Vec<Destination>,
    pub connections: Hosts,
}

impl SshFlags {
    pub fn is_given(&self) -> bool {
        !self.ssh.is_empty()
    }

    /// Without the flag, only a person who reads the plan can allow logins. `is_offered` says whether there is one.
    pub fn logins(&self, ui: &Ui, is_offered: bool) -> Result<Option<Logins>, BackupError> {
        if self.without_other_hosts || !(self.is_given() || is_offered) {
            return Ok(None);
        }
        let parse = |text: &str| {
            text.parse::<Destination>().map_err(|reason| {
                let what = format!("invalid host {text:?} in {}: {reason}", Flag::Ssh);
                BackupError::configuration(what, "Correct the value.")
            })
        };
        let named = self.ssh.iter().flat_map(|list| split_list(list)).map(parse);
        let named = named.collect::<Result<_, _>>()?;
        // ssh may run as another user, in another directory.
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let person = ui.is_interactive().then(|| Arc::new(ui.clone()) as Arc<dyn Person>);
        let connections = Hosts::new(self.ssh_config.as_ref().map(absolute), person);
        Ok(Some(Logins { named, connections }))
    }
}

/// The `named` hosts, and then those of the other `members`, each once. This host is not among them.
pub fn other_hosts(named: &[Destination], members: &[MemberFacts]) -> Vec<MemberHost> {
    let mut hosts = Vec::<MemberHost>::new();
    let mut addresses = other_members(members);
    addresses.sort_by(|left, right| left.label().cmp(right.label()));
    let listed = addresses.iter().filter_map(|address| address.login_host().parse().ok());
    for destination in named.iter().cloned().chain(listed) {
        let host = destination.host();
        let member = addresses
            .iter()
            .find(|address| address.name == host || is_same_host(address.host(), host));
        let is_own =
            member.is_none() && members.iter().any(|own| own.name == host && !own.name.is_empty());
        let name = printable(member.map_or(host, Address::label).as_bytes());
        if !is_own && hosts.iter().all(|known| known.name != name) {
            hosts.push(MemberHost { name, ssh: Some(destination) });
        }
    }
    hosts
}

fn other_members(members: &[MemberFacts]) -> Vec<Address> {
    // Containers know each other by names that their host does not.
    let installed = detect().installations;
    let is_here = |url: &String| {
        is_on_every_host(url)
            || installed.iter().any(|own| own.peer_urls.contains(url))
            || is_local(url)
    };
    let others = members.iter().filter(|member| !member.peer_urls.iter().all(is_here));
    others.map(|member| address_of(member, ListedBy::Data)).collect()
}

fn is_same_host(first: &str, second: &str) -> bool {
    let lookup = |name: &str| lookup_host_blocking(name, 0).unwrap_or_default();
    first == second || lookup(first).iter().any(|address| lookup(second).contains(address))
}

/// Runs a command that prints JSON, on this host if `ssh` is `None`. If it fails, returns its error and its hint.
pub async fn run_json<T: DeserializeOwned>(
    hosts: &Hosts,
    ssh: Option<&Destination>,
    command: OwnCommand,
) -> Result<T> {
    let name = ssh.map_or_else(|| "this host".to_owned(), ToString::to_string);
    let output: CommandOutput = hosts.get(ssh).run(Operation::Run(command)).await?;
    if output.exit_code != Some(0) {
        let (what, hint) = error_and_hint(&output);
        return Err(RecoveryError::host(format!("{name}: {what}"), hint));
    }
    serde_json::from_str(&output.stdout).map_err(|error| {
        let what = format!("{name}: cannot parse the command's output: {error}");
        RecoveryError::host(what, "Install the same release of Quorate on all hosts.")
    })
}

fn error_and_hint(output: &CommandOutput) -> (String, Hint) {
    let printable =
        |text: &str| String::from_iter(text.chars().filter(|it| *it == '\n' || is_printable(*it)));
    let Some(CommandError { what, hint }) = &output.error else {
        let last = output.stderr.trim_end().lines().last().unwrap_or_default();
        return (format!("the command ended unexpectedly. {}", printable(last)), Hint::default());
    };
    (printable(what), printable(hint.as_deref().unwrap_or_default()).into())
}

/// Prints why one host has failed, while the command goes on with the others.
pub fn show_failure(ui: &Ui, error: &RecoveryError, place: &Place) {
    let hint = error.hint().unwrap_or_default().render(place);
    let mut text = ui.wrap("  ✗ ", &error.to_string());
    if !hint.is_empty() {
        text += &ui.wrap("    ", &hint);
    }
    ui.note(text.trim_end());
}
