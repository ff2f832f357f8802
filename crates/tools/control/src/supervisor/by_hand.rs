//! Asks the operator to stop and start a member that has no known supervisor. Killing it would be
//! unsafe, because an unknown supervisor could restart it after its data has been moved.

use std::path::Path;
use std::time::Duration;

use quorate_advice::progress::report_step;
use quorate_advice::shell::quote;
use quorate_host::installation::Server;

use super::interface::{Commands, Observed, SETTLE_TIME, Supervisor};
use crate::error::Result;
use crate::member::{MemberSetup, is_in_use};

pub struct ByHand<'a>(pub &'a MemberSetup);

impl ByHand<'_> {
    /// `None` if the process that the plan has seen is gone.
    fn pid(&self) -> Option<u32> {
        self.0.installation.pid.filter(|pid| Path::new("/proc").join(pid.to_string()).exists())
    }
}

impl Supervisor for ByHand<'_> {
    fn label(&self) -> String {
        format!("the process of {} (by hand, when asked)", self.0.name())
    }

    fn commands(&self) -> Commands {
        let own = &self.0.installation;
        let on_path = if own.server == Server::Quorate { "quorate-server" } else { "etcd" };
        let launcher = self.0.launcher.clone().unwrap_or_else(|| format!("nohup {on_path}"));
        let has_file = own.settings.contains_key("config-file");
        let names = own.settings.keys().filter(|name| !has_file || *name == "config-file");
        let flags = names.map(|name| quote(format!("--{name}={}", own.settings[name].value)));
        let pid = self.pid().map_or("PID".to_owned(), |pid| pid.to_string());
        Commands {
            stop: format!("kill {pid}"),
            start: format!("{launcher} {} &", flags.collect::<Vec<_>>().join(" ")),
            log: "tail nohup.out".to_owned(),
        }
    }

    fn observe(&self) -> Result<Observed> {
        // The member's flags may have relative paths, and its binary need not be on the PATH.
        let link = |name| {
            let target = std::fs::read_link(format!("/proc/{}/{name}", self.0.installation.pid?));
            Some(quote(target.ok()?.to_string_lossy().trim_end_matches(" (deleted)")))
        };
        let launcher =
            link("cwd").zip(link("exe")).map(|(dir, exe)| format!("cd {dir} && nohup {exe}"));
        Ok(Observed { was_started: true, launcher, ..Observed::default() })
    }

    fn stop(&self, _id: &str) -> Result<()> {
        if is_in_use(&self.0.data_dir()) {
            let how = self.pid().map_or(".".to_owned(), |_| format!(": {}", self.commands().stop));
            report_step(&format!(
                "  Stop {} now, and whatever would restart it{how}",
                self.0.name()
            ));
        }
        Ok(())
    }

    fn unblock(&self, should_start: bool) -> Result<()> {
        if should_start {
            let (name, start) = (self.0.name(), self.commands().start);
            report_step(&format!("  Start {name} now, as the same user as before:\n    {start}"));
        }
        Ok(())
    }

    fn stop_timeout(&self) -> Duration {
        Duration::from_secs(1800)
    }

    fn settle_time(&self) -> Duration {
        SETTLE_TIME
    }

    fn has_restarted(&self) -> Result<bool> {
        Ok(is_in_use(&self.0.data_dir()))
    }
}
