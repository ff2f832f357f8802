//! Asks for what a plan lacks: a prompt or a menu for each of the planner's questions.

use quorate_advice::text::short_id;
use quorate_backup::format::manifest::Manifest;
use quorate_context::Menu;
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::facts::ClusterSurvey;
use quorate_recovery::{Goal, Question};

use super::add_hosts::ask_hosts;
use super::dialogue::{Dialogue, Reply, WHAT_NEXT};
use super::hosts::better_hosts;
use super::install::install_text;
use super::manual::{ask_new_data_dir, ask_survivors};
use super::screen::say;
use super::states::{self, Occasion};
use super::survey_screen::hosts_text;
use crate::cli::print::time;

const MANUAL: &str = "Only write a data directory, and start the member myself";
const WHICH_MEMBER: &str = "Which member do you want to recover from? The first has the most data.";

enum WithoutMember {
    Store,
    Explain,
    Quit,
    Installed,
    Manual,
}

impl Dialogue<'_> {
    /// Puts the answer into the options. Fails with `refusal` if the operator leaves.
    pub async fn ask(&mut self, question: Question, refusal: RecoveryError) -> Result<Reply> {
        let ui = self.ui();
        self.explain(&question, &refusal);
        let options = &mut self.options;
        match question {
            Question::Situation(situation) => {
                return Box::pin(self.handle(&situation)).await?.ok_or(refusal);
            }
            Question::Purpose { cluster_id } => {
                let id = short_id(&cluster_id);
                say(ui, &format!("Cluster {id} has a quorum, and needs no recovery."));
                return self.ask_purpose(&cluster_id, None).await;
            }
            Question::NotInstalled { survey, backup } => {
                self.ask_without_member(&survey, backup.as_deref()).await.ok_or(refusal)?;
            }
            Question::Interrupted { began, is_rollback, undoes_rollback, was_undoing } => {
                let kind = if is_rollback { "rollback" } else { "recovery" };
                say(ui, &format!("The {kind} of {} is not finished.", time(began)));
                let mut menu = Menu::new();
                if !was_undoing {
                    menu.add("Resume it", true);
                }
                menu.add("Undo it, and bring back the old data and settings (--undo)", false);
                if menu.ask(ui, WHAT_NEXT).ok_or(refusal)? {
                    options.hosts.resumes = true;
                } else {
                    options.goal = Goal::Undo;
                    options.abandon = undoes_rollback;
                }
            }
            Question::Survivors(own) => {
                options.manual.survivors = Some(ask_survivors(ui, own.as_ref()).ok_or(refusal)?);
            }
            Question::NewDataDir(survivors) => {
                options.manual.data_dir = Some(ask_new_data_dir(ui, &survivors).ok_or(refusal)?);
            }
            Question::Member(names) => {
                let mut menu = Menu::new();
                names.iter().for_each(|name| menu.add(name, name.clone()));
                options.hosts.member = Some(menu.ask(ui, WHICH_MEMBER).ok_or(refusal)?);
            }
            Question::Hosts(hosts) => {
                options.hosts.ssh = ask_hosts(ui, "Hosts for ssh", &hosts).ok_or(refusal)?;
            }
            Question::Identity => self.ask_identity().ok_or(refusal)?,
            Question::Credentials => {
                self.terminal.ask_for_credentials().ok_or(refusal)?;
                options.has_typed_password = true;
            }
            Question::Source { .. } if self.flags.is_undo() => return Err(refusal),
            Question::Source { cluster_id, has_survivor } => {
                let has_survivor = has_survivor && !options.ignores_store();
                let occasion = match options.goal {
                    Goal::RollBack => Occasion::Earlier,
                    _ => Occasion::Refusal { has_survivor },
                };
                self.ask_state(cluster_id.as_deref(), occasion).await.ok_or(refusal)?;
            }
        }
        Ok(Reply::Retry)
    }

    /// Says why the question is asked.
    fn explain(&self, question: &Question, reason: &RecoveryError) {
        let ui = self.ui();
        let is_blank = || {
            !self.options.names_backup()
                && !self.terminal.has_store()
                && !self.flags.place.is_exec()
        };
        match question {
            // On a blank host nothing has failed, and the menu offers most of what the hint would say.
            Question::Source { has_survivor: false, .. } if is_blank() => {
                let mut text = format!("{reason}. If another host has its data, add --ssh HOST.");
                text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
                say(ui, &text);
            }
            // For these, something else than an answer may be the better way.
            Question::Hosts(_) | Question::Source { .. } => {
                say(ui, &format!("Cannot continue yet: {reason}."));
                reason.hint().iter().for_each(|hint| say(ui, &hint.render(&self.flags.place)));
            }
            Question::Member(_) | Question::Identity | Question::Credentials => {
                say(ui, &format!("Cannot continue yet: {reason}."));
            }
            // The others have an introduction of their own.
            _ => {}
        }
    }

    /// The backups say what to install, so they come first.
    async fn ask_without_member(
        &mut self,
        survey: &ClusterSurvey,
        backup: Option<&Manifest>,
    ) -> Option<()> {
        let ui = self.ui();
        let mut answer = WithoutMember::Explain;
        if let Some(backup) = backup {
            Box::pin(self.offer_files_to_blank_host(backup)).await;
        }
        if backup.is_none() && self.options.file().is_none() {
            let mut text = "This host has no etcd member.".to_owned();
            if !self.options.is_rehearsal {
                text += " If one of the cluster's hosts is up, run this command there.";
            }
            say(ui, &text);
            let mut menu = Menu::new();
            menu.add("Name the backup store… (--store)", WithoutMember::Store);
            menu.add("Show what to install, for a snapshot file", WithoutMember::Explain);
            menu.add(MANUAL, WithoutMember::Manual);
            answer = menu.ask(ui, WHAT_NEXT)?;
        }
        if matches!(answer, WithoutMember::Explain) {
            if backup.is_some() {
                ui.note(hosts_text(ui, survey));
            }
            ui.note(install_text(backup, &self.options.place));
            let better = if self.options.is_rehearsal { None } else { better_hosts(&survey.hosts) };
            if let Some(advice) = &better {
                say(ui, advice);
            }
            let mut menu = Menu::new();
            let quit =
                if better.is_some() { "Quit, to run it there" } else { "Quit, to install it" };
            menu.add(quit, WithoutMember::Quit);
            menu.add("Continue, because it is installed now", WithoutMember::Installed);
            menu.add(MANUAL, WithoutMember::Manual);
            answer = menu.ask(ui, WHAT_NEXT)?;
        }
        match answer {
            WithoutMember::Store => self.select_in_any_mode(states::ask_store(ui)?).await,
            WithoutMember::Manual => self.options.manual.is_chosen = true,
            WithoutMember::Installed => {}
            WithoutMember::Quit | WithoutMember::Explain => return None,
        }
        Some(())
    }
}
