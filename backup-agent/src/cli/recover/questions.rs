//! Asks for what a plan lacks: a prompt or a menu for each of the planner's questions.

use jiff::Timestamp;
use quorate_advice::text::short_id;
use quorate_backup::format::manifest::Manifest;
use quorate_context::{Menu, Ui};
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::facts::ClusterSurvey;
use quorate_recovery::{Answer, Goal, Question};

use super::dialogue::{Dialogue, Reply, WHAT_NEXT};
use super::growth::ask_hosts;
use super::hosts::better_hosts;
use super::install::install_text;
use super::manual::{ask_new_data_dir, ask_survivors};
use super::screen::say;
use super::states::{self, Occasion};
use super::survey_screen::hosts_text;
use crate::cli::print::time;

enum WithoutMember {
    Store,
    Explain,
    Quit,
    Installed,
    Manual,
}

impl Dialogue<'_> {
    pub async fn ask(
        &mut self,
        question: Question,
        reason: &RecoveryError,
    ) -> Result<Option<Reply>> {
        let ui = self.ui();
        self.explain(&question, reason);
        let answer = match question {
            Question::Situation(situation) => return Box::pin(self.handle(&situation)).await,
            Question::Purpose { cluster_id } => {
                say(
                    ui,
                    &format!(
                        "Cluster {} has a quorum, and needs no recovery.",
                        short_id(&cluster_id)
                    ),
                );
                return self.ask_purpose(&cluster_id, None).await.map(Some);
            }
            Question::NotInstalled { survey, backup } => {
                return Ok(self.ask_without_member(&survey, backup.as_deref()).await);
            }
            Question::Interrupted { began, is_rollback, undoes_rollback, was_undoing } => {
                ask_resumption(
                    ui,
                    began,
                    is_rollback,
                    was_undoing,
                    Answer::Undo { undoes_rollback },
                )
            }
            Question::Survivors(own) => ask_survivors(ui, own.as_ref()).map(Answer::Survivors),
            Question::NewDataDir(survivors) => {
                ask_new_data_dir(ui, &survivors).map(Answer::NewDataDir)
            }
            Question::Member(names) => ask_member(ui, &names),
            Question::Hosts(hosts) => ask_hosts(ui, "Hosts for ssh", &hosts).map(Answer::Hosts),
            Question::Identity => self.ask_identity(),
            Question::Credentials => {
                self.terminal.ask_for_credentials().map(|()| Answer::Credentials)
            }
            Question::Source { .. } if self.flags.is_undo() => None,
            Question::Source { cluster_id, has_survivor } => {
                self.ask_source(cluster_id.as_deref(), has_survivor).await
            }
        };
        Ok(answer.map(Reply::Answer))
    }

    /// Says why the question is asked, unless it has an introduction of its own.
    fn explain(&self, question: &Question, reason: &RecoveryError) {
        let ui = self.ui();
        let is_blank = || {
            !self.options().names_backup()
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
            Question::Situation(_)
            | Question::Purpose { .. }
            | Question::NotInstalled { .. }
            | Question::Interrupted { .. }
            | Question::Survivors(_)
            | Question::NewDataDir(_) => {}
        }
    }

    async fn ask_source(&self, cluster_id: Option<&str>, has_survivor: bool) -> Option<Answer> {
        let has_survivor = has_survivor && !self.options().ignores_store();
        let occasion = match self.options().goal {
            Goal::RollBack => Occasion::Earlier,
            _ => Occasion::Refusal { has_survivor },
        };
        let catalogue = self.catalogue().await;
        states::ask_any(self.ui(), catalogue.as_ref(), cluster_id, occasion, &self.flags.place)
            .map(Answer::State)
    }

    /// The backups say what to install, so they come first.
    async fn ask_without_member(
        &mut self,
        survey: &ClusterSurvey,
        backup: Option<&Manifest>,
    ) -> Option<Reply> {
        let ui = self.ui();
        const MANUAL: &str = "Only write a data directory, and start the member myself";
        let mut answer = WithoutMember::Explain;
        if let Some(backup) = backup {
            Box::pin(self.offer_files_to_blank_host(backup)).await;
        }
        if backup.is_none() && self.options().file().is_none() {
            say(
                ui,
                if self.options().is_rehearsal {
                    "This host has no etcd member."
                } else {
                    "This host has no etcd member. If one of the cluster's hosts is up, run this command there."
                },
            );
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
            ui.note(install_text(backup, &self.options().place));
            let better =
                if self.options().is_rehearsal { None } else { better_hosts(&survey.hosts) };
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
            WithoutMember::Store => {
                Some(Reply::Answer(Answer::StateWithoutMember(states::ask_store(ui)?)))
            }
            WithoutMember::Manual => Some(Reply::Answer(Answer::Manual)),
            WithoutMember::Installed => Some(Reply::Retry),
            WithoutMember::Quit | WithoutMember::Explain => None,
        }
    }
}

fn ask_member(ui: &Ui, names: &[String]) -> Option<Answer> {
    let mut menu = Menu::new();
    names.iter().for_each(|name| menu.add(name, Answer::Member(name.clone())));
    menu.ask(ui, "Which member do you want to recover from? The first has the most data.")
}

fn ask_resumption(
    ui: &Ui,
    began: Timestamp,
    is_rollback: bool,
    was_undoing: bool,
    undo: Answer,
) -> Option<Answer> {
    let kind = if is_rollback { "rollback" } else { "recovery" };
    say(ui, &format!("The {kind} of {} is not finished.", time(began)));
    let mut menu = Menu::new();
    if !was_undoing {
        menu.add("Resume it", Answer::Resume);
    }
    menu.add("Undo it, and bring back the old data and settings (--undo)", undo);
    menu.ask(ui, WHAT_NEXT)
}
