//! The part of `setup` that concerns the other members' hosts: which of them get this host's settings, and what is left to do.

use std::path::PathBuf;

use clap::Args;
use quorate_advice::{Call, Flag, Place};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::backup_id::BackupId;
use quorate_control::ssh::operator_name;
use quorate_recovery::{MemberHost, list};

use super::backup_settings::BackupSettings;
use super::dialogue::Dialogue;
use super::directory_store::{backups_in, require_shared};
use super::protection::Protection;
use super::report::Report;
use super::systemd;
use crate::cli::recover::next_text;
use crate::cli::ssh::{Logins, SshFlags, other_hosts};
use crate::daemon::ActiveAgent;

#[derive(Args, Debug)]
pub(super) struct HostFlags {
    #[command(flatten)]
    pub ssh: SshFlags,
    /// Add this host to the store of the other hosts. Fails if a directory has no backups, or lacks this one
    #[arg(long, value_name = "BACKUP", num_args = 0..=1, require_equals = true)]
    existing_store: Option<Option<BackupId>>,
    /// Set by `setup` on another host, where the operator has removed the webhook
    #[arg(long, hide = true)]
    pub remove_webhook: bool,
    /// Set by a command on another host, whose settings the variables have
    #[arg(long, hide = true)]
    pub copied_settings: bool,
    /// Set by a recovery that does not trust the policy's choice of plaintext
    #[arg(long, hide = true)]
    pub resume_encryption: bool,
}

pub(super) struct OtherHosts {
    hosts: Vec<MemberHost>,
    /// `None` leaves the hosts alone.
    logins: Option<Logins>,
    /// By `--ssh`.
    is_requested: bool,
    /// A directory that has no backups yet.
    new_directory: Option<PathBuf>,
    /// The operator's choice for all hosts. Otherwise each finds its own.
    server_binary: Option<String>,
    removes_webhook: bool,
}

impl HostFlags {
    pub fn reject_in_pods(&self) -> Result<()> {
        if !self.ssh.is_given() {
            return Ok(());
        }
        Err(BackupError::configuration(
            format!("{} is for systemd hosts", Flag::Ssh),
            "Leave it out. The DaemonSet runs an agent beside every member.",
        ))
    }

    /// `directories` are the stores that are directories.
    pub fn check_store(&self, directories: &[PathBuf]) -> Result<()> {
        let Some(backup) = &self.existing_store else { return Ok(()) };
        require_shared(directories, backup.as_ref())
    }
}

impl OtherHosts {
    /// Logs in nowhere, because the operator has not seen the plan yet.
    pub async fn plan(
        dialogue: &Dialogue,
        flags: &HostFlags,
        directories: &[PathBuf],
        starts_service: bool,
    ) -> Result<Self> {
        let members = &dialogue.report.members;
        let is_offered = dialogue.is_interactive
            && starts_service
            && systemd::is_running()
            && dialogue.member.is_some()
            && flags.existing_store.is_none()
            && !joins_running_agent(dialogue).await?;
        let logins = flags.ssh.logins(&dialogue.report.ui, is_offered)?;
        let hosts = other_hosts(logins.as_ref().map_or(&[][..], |logins| &logins.named), members);
        Ok(Self {
            logins: logins.filter(|_| !hosts.is_empty()),
            hosts,
            is_requested: flags.ssh.is_given(),
            new_directory: directories.iter().find(|path| backups_in(path).is_empty()).cloned(),
            server_binary: dialogue.given.get(Flag::ServerBinary).map(str::to_owned),
            removes_webhook: dialogue.removes_webhook,
        })
    }

    /// Prints the plan's item.
    pub fn show(&self, report: &Report) {
        let names = list(&Vec::from_iter(self.hosts.iter().map(|host| host.name.as_str())));
        let text = match (&self.logins, &self.new_directory) {
            (Some(logins), _) if logins.named.is_empty() => format!(
                "this one, and {names} over ssh, as {}, with the same settings and keys",
                operator_name()
            ),
            (Some(_), _) => {
                format!("this one, and {names} over ssh, with the same settings and keys")
            }
            (None, Some(directory)) if !self.hosts.is_empty() => format!(
                "only this one. {} is a new store, and not that of any agent on {names}",
                directory.display()
            ),
            (None, _) => return,
        };
        report.line(report.ui.wrap("Hosts      ", &text).trim_end());
    }

    /// Gives each host the settings that this one has saved. A host that fails does not stop the others.
    pub async fn protect(&self, report: &mut Report, place: &Place) -> Result<()> {
        let Some(Logins { connections, .. }) = &self.logins else { return Ok(()) };
        let mut settings = BackupSettings::saved()?.ok_or_else(|| {
            BackupError::refused("the saved settings have no store", "Run setup again.")
        })?;
        settings.removes_webhook = self.removes_webhook;
        if let Some(binary) = &self.server_binary {
            settings.variables.insert(Flag::ServerBinary.variable(), binary.clone());
        }
        let Report { ui, cluster_id, other_hosts: outcomes, .. } = report;
        let protection = Protection { ui, place, connections, settings: &settings, cluster_id };
        for host in &self.hosts {
            // The operator has named it by an alias of the ssh config.
            if outcomes.iter().all(|done| done.member.as_ref() != Some(&host.name)) {
                outcomes.push(protection.apply(host).await);
            }
        }
        Ok(())
    }

    pub fn show_next_steps(&self, report: &Report, place: &Place) {
        // Each host advises once. Later, `status` names the hosts without an agent.
        if self.logins.is_none() && !self.hosts.is_empty() && report.is_new_store {
            let setup = Call::new(["backup", "setup"]).with(Flag::Ssh).as_root().line(place);
            report.line(format!("If another member's host has no agent yet, run: {setup}"));
        }
        let steps = Vec::from_iter(report.other_hosts.iter().filter_map(|host| host.next.clone()));
        if !steps.is_empty() {
            report.line(next_text(&report.ui, &steps).trim_end());
        }
    }

    /// Fails if `--ssh` has not reached every host. Without the flag, the operator may have no ssh, and has the commands.
    pub fn require_all(&self, report: &Report) -> Result<()> {
        let failed = report.other_hosts.iter().filter(|host| !host.is_protected);
        let names = Vec::from_iter(failed.map(|host| host.host.as_str()));
        if names.is_empty() || !self.is_requested {
            return Ok(());
        }
        Err(BackupError::system(
            format!("cannot set up backups on {}", list(&names)),
            "This host is set up. Follow the steps above, or fix the cause and run setup again.",
        ))
    }
}

/// A host that is added by hand must not replace the keys and the webhook of the others with its own answers.
async fn joins_running_agent(dialogue: &Dialogue) -> Result<bool> {
    if dialogue.saved.get(Flag::Store).is_some() {
        return Ok(false);
    }
    let store = dialogue.open_store(&dialogue.settings).await?;
    // A directory store may not exist yet.
    let agent = ActiveAgent::find(&store, &dialogue.report.cluster_id).await.unwrap_or_default();
    Ok(agent.is_some_and(|agent| agent.running))
}
