//! Gives a host an agent like another host's, by running `setup` there. `setup`, `recover` and `rejoin` all use this.

use quorate_advice::text::{printable, short_id};
use quorate_advice::{Flag, Place};
use quorate_context::Ui;
use quorate_control::Hosts;
use quorate_host::installation::AgentPod;
use quorate_recovery::MemberHost;
use quorate_recovery::error::{RecoveryError, Result};
use serde::{Deserialize, Serialize};

use super::backup_settings::BackupSettings;
use super::systemd;
use crate::cli::ssh::{run_json, show_failure};

pub struct Protection<'a> {
    pub ui: &'a Ui,
    pub place: &'a Place,
    pub connections: &'a Hosts,
    pub settings: &'a BackupSettings,
    /// A host that finds another cluster is left alone.
    pub cluster_id: &'a str,
}

#[derive(Serialize)]
pub struct HostOutcome {
    pub host: String,
    /// The name of the member that `setup` has found there.
    #[serde(skip)]
    pub member: Option<String>,
    /// Its agent runs with the settings, and has taken a backup.
    pub is_protected: bool,
    pub error: Option<String>,
    /// What the operator has to do there after a failure.
    pub next: Option<String>,
}

/// A part of the JSON that `setup` prints.
#[derive(Deserialize)]
struct SetUp {
    cluster_id: String,
    member: Option<String>,
    is_service_started: bool,
    warnings: Vec<String>,
}

/// Whether a command may give this host the service on its own accord. A DaemonSet brings its own agents.
pub fn can_protect_this_host() -> bool {
    systemd::is_running() && rustix::process::geteuid().is_root() && AgentPod::find().is_none()
}

impl Protection<'_> {
    /// Prints the outcome.
    pub async fn apply(&self, host: &MemberHost) -> HostOutcome {
        let name = &host.name;
        let mut member = None;
        let progress = self.ui.spinner(format!("    setting up backups on {name}"));
        let result = Box::pin(self.set_up(host, &mut member)).await;
        drop(progress);
        match &result {
            Ok(warnings) => {
                self.ui.note(format!("  ✓ {name} backs up to {}", self.settings.stores));
                for warning in warnings {
                    let words = warning.split_whitespace().map(|it| printable(it.as_bytes()));
                    let text = Vec::from_iter(words).join(" ");
                    self.ui.note(self.ui.wrap("    ! ", &text).trim_end());
                }
            }
            Err(error) => show_failure(self.ui, error, self.place),
        }
        HostOutcome {
            host: name.clone(),
            member,
            is_protected: result.is_ok(),
            next: result.is_err().then(|| self.step_for(host)),
            error: result.err().map(|error| error.to_string()),
        }
    }

    /// Returns the host's warnings.
    async fn set_up(&self, host: &MemberHost, member: &mut Option<String>) -> Result<Vec<String>> {
        let name = &host.name;
        let ssh = host.ssh.as_ref();
        let mut dry_run = self.settings.command(None);
        dry_run.arguments.push(Flag::DryRun.into());
        let found: SetUp = run_json(self.connections, ssh, dry_run).await?;
        if found.cluster_id != self.cluster_id {
            let other = printable(short_id(&found.cluster_id).as_bytes());
            return Err(RecoveryError::refused(
                format!("{name} is in cluster {other}, and not in {}", short_id(self.cluster_id)),
                "Check the host's name, or let its member rejoin first.",
            ));
        }
        *member = found.member;
        let newest = self.settings.newest_backup(self.connections).await?;
        let command = self.settings.command(newest.as_ref());
        let done: SetUp = run_json(self.connections, ssh, command).await?;
        if !done.is_service_started {
            let what = format!("{name}: backups are not scheduled, because systemd is not running");
            return Err(RecoveryError::host(what, ""));
        }
        Ok(done.warnings)
    }

    /// An entry for the list of next steps, with the command that does the same by hand.
    fn step_for(&self, host: &MemberHost) -> String {
        let mut setup = self.settings.typed_command();
        if host.ssh.is_some() {
            setup = setup.elsewhere();
        }
        let directories = self.settings.directories();
        let paths = Vec::from_iter(directories.iter().map(|path| path.display().to_string()));
        let mount = if paths.is_empty() {
            String::new()
        } else {
            format!(" Mount the other hosts' {} first.", printable(paths.join(" and ").as_bytes()))
        };
        let name = &host.name;
        format!(
            "The backup settings did not reach {name}.{mount} On {name}, run:\n{}",
            setup.line(self.place)
        )
    }
}
