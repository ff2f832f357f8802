//! Leads a person to a plan. The planner works as it does for a script; where it stops with a
//! question, the wizard asks, sets the option that the answer stands for, and plans again.
//!
//! Whoever leaves a question gets the error and the hint that a script would get.

use jiff::Timestamp;
use quorate_advice::Hint;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::format::manifest::Manifest;
use quorate_recovery::decision::Decision;
use quorate_recovery::error::{Question, RecoveryError, Result};
use quorate_recovery::facts::Survey;
use quorate_recovery::{
    Comparison, Goal, Operator, Options, Origin, Recovery, StoreChoice, Task, prepare,
    prepare_in_pods,
};

use super::answers::flags_of;
use super::hosts::{ask_hosts, better_hosts};
use super::install::install_text;
use super::manual::{ask_new_data_dir, ask_survivors, pick_source};
use super::screen::command_line;
use super::states::{self, Occasion, Pick, State};
use super::store::{
    ask_other_store, ask_store_access, ask_store_access_again, needs_store_access, other_stores,
};
use super::survey_screen::hosts_text;
use super::terminal::{Terminal, repeat_flag};
use crate::cli::menu::Menu;
use crate::cli::print::{time, wrap};
use crate::cli::prompt::ask_or_leave;

pub(super) const WHAT_NEXT: &str = "What do you want to do?";
pub(super) const UNCHANGED: &str = "Nothing was changed.";

pub struct Wizard<'a> {
    pub options: Options,
    pub(super) flags: &'a Options,
    pub(super) terminal: &'a Terminal<'a>,
    /// The names of the members that the wizard has started.
    pub(super) started: Option<String>,
    identity_file: Option<String>,
    is_state_chosen: bool,
    is_wal_decided: bool,
    /// The operator has declined the backup's included files, or they cannot be had.
    pub(super) has_offered_files: bool,
}

/// `None` if the options have changed, and planning starts again.
pub(super) type Round = Result<Option<Task>>;

enum WithoutMember {
    Store,
    Explain,
    Quit,
    Installed,
    Manual,
}

impl<'a> Wizard<'a> {
    pub fn new(flags: &'a Options, terminal: &'a Terminal<'a>) -> Self {
        let is_settled = !flags.is_guided || flags.is_undo();
        Self {
            options: flags.clone(),
            flags,
            terminal,
            started: None,
            identity_file: None,
            has_offered_files: false,
            is_wal_decided: is_settled || flags.with_wal || flags.is_manual(),
            is_state_chosen: is_settled
                || flags.names_backup()
                || flags.with_wal
                || flags.without_wal,
        }
    }

    pub async fn plan(&mut self) -> Result<Task> {
        loop {
            let round = match Box::pin(self.round()).await {
                Err(error) => Box::pin(self.resolve(error)).await,
                round => round,
            };
            if let Some(task) = round?
                && !Box::pin(self.puts_files_back(&task)).await
            {
                return Ok(task);
            }
        }
    }

    async fn puts_files_back(&mut self, task: &Task) -> bool {
        let Task::Recovery(recovery) = task else { return false };
        let Some(source) = recovery.sources.as_ref().and_then(|all| all.sources.first()) else {
            return false;
        };
        match &source.origin {
            Origin::Backup { id } | Origin::Recorded { id, .. } => self.check_files(id).await,
            Origin::DataDir { .. } | Origin::File { .. } => false,
        }
    }

    async fn round(&mut self) -> Round {
        let is_in_place = !self.options.is_rollback() && !self.options.is_manual();
        if !self.is_wal_decided && self.options.file().is_some() && is_in_place {
            return Box::pin(self.offer_wal()).await;
        }
        let task = self.prepare(&self.options).await?;
        let Task::Recovery(recovery) = &task else { return Ok(Some(task)) };
        let Some(compared) = recovery.sources.clone() else {
            return Ok((!self.regains_store(recovery).await).then_some(task));
        };
        if recovery.is_manual() {
            return Ok(self.keeps_manual_source(&compared)?.then_some(task));
        }
        if self.is_state_chosen || !states::has_real_choice(&compared) {
            return Ok(Some(task));
        }
        self.is_state_chosen = true;
        let state = match states::ask_among_best(&compared, &self.flags.place) {
            Some(Pick::Best) => return Ok(Some(task)),
            Some(Pick::Other(state)) => Some(state),
            Some(Pick::Earlier) => states::ask_any(
                self.catalogue().await.as_ref(),
                Some(&compared.sources[0].cluster_id),
                Occasion::Earlier,
                &self.flags.place,
            ),
            None => None,
        };
        // A plan holds the lock on an earlier journal.
        drop(task);
        self.set(state.ok_or_else(|| left("`recover --dry-run -v` compares all sources."))?).await;
        Ok(None)
    }

    /// If the operator cancels the questions, the command continues without the store, because an undo must work without it.
    async fn regains_store(&mut self, recovery: &Recovery) -> bool {
        if !self.terminal.is_present() || self.options.dry_run {
            return false;
        }
        let Some(store) = recovery.store() else { return false };
        let is_answered = ask_store_access_again(self.terminal, store).await;
        if is_answered {
            self.terminal.repeat_store_answers(&mut self.options.place);
        }
        is_answered
    }

    fn keeps_manual_source(&mut self, compared: &Comparison) -> Result<bool> {
        let is_open = self.options.manual.picked.is_none() && !self.options.names_backup();
        if !is_open || compared.sources.len() == 1 || !self.terminal.is_present() {
            return Ok(true);
        }
        let picked = pick_source(compared).ok_or(BackupError::Cancelled)?;
        self.options.manual.picked = Some(picked);
        Ok(picked == 0)
    }

    async fn prepare(&self, options: &Options) -> Result<Task> {
        if options.place.is_exec() {
            Box::pin(prepare_in_pods(options, self.terminal)).await
        } else {
            Box::pin(prepare(options, self.terminal)).await
        }
    }

    /// Asks the error's question, if it has one and somebody can answer.
    pub async fn resolve(&mut self, error: RecoveryError) -> Round {
        if self.terminal.is_present() && needs_store_access(&error) {
            say(&format!("Cannot continue yet: {error}."));
            return self.ask_store_access().await.map(|()| None).ok_or(error);
        }
        if self.terminal.is_present()
            && let Some(others) = other_stores(&error)
        {
            self.options.store = StoreChoice::Typed(ask_other_store(others).ok_or(error)?);
            self.terminal.open_store(self.options.typed_store(), false).await?;
            self.terminal.repeat_store_answers(&mut self.options.place);
            return Ok(None);
        }
        let RecoveryError::Undecided { question, .. } = &error else {
            return Box::pin(self.offer_missing_files()).await.then_some(None).ok_or(error);
        };
        if !self.may_ask(question) {
            return Err(error);
        }
        let answered = match question.clone() {
            Question::Situation(situation) => {
                return Box::pin(self.handle(&situation, error)).await;
            }
            Question::Purpose { cluster_id } => {
                say(&format!("Cluster {cluster_id:.8} has a quorum, and needs no recovery."));
                return self.ask_purpose(&cluster_id, None).await;
            }
            Question::Interrupted { began, is_rollback, undoes_rollback, was_undoing } => {
                let goal = ask_resumption(began, is_rollback, was_undoing);
                goal.map(|goal| {
                    self.options.goal = goal;
                    self.options.hosts.resumes = true;
                    self.options.abandon = goal == Goal::Undo && undoes_rollback;
                })
            }
            Question::NotInstalled { survey, backup } => {
                self.ask_without_member(&survey, backup.as_deref()).await
            }
            Question::Survivors(own) => {
                ask_survivors(own.as_ref()).map(|all| self.options.manual.survivors = Some(all))
            }
            Question::NewDataDir(survivors) => {
                ask_new_data_dir(&survivors).map(|path| self.options.manual.data_dir = Some(path))
            }
            question => self.ask_what_is_missing(&error, question).await,
        };
        answered.map(|()| None).ok_or(error)
    }

    /// A dry run on a terminal is asked only what it cannot do without.
    fn may_ask(&self, question: &Question) -> bool {
        let is_essential = match question {
            Question::Source { has_survivor, .. } => !has_survivor && !self.flags.names_backup(),
            Question::Credentials => !self.options.place.is_exec(),
            Question::Survivors(_) | Question::NewDataDir(_) => true,
            _ => false,
        };
        self.options.is_guided || (is_essential && self.terminal.is_present())
    }

    fn explain(&self, error: &RecoveryError, question: &Question) {
        // On a blank host nothing has failed, and the menu offers most of what the hint would say.
        if matches!(question, Question::Source { has_survivor: false, .. })
            && !self.options.names_backup()
            && !self.terminal.has_store()
            && !self.flags.place.is_exec()
        {
            let mut text = format!("{error}. If another host has its data, add --ssh HOST.");
            text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
            return say(&text);
        }
        say(&format!("Cannot continue yet: {error}."));
        // For these, something else than an answer may be the better way.
        if matches!(question, Question::Hosts(_) | Question::Source { .. }) {
            error.hint().iter().for_each(|hint| say(&hint.render(&self.flags.place)));
        }
    }

    async fn ask_what_is_missing(
        &mut self,
        error: &RecoveryError,
        question: Question,
    ) -> Option<()> {
        self.explain(error, &question);
        match question {
            Question::Member(names) => self.ask_member(&names)?,
            Question::Hosts(hosts) => self.options.hosts.ssh = ask_hosts("Hosts for ssh", &hosts)?,
            Question::Identity => self.ask_identity()?,
            Question::Credentials => {
                self.terminal.ask_for_credentials()?;
                self.options.has_typed_password = true;
            }
            Question::Source { cluster_id, has_survivor } if !self.flags.is_undo() => {
                let has_survivor = has_survivor && !self.options.ignores_store();
                let occasion = match self.options.goal {
                    Goal::RollBack => Occasion::Earlier,
                    _ => Occasion::Refusal { has_survivor },
                };
                let catalogue = self.catalogue().await;
                let place = &self.flags.place;
                let state =
                    states::ask_any(catalogue.as_ref(), cluster_id.as_deref(), occasion, place);
                self.set(state?).await;
            }
            _ => return None,
        }
        Some(())
    }

    /// The backups say what to install, so they come first.
    async fn ask_without_member(
        &mut self,
        survey: &Survey,
        backup: Option<&Manifest>,
    ) -> Option<()> {
        const MANUAL: &str = "Only write a data directory, and start the member myself";
        let mut answer = WithoutMember::Explain;
        if let Some(backup) = backup {
            Box::pin(self.offer_files_to_blank_host(backup)).await;
        }
        if backup.is_none() && self.options.file().is_none() {
            say(if self.options.is_rehearsal {
                "This host has no etcd member."
            } else {
                "This host has no etcd member. If one of the cluster's hosts is up, run this command there."
            });
            let mut menu = Menu::new();
            menu.add("Name the backup store… (--store)", WithoutMember::Store);
            menu.add("Show what to install, for a snapshot file", WithoutMember::Explain);
            menu.add(MANUAL, WithoutMember::Manual);
            answer = menu.ask(WHAT_NEXT)?;
        }
        if matches!(answer, WithoutMember::Explain) {
            if backup.is_some() {
                eprintln!("{}", hosts_text(survey));
            }
            eprintln!("{}", install_text(backup, &self.options.place));
            let better = if self.options.is_rehearsal { None } else { better_hosts(&survey.hosts) };
            if let Some(advice) = &better {
                say(advice);
            }
            let mut menu = Menu::new();
            let quit =
                if better.is_some() { "Quit, to run it there" } else { "Quit, to install it" };
            menu.add(quit, WithoutMember::Quit);
            menu.add("Continue, because it is installed now", WithoutMember::Installed);
            menu.add(MANUAL, WithoutMember::Manual);
            answer = menu.ask(WHAT_NEXT)?;
        }
        match answer {
            WithoutMember::Store => {
                self.set(states::ask_store()?).await;
                // The member may still be missing.
                self.options.hosts.in_place = self.flags.hosts.in_place;
            }
            WithoutMember::Manual => self.options.manual.is_chosen = true,
            WithoutMember::Installed => {}
            WithoutMember::Quit | WithoutMember::Explain => return None,
        }
        Some(())
    }

    fn ask_member(&mut self, names: &[String]) -> Option<()> {
        let mut menu = Menu::new();
        names.iter().for_each(|name| menu.add(name, name));
        let name =
            menu.ask("Which member do you want to recover from? The first has the most data.")?;
        self.options.hosts.member = Some(name.clone());
        Some(())
    }

    pub(super) fn ask_identity(&mut self) -> Option<()> {
        loop {
            let path = states::typed_path(&ask_or_leave(
                "File with the private key (Enter to quit)",
                None,
            )?);
            let shown = path.display().to_string();
            self.identity_file = Some(shown.clone());
            match self.terminal.use_identity_file(path) {
                Ok(()) => {
                    repeat_flag(&mut self.options.place, "identity-file", Some(shown));
                    return Some(());
                }
                Err(error) => eprintln!("{error}"),
            }
        }
    }

    async fn ask_store_access(&mut self) -> Option<()> {
        let answered = Box::pin(ask_store_access(self.terminal, self.options.typed_store())).await;
        self.terminal.repeat_store_answers(&mut self.options.place);
        answered
    }

    pub(super) async fn set(&mut self, state: State) {
        let is_store = matches!(state, State::Store(_));
        self.is_state_chosen = !self.flags.is_guided || !is_store;
        self.options.cluster_id.clone_from(&self.flags.cluster_id);
        self.is_wal_decided = false;
        state.apply(&mut self.options);
        if !is_store {
            return;
        }
        if self.read_catalogue().await.is_err_and(|error| needs_store_access(&error)) {
            self.ask_store_access().await;
        }
        self.terminal.repeat_store_answers(&mut self.options.place);
    }

    /// Offers a file together with the later writes in the member's WAL, if that continues it.
    async fn offer_wal(&mut self) -> Round {
        let task = match self.prepare(&Options { with_wal: true, ..self.options.clone() }).await {
            Err(RecoveryError::Undecided { error, question: Question::Source { .. } }) => {
                say(&format!("Only the file can be used: {error}."));
                None
            }
            Err(RecoveryError::Undecided { question, .. }) if has_quorum(&question) => None,
            Err(error @ RecoveryError::Undecided { .. }) => return Err(error),
            // The plan for the file alone reports an error that affects it too.
            task => task.ok(),
        };
        self.is_wal_decided = true;
        let Some(task) = task else { return Ok(None) };
        let mut menu = Menu::new();
        menu.add("The file, and the later writes in the member's WAL (--with-wal)", true);
        menu.add("Only the file, without the later writes", false);
        self.options.with_wal = menu
            .ask("Which state do you want back?")
            .ok_or_else(|| left("Add --dry-run to see either plan."))?;
        Ok(self.options.with_wal.then_some(task))
    }

    /// `None` without a store. A store that fails is reported, because a file may do instead.
    pub(super) async fn catalogue(&self) -> Option<Catalogue> {
        let read = self.read_catalogue().await;
        read.inspect_err(|error| say(&format!("No backups are listed: {error}."))).ok()?
    }

    pub(super) async fn read_catalogue(&self) -> Result<Option<Catalogue>> {
        if self.options.ignores_store() {
            return Ok(None);
        }
        let store = self.terminal.open_store(self.options.typed_store(), true).await?;
        let Some(store) = store else { return Ok(None) };
        Ok(Some(Catalogue::read(store.as_ref()).await?))
    }

    /// Adds the answers to the error's hint, so that the operator can go on from there.
    pub fn with_answers(&self, error: RecoveryError) -> RecoveryError {
        match (error.hint(), command_line(&self.answers())) {
            (Some(hint), flags) if !flags.is_empty() => {
                error.with_hint(hint.then(format!("\nYour answers as flags: {flags}")))
            }
            _ => error,
        }
    }

    /// The flags that the answers so far stand for.
    pub fn answers(&self) -> Vec<String> {
        let given = flags_of(self.flags);
        let identity = self.identity_file.iter().map(|file| format!("--identity-file={file}"));
        let flags = flags_of(&self.options).into_iter().filter(|flag| !given.contains(flag));
        flags.chain(identity).chain(self.terminal.store_answers()).collect()
    }
}

/// Whether the question is about a cluster that serves, whose WAL has nothing to add to a file.
fn has_quorum(question: &Question) -> bool {
    match question {
        Question::Situation(situation) => !matches!(situation.decision, Decision::Examine(_)),
        question => matches!(question, Question::Purpose { .. }),
    }
}

fn ask_resumption(began: Timestamp, is_rollback: bool, was_undoing: bool) -> Option<Goal> {
    let kind = if is_rollback { "rollback" } else { "recovery" };
    say(&format!("The {kind} of {} is not finished.", time(began)));
    let mut menu = Menu::new();
    if !was_undoing {
        menu.add("Resume it", Goal::Recover);
    }
    menu.add("Undo it, and bring back the old data and settings (--undo)", Goal::Undo);
    menu.ask(WHAT_NEXT)
}

pub(super) fn say(text: &str) {
    eprint!("{}", wrap("", text));
}

pub(super) fn left(hint: impl Into<Hint>) -> RecoveryError {
    BackupError::Cancelled.with_hint(Hint::from(UNCHANGED).then(" ").then(hint)).into()
}
