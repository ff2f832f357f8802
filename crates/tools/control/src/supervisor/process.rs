//! Stops and starts a member that has no known supervisor.
//!
//! The caller's own process is stopped, and started again as it was. In every other case, the operator is asked. Killing
//! the member would be unsafe, because an unknown supervisor could restart it after its data has been moved.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate_advice::progress::report_step;
use quorate_advice::shell::quote;
use quorate_files::durable::write_atomic;
use quorate_host::installation::Server;
use rustix::process::{Pid, Signal, kill_process};

use super::interface::{Commands, Observed, STOP_TIMEOUT, Supervisor};
use super::launch::Launch;
use crate::config_file::remove;
use crate::error::{ControlError, Result};
use crate::member::{MemberSetup, is_in_use};
use crate::state::{self, LAUNCH};

pub struct Process<'a>(pub &'a MemberSetup);

impl Process<'_> {
    fn is_own(&self) -> bool {
        self.0.installation.is_user_process()
    }

    /// `None` if the process that the plan has seen is gone.
    fn planned_pid(&self) -> Option<u32> {
        self.0.installation.pid.filter(|pid| Path::new("/proc").join(pid.to_string()).exists())
    }

    /// The journal's process ID is not used: after a restart, it may belong to another process.
    fn own_pid(&self) -> Option<Pid> {
        let mut found = quorate_host::installation::detect().installations.into_iter();
        let own =
            found.find(|it| it.is_user_process() && it.data_dir == self.0.installation.data_dir)?;
        Pid::from_raw(own.pid?.try_into().ok()?)
    }

    fn saved_launch(&self) -> Option<Launch> {
        let launch: Launch = serde_json::from_slice(&fs::read(state::path(LAUNCH)).ok()?).ok()?;
        (self.is_own() && launch.data_dir == self.0.real_data_dir).then_some(launch)
    }

    /// Saves how the caller's process was started, and signals it. Returns false if that is not possible.
    fn terminate(&self) -> Result<bool> {
        let Some(pid) = self.own_pid() else { return Ok(false) };
        let launch = Launch::read(pid, &self.0.real_data_dir);
        let Some(json) = launch.and_then(|launch| serde_json::to_vec(&launch).ok()) else {
            remove(&state::path(LAUNCH))?;
            return Ok(false);
        };
        write_atomic(&state::path(LAUNCH), &json)?;
        Ok(kill_process(pid, Signal::TERM).is_ok())
    }
}

impl Supervisor for Process<'_> {
    fn label(&self) -> String {
        let how = if self.is_own() { "" } else { " (by hand, when asked)" };
        format!("the process of {}{how}", self.0.name())
    }

    fn commands(&self) -> Commands {
        let own = &self.0.installation;
        let on_path = if own.server == Server::Quorate { "quorate-server" } else { "etcd" };
        let launcher = self.0.launcher.clone().unwrap_or_else(|| format!("nohup {on_path}"));
        let has_file = own.settings.contains_key("config-file");
        let names = own.settings.keys().filter(|name| !has_file || *name == "config-file");
        let flags = names.map(|name| quote(format!("--{name}={}", own.settings[name].value)));
        let pid = self.planned_pid().map_or("PID".to_owned(), |pid| pid.to_string());
        let log = self.saved_launch().map_or("nohup.out".into(), |launch| launch.log);
        Commands {
            stop: format!("kill {pid}"),
            start: format!("{launcher} {} &", flags.collect::<Vec<_>>().join(" ")),
            log: format!("tail {}", quote(log.display().to_string())),
        }
    }

    fn observe(&self) -> Result<Observed> {
        // The member's flags may have relative paths, and its binary need not be on the PATH.
        let link = |name| {
            let target = fs::read_link(format!("/proc/{}/{name}", self.0.installation.pid?));
            Some(quote(target.ok()?.to_string_lossy().trim_end_matches(" (deleted)")))
        };
        let launcher =
            link("cwd").zip(link("exe")).map(|(dir, exe)| format!("cd {dir} && nohup {exe}"));
        Ok(Observed { was_started: true, launcher, ..Observed::default() })
    }

    fn stop(&self, _id: &str) -> Result<()> {
        let is_signalled = self.is_own() && self.terminate()?;
        if !is_signalled && is_in_use(&self.0.data_dir()) {
            let how = self
                .planned_pid()
                .map_or(".".to_owned(), |_| format!(": {}", self.commands().stop));
            report_step(&format!(
                "  Stop {} now, and whatever would restart it{how}",
                self.0.name()
            ));
        }
        Ok(())
    }

    fn unblock(&self, should_start: bool) -> Result<()> {
        let is_running = || is_in_use(&self.0.data_dir()) || self.own_pid().is_some();
        if !should_start || (self.is_own() && is_running()) {
            return Ok(());
        }
        if let Some(launch) = self.saved_launch() {
            return launch.start().map_err(ControlError::io("start", &launch.program));
        }
        let start = self.commands().start;
        report_step(&format!(
            "  Start {} now, as the same user as before:\n    {start}",
            self.0.name()
        ));
        Ok(())
    }

    fn stop_timeout(&self) -> Duration {
        if self.is_own() { STOP_TIMEOUT } else { Duration::from_secs(1800) }
    }

    fn has_restarted(&self) -> Result<bool> {
        Ok(is_in_use(&self.0.data_dir()))
    }
}
