//! Stops and starts a systemd unit. While it is stopped, a drop-in keeps dependencies and reboots from starting it.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use super::interface::{Commands, Observed, Supervisor};
use crate::edit::{Change, Draft, edit_unit};
use crate::error::{ControlError, Result};
use crate::member::{MemberSetup, is_in_use};
use crate::{config_file, program};

/// The drop-in that keeps the unit stopped. Drop-ins are applied in name order, so the `zz-` prefix puts it last.
const HOLD: &str = "zz-quorate-stopped.conf";
/// The drop-in for settings that are not defined in a file that may be edited.
const SETTINGS: &str = "zz-quorate-recovery.conf";
/// Without a quorum, etcd may never finish its shutdown. Its WAL has every write that it acknowledged.
const GRACE_PERIOD: Duration = Duration::from_secs(15);

fn drop_in(unit: &str, name: &str) -> PathBuf {
    let suffix = if unit.ends_with(".service") { "" } else { ".service" };
    Path::new("/etc/systemd/system").join(format!("{unit}{suffix}.d")).join(name)
}

pub fn hold_path(unit: &str) -> PathBuf {
    drop_in(unit, HOLD)
}

pub fn remove_hold(unit: &str) -> Result<()> {
    let path = hold_path(unit);
    config_file::remove(&path)?;
    // Fails if there are other drop-ins.
    let _ = path.parent().map(std::fs::remove_dir);
    Ok(())
}

pub fn systemctl(arguments: &[&str], unit: &str) -> Result<String> {
    program::run("systemctl", &[arguments, &["--", unit]].concat())
}

fn reload() -> Result<()> {
    program::run("systemctl", &["daemon-reload"]).map(drop)
}

/// False only for a unit that was stopped or never started. A failed unit counts as started, because it was meant to be running.
pub fn is_started(unit: &str) -> Result<bool> {
    Ok(systemctl(&["show", "--property=ActiveState"], unit)?.trim() != "ActiveState=inactive")
}

pub struct Unit<'a> {
    pub member: &'a MemberSetup,
    pub unit: &'a str,
}

impl Unit<'_> {
    /// Only if the unit runs the server itself. An error is ignored, because systemd's own timeout still applies.
    fn kill(&self) {
        let is_plain = self.member.installation.container.is_none() && !self.member.is_embedded();
        if is_plain && is_in_use(&self.member.data_dir()) {
            let _ = systemctl(&["kill", "--signal=SIGKILL"], self.unit);
        }
    }
}

impl Supervisor for Unit<'_> {
    fn label(&self) -> String {
        format!("the unit {}", self.unit)
    }

    fn commands(&self) -> Commands {
        let mut commands = Commands::of(&quorate_advice::Supervisor::unit(self.unit));
        commands.stop += &format!("   # {} keeps it stopped", hold_path(self.unit).display());
        commands
    }

    fn observe(&self) -> Result<Observed> {
        if systemctl(&["show", "--property=Transient"], self.unit)?.trim() == "Transient=yes" {
            return Err(ControlError::refused(
                format!("{} is a transient unit, so nothing could start it again", self.unit),
                "Save the output of `systemctl cat` for it in /etc/systemd/system. Stop the unit, \
                 run `systemctl daemon-reload`, and start it. Then run this command again.",
            ));
        }
        let state = systemctl(&["show", "--property=UnitFileState"], self.unit)?;
        let is_disabled = state.trim() == "UnitFileState=disabled";
        Ok(Observed {
            was_started: is_started(self.unit)?,
            enable_command: if is_disabled {
                quorate_advice::Supervisor::unit(self.unit).enable_command()
            } else {
                None
            },
            file: Some(drop_in(self.unit, SETTINGS)),
            ..Observed::default()
        })
    }

    fn stop(&self, _id: &str) -> Result<()> {
        let path = hold_path(self.unit);
        let text = format!(
            "# quorate keeps this unit stopped during a recovery, and then removes this file.\n\
             [Unit]\nConditionPathExists=!{}\n",
            path.display()
        );
        config_file::write(&path, &text)?;
        reload()?;
        let (stopped, has_stopped) = sync_channel::<()>(0);
        std::thread::scope(|scope| {
            scope.spawn(move || {
                if has_stopped.recv_timeout(GRACE_PERIOD) == Err(RecvTimeoutError::Timeout) {
                    self.kill();
                }
            });
            systemctl(&["stop"], self.unit).map(|_| drop(stopped))
        })
    }

    fn unblock(&self, should_start: bool) -> Result<()> {
        remove_hold(self.unit)?;
        reload()?;
        if should_start {
            // Clears the start rate limit. It fails for a unit that is not loaded.
            let _ = systemctl(&["reset-failed"], self.unit);
            // A `Type=notify` member may not become ready before the recovery's next step.
            systemctl(&["start", "--no-block"], self.unit)?;
        }
        Ok(())
    }

    fn edit(&self, changes: &[Change], draft: &mut Draft) -> Result<(), String> {
        edit_unit(self.member, &drop_in(self.unit, SETTINGS), changes, draft)
    }
}
