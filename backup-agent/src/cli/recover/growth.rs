//! The wizard's offer to add hosts to a cluster that has too few members.

use quorate_context::{Menu, Ui};
use quorate_control::ssh::Destination;
use quorate_recovery::error::Result;
use quorate_recovery::situation::Growth;

use super::dialogue::Dialogue;
use super::screen::say;

pub const ADD_HOSTS: &str = "Add hosts over ssh, with their backups…";

impl Dialogue<'_> {
    /// After a recovery.
    pub async fn offer_growth(&self, growth: &Growth) -> Result<()> {
        if !self.options.is_guided {
            return Ok(());
        }
        let hosts = &self.options.hosts;
        let is_ready =
            !growth.returned.is_empty() && !hosts.skips_hosts && hosts.visited.is_empty();
        let mut entries = [("Finish", false), (ADD_HOSTS, true)];
        if is_ready {
            entries.reverse();
        }
        let mut menu = Menu::new();
        entries.into_iter().for_each(|(label, adds)| menu.add(label, adds));
        self.ui().note("");
        if menu.ask(self.ui(), "The cluster is not whole yet.") == Some(true) {
            self.grow(growth).await?;
        }
        Ok(())
    }

    pub async fn grow(&self, growth: &Growth) -> Result<()> {
        say(
            self.ui(),
            "Each host needs its member installed, with its own name and addresses, and not started.",
        );
        let Some(hosts) = ask_hosts(self.ui(), "Hosts to add", &growth.returned) else {
            return Ok(());
        };
        Box::pin(self.add_hosts(&hosts, &growth.endpoint, &growth.cluster_id, false)).await
    }
}

/// `None` if the operator leaves.
pub fn ask_hosts(ui: &Ui, subject: &str, default: &[impl ToString]) -> Option<Vec<Destination>> {
    let default = Vec::from_iter(default.iter().map(ToString::to_string)).join(",");
    let question = format!("{subject} (as [USER@]HOST, or q to quit)");
    loop {
        let answer =
            ui.ask_or_leave(&question, Some(default.as_str()).filter(|it| !it.is_empty()))?;
        match answer.split([',', ' ']).filter(|word| !word.is_empty()).map(str::parse).collect() {
            Ok(hosts) => return Some(hosts),
            Err(reason) => ui.note(format!("Invalid host: {reason}")),
        }
    }
}
