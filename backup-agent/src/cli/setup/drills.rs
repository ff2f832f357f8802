//! Gives this host what drills need: a server, and the private key. A host that lacks either still takes backups, and
//! leaves the drills in the cluster's policy for the hosts that can run them.

use std::path::{Path, PathBuf};

use quorate_advice::Flag;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::restore::drill::{SERVERS, choose_server};
use quorate_host::installation::{detect, is_same_file};

use super::dialogue::{Dialogue, ask_yes_or_no};
use super::{encryption, sandbox, systemd};
use crate::cli::service::on_host;

/// The PATH that systemd gives a service.
const SERVICE_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin";
pub(super) const WEEKLY: &str = "@weekly";

#[derive(Default)]
pub(super) enum Drills {
    #[default]
    Off,
    /// The policy has drills, but not on this host, for this reason.
    Elsewhere(BackupError),
    Here {
        server: PathBuf,
        /// The operator has asked for them, so `setup` fails if they cannot run.
        is_required: bool,
    },
}

pub(super) fn configure(dialogue: &mut Dialogue) -> Result<Drills> {
    let flag = dialogue.given.get(Flag::DrillSchedule);
    // A script that repeats the policy's value on every host asks for nothing new.
    let is_required = flag.is_some() && flag != dialogue.policy.current.get(Flag::DrillSchedule);
    dialogue.offer(Flag::DrillSchedule, "Test a restore every week?", WEEKLY)?;
    if dialogue.settings.get(Flag::DrillSchedule).is_none() {
        return Ok(Drills::Off);
    }
    let prepared = match find_server(dialogue)? {
        Some(server) if ask_for_key(dialogue)? => Ok(server),
        Some(_) => Err(BackupError::refused(
            "drills need the private key of the backups",
            "Run setup again with --identity-file FILE.",
        )),
        None => Err(no_server()),
    };
    match prepared {
        Ok(server) => Ok(Drills::Here { server, is_required }),
        Err(error) if is_required => Err(error),
        Err(error) => Ok(Drills::Elsewhere(error)),
    }
}

/// Returns whether this host has the private key afterwards.
fn ask_for_key(dialogue: &mut Dialogue) -> Result<bool> {
    if encryption::can_decrypt(dialogue) {
        return Ok(true);
    }
    if !dialogue.is_interactive {
        return Ok(false);
    }
    // With the same key as before, the operator may have declined already.
    let is_same = dialogue.installed.get(Flag::EncryptTo) == dialogue.settings.get(Flag::EncryptTo);
    let question = "Keep the private key here too, to test restores?";
    let is_wanted = dialogue.given.get(Flag::DrillSchedule).is_some()
        || ask_yes_or_no(&dialogue.report.ui, question, Some(if is_same { "no" } else { "yes" }))?;
    if is_wanted { encryption::ask_private_key(dialogue) } else { Ok(false) }
}

/// Saves its path only if the agent would not choose it by itself, so that drills follow a migration.
fn find_server(dialogue: &mut Dialogue) -> Result<Option<PathBuf>> {
    let named = dialogue.settings.get(Flag::ServerBinary).map(str::to_owned);
    if dialogue.place.workload().is_some() {
        // The plugin gives the pod a copy of the members'.
        return Ok(Some(named.as_deref().unwrap_or(SERVERS[1]).into()));
    }
    let own_path = std::env::var("PATH").unwrap_or_default();
    let all_paths = format!("{own_path}:{SERVICE_PATH}");
    let server = if let Some(name) = named {
        Some(find(&name, &all_paths).ok_or_else(|| {
            BackupError::refused(
                format!("drills need {name}, which the service cannot run"),
                "Install it in /usr/local/bin with mode 755, and pass that path as --server-binary.",
            )
        })?)
    } else {
        let by_itself = choose_server(dialogue.server, |name| find(name, SERVICE_PATH));
        let found = members_server()
            .or_else(|| choose_server(dialogue.server, |name| find(name, &all_paths)));
        if by_itself.as_ref().zip(found.as_ref()).is_some_and(|(a, b)| is_same_file(a, b)) {
            return Ok(by_itself);
        }
        found
    };
    dialogue.settings.set_path(Flag::ServerBinary, server.as_deref());
    Ok(server)
}

fn find(name: &str, path: &str) -> Option<PathBuf> {
    let current_dir = std::env::current_dir().unwrap_or_default();
    which::which_in_all(name, Some(path), current_dir).ok()?.find(|file| is_usable(file))
}

fn is_usable(file: &Path) -> bool {
    file.is_file() && (sandbox::can_read(file) || !systemd::is_running())
}

/// The binary of this host's member, unless it is in a container.
fn members_server() -> Option<PathBuf> {
    let link = running_server()?;
    link.read_link().ok().filter(|file| is_usable(file) && is_same_file(file, &link))
}

/// The kernel's link to the binary of this host's member. It also leads into a container.
fn running_server() -> Option<PathBuf> {
    let pids = detect().installations.into_iter().filter_map(|member| member.pid);
    let mut links = pids.map(|pid| on_host(&format!("/proc/{pid}/exe")));
    links.find(|link| {
        link.read_link().is_ok_and(|file| SERVERS.iter().any(|name| file.ends_with(name)))
    })
}

fn no_server() -> BackupError {
    let hint = match running_server() {
        Some(link) => format!(
            "Copy the member's, then run setup again: sudo install {} /usr/local/bin/etcd",
            link.display()
        ),
        None => "Install the cluster's server in /usr/local/bin, then run setup again.".to_owned(),
    };
    BackupError::refused("drills need a server binary on this host", hint)
}
