//! The wizard's offer to install the members on blank hosts, from the files that their agents have stored. The recovery
//! that follows is an ordinary one.

use futures::future::join_all;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::member_files::MemberFiles;
use quorate_context::Menu;
use quorate_control::Hosts;
use quorate_control::ssh::{Destination, operator_name};
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::facts::Data;
use quorate_recovery::host::{Needs, Operation};
use quorate_recovery::rebuild::{self, Found, Rebuild};
use quorate_recovery::situation::connections;
use quorate_recovery::{Operator, id_at, list};

use super::add_hosts::ask_hosts;
use super::dialogue::{Dialogue, WHAT_NEXT, left};
use super::install::release;
use super::rebuild_screen::files_text;
use super::screen::say;

/// A member, and the host to install it on.
pub struct Target {
    pub files: MemberFiles,
    /// `None` for this host.
    ssh: Option<Destination>,
    /// `None` until the host has been examined with success.
    pub needs: Option<Needs>,
}

impl Target {
    fn is_ready(&self) -> bool {
        self.needs.as_ref().is_some_and(|needs| !needs.program)
    }

    /// The address comes from the store, and its host will get the data and the keys. So a name must not hide it.
    fn label(&self) -> String {
        let name = &self.files.name;
        match &self.ssh {
            Some(ssh) if ssh.host() != name => format!("{name} at {}", ssh.host()),
            _ => name.clone(),
        }
    }
}

enum Answer {
    Examine,
    Retype,
    LeaveOut,
    /// The operator installs the members.
    Decline,
}

fn quit() -> RecoveryError {
    left("Run this command again when the hosts are ready.")
}

impl Dialogue<'_> {
    /// Afterwards the options name the hosts that have a member.
    pub async fn offer_rebuild(&mut self) -> Result<()> {
        let Some(rebuild) = Box::pin(self.find_rebuild()).await? else { return Ok(()) };
        let ui = self.ui();
        let mut targets = self.decrypt(&rebuild)?;
        if targets.is_empty() {
            return Ok(());
        }
        if self.options.hosts.skips_hosts {
            let named = &self.options.hosts.ssh;
            targets.retain(|target| target.ssh.as_ref().is_none_or(|ssh| named.contains(ssh)));
        }
        let hosts = &connections(&self.options, self.terminal)?;
        if !Box::pin(self.examine(hosts, &mut targets, &rebuild.backup)).await? {
            return Ok(());
        }
        let id = id_at(jiff::Timestamp::now());
        let text = files_text(ui, &targets, &id);
        if !text.is_empty() {
            ui.write_stderr(text);
            let question = "Anybody who can write to the store could have written these files, and a unit runs as root.";
            if !ui.confirm(ui.wrap("", question).trim_end(), "install") {
                return Err(left(
                    "To install the members yourself, choose that when you run this command again.",
                ));
            }
        }
        // This host comes last, so that the offer is repeated after an interruption.
        for Target { files, ssh, needs } in targets.iter().rev() {
            let Some(needs) = needs.clone().filter(|needs| !needs.is_empty()) else { continue };
            let install =
                Operation::Install { id: id.clone(), files: Box::new(files.clone()), needs };
            hosts.get(ssh.as_ref()).run::<(), _>(install).await?;
            ui.note(ui.wrap("  ✓ ", &format!("installed the files of {}", files.name)).trim_end());
        }
        ui.note("");
        for destination in targets.into_iter().filter_map(|target| target.ssh) {
            if !self.options.hosts.ssh.contains(&destination) {
                self.options.hosts.ssh.push(destination);
            }
        }
        // Such as the keys of Kubernetes.
        Box::pin(self.offer_files_to_blank_host(&rebuild.backup)).await;
        Ok(())
    }

    async fn find_rebuild(&mut self) -> Result<Option<Box<Rebuild>>> {
        let options = &self.options;
        let is_open =
            !options.hosts.has_offered_rebuild && !options.is_rehearsal && !options.ignores_store();
        if !is_open
            || !self.may_offer_files()
            || !self.terminal.has_store()
            || !rebuild::may_be_needed()
        {
            return Ok(None);
        }
        loop {
            match Box::pin(rebuild::find(&self.options, self.terminal)).await {
                Ok(Found::Rebuild(rebuild)) => {
                    self.options.hosts.has_offered_rebuild = true;
                    return Ok(Some(rebuild));
                }
                Ok(Found::NotInstallable(reason)) => {
                    self.terminal.notify(self.ui().wrap("", &reason).trim_end());
                    return Ok(None);
                }
                Err(error) if self.may_repair_store(&error) => {
                    Box::pin(self.repair_store(error)).await?;
                }
                // The planner reports a store that it needs and cannot read.
                Ok(Found::Nothing) | Err(_) => return Ok(None),
            }
        }
    }

    /// This host comes first. Empty if its files cannot be used.
    fn decrypt(&mut self, rebuild: &Rebuild) -> Result<Vec<Target>> {
        let ui = self.ui();
        let mut members = rebuild.decrypt(&self.terminal.keys()?);
        while let Some((_, Err(error @ RecoveryError::Refused { .. }))) = members.first() {
            if self.terminal.keys()?.decrypts() {
                say(ui, &format!("Cannot continue yet: {error}."));
            } else {
                say(
                    ui,
                    "The backups have the members' units and certificates, which are encrypted.",
                );
            }
            // A survivor needs no key.
            if self.ask_identity().is_none() {
                self.options.hosts.skips_included_files = true;
                return Ok(Vec::new());
            }
            members = rebuild.decrypt(&self.terminal.keys()?);
        }
        let mut targets = Vec::new();
        for (name, files) in members {
            match files {
                Ok(files) if targets.is_empty() => {
                    targets.push(Target { files, ssh: None, needs: None })
                }
                Ok(files) => match rebuild::destination(&files, &self.options) {
                    Some(ssh) => targets.push(Target { files, ssh: Some(ssh), needs: None }),
                    None => {
                        say(ui, &format!("Cannot install {name}: its address is no host name."))
                    }
                },
                Err(error) => {
                    say(ui, &format!("Cannot install {name}: {error}."));
                    if targets.is_empty() {
                        break;
                    }
                }
            }
        }
        Ok(targets)
    }

    /// Ends when all the remaining targets are ready. Returns false if the operator declines.
    async fn examine(
        &mut self,
        hosts: &Hosts,
        targets: &mut Vec<Target>,
        backup: &Manifest,
    ) -> Result<bool> {
        let ui = self.ui();
        let release = release(backup);
        let names = list(&Vec::from_iter(targets.iter().map(|target| target.files.name.as_str())));
        say(
            ui,
            &format!(
                "The backups have the units, settings and certificates of {names}. This is the host of {}. \
             Each host needs {release}, which this command does not install.",
                targets[0].files.name
            ),
        );
        let mut is_retry = false;
        while !targets.iter().all(Target::is_ready) {
            match self.ask_logins(targets, is_retry).ok_or_else(quit)? {
                Answer::Examine => {}
                Answer::Retype => {
                    for target in targets[1..].iter_mut().filter(|target| !target.is_ready()) {
                        let question = format!("Host of {}", target.files.name);
                        let typed =
                            ask_hosts(ui, &question, target.ssh.as_slice()).ok_or_else(quit)?;
                        target.ssh = typed.into_iter().next().or(target.ssh.take());
                    }
                }
                Answer::LeaveOut => self.leave_out(targets),
                Answer::Decline => return Ok(false),
            }
            let open = targets.iter_mut().filter(|target| !target.is_ready());
            let problems = join_all(open.map(|target| inspect(hosts, target, &release))).await;
            problems.iter().flatten().for_each(|problem| ui.write_stderr(ui.wrap("  ✗ ", problem)));
            is_retry = true;
        }
        Ok(true)
    }

    /// `None` if the operator leaves.
    fn ask_logins(&self, targets: &[Target], is_retry: bool) -> Option<Answer> {
        let others = targets[1..].iter().filter(|target| !target.is_ready());
        let others = Vec::from_iter(others.map(Target::label));
        let names = list(&Vec::from_iter(others.iter().map(String::as_str)));
        let mut menu = Menu::new();
        if is_retry {
            menu.add("Quit, to fix that", None);
            menu.add("Try again", Some(Answer::Examine));
        } else if others.is_empty() {
            menu.add("Show what this host lacks", Some(Answer::Examine));
        } else {
            let label =
                format!("Show what the hosts lack (logs in to {names}, as {})", operator_name());
            menu.add(label, Some(Answer::Examine));
        }
        if !others.is_empty() {
            menu.add("Log in as another user, or at another address…", Some(Answer::Retype));
            menu.add(format!("Continue without {names}"), Some(Answer::LeaveOut));
        }
        menu.add("Install the members myself", Some(Answer::Decline));
        menu.ask(self.ui(), WHAT_NEXT).flatten()
    }

    /// Drops the other hosts that are not ready.
    fn leave_out(&mut self, targets: &mut Vec<Target>) {
        let options = &mut self.options.hosts;
        for target in targets.extract_if(1.., |target| !target.is_ready()) {
            options.ssh.retain(|named| Some(named) != target.ssh.as_ref());
            if target.needs.is_some_and(|needs| !needs.has_data) {
                options
                    .visited
                    .insert(rebuild::address(&target.files).host().to_owned(), Data::NotInstalled);
            }
        }
    }
}

/// Returns what keeps the target from being ready.
async fn inspect(hosts: &Hosts, target: &mut Target, release: &str) -> Option<String> {
    let operation = Operation::Inspect(Box::new(target.files.clone()));
    let MemberFiles { name, program, .. } = &target.files;
    match hosts.get(target.ssh.as_ref()).run::<Needs, _>(operation).await {
        Ok(needs) => {
            let problem = format!("{name} needs {release}, as {}", program.display());
            target.needs.insert(needs).program.then_some(problem)
        }
        Err(error) => Some(format!("the host of {name}: {error}")),
    }
}
