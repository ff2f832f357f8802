//! The state of the wizard's dialogue: the options with the answers so far, and the store that they name.

use std::path::PathBuf;

use jiff::Timestamp;
use quorate_advice::{Flag, Hint};
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::BackupError;
use quorate_backup::format::encryption::Keys;
use quorate_context::{Menu, Ui};
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::{Operator, Options, StoreChoice, Task, WalChoice, Wanted};

use super::screen::{command_line, say};
use super::store::{ask_store_access, ask_store_access_again, needs_store_access, other_stores};
use super::terminal::{Terminal, repeat_flag};
use crate::cli::private_key::ask_private_key;

pub const WHAT_NEXT: &str = "What do you want to do?";
pub const UNCHANGED: &str = "Nothing was changed.";
const WHICH_STORE: &str = "The store has no backups, but these have. Which one is this cluster's?";

/// How a question has ended. A function that returns an `Option` of it returns `None` if the operator leaves.
pub enum Reply {
    /// Plan again. The options have the answer.
    Retry,
    Done(Task),
}

/// The state to bring back.
#[derive(Clone)]
pub enum State {
    /// With the value for `--cluster-id`.
    Backup(BackupSelector, String),
    Time(Timestamp),
    File(PathBuf),
    /// The best that this other store has.
    Store(String),
    /// The members' own data, whatever the store has.
    Survivor,
    /// The two states of a member whose WAL does not continue its database.
    Database,
    Wal,
}

pub struct Dialogue<'a> {
    pub options: Options,
    /// The options before any answer.
    pub flags: &'a Options,
    pub terminal: &'a Terminal,
    /// The identity file that was typed last.
    typed_identity: Option<String>,
}

impl<'a> Dialogue<'a> {
    pub fn new(flags: &'a Options, terminal: &'a Terminal) -> Self {
        Self { options: flags.clone(), flags, terminal, typed_identity: None }
    }

    pub fn ui(&self) -> &'a Ui {
        &self.terminal.ui
    }

    /// Selects a recovery in place from this state.
    pub async fn select(&mut self, state: State) {
        self.options.hosts.in_place = true;
        self.select_in_any_mode(state).await;
    }

    /// Replaces whatever an earlier answer or a flag has said about the state. If it is a store that cannot be read, asks
    /// how to reach it.
    pub async fn select_in_any_mode(&mut self, state: State) {
        let options = &mut self.options;
        options.source = Wanted::Best;
        options.cluster_id.clone_from(&self.flags.cluster_id);
        options.revision = None;
        options.wal = WalChoice::Open;
        match state {
            State::Backup(id, scope) => {
                options.source = Wanted::Backup(id);
                options.cluster_id = Some(scope);
            }
            State::Time(time) => options.source = Wanted::Time(time),
            State::File(path) => options.source = Wanted::File(path),
            State::Survivor => options.store = StoreChoice::Ignored,
            State::Database => options.wal = WalChoice::Without,
            State::Wal => options.wal = WalChoice::With,
            State::Store(url) => {
                options.source = Wanted::Open;
                options.store = StoreChoice::Typed(url);
                if self.read_catalogue().await.is_err_and(|error| needs_store_access(&error)) {
                    Box::pin(ask_store_access(self.terminal, self.options.typed_store())).await;
                }
                self.terminal.repeat_store_answers(&mut self.options.place);
            }
        }
    }

    /// Whether the error is about the store's URL or settings, and somebody can correct them.
    pub fn may_repair_store(&self, error: &RecoveryError) -> bool {
        self.terminal.is_present() && (needs_store_access(error) || other_stores(error).is_some())
    }

    /// Fails with `error` if the operator leaves.
    pub async fn repair_store(&mut self, error: RecoveryError) -> Result<Reply> {
        let is_answered = if let Some(others) = other_stores(&error) {
            let mut menu = Menu::new();
            others.iter().for_each(|url| menu.add(url, Some(url.clone())));
            menu.add("None of these", None);
            let Some(url) = menu.ask(self.ui(), WHICH_STORE).flatten() else { return Err(error) };
            self.options.store = StoreChoice::Typed(url);
            self.terminal.open_store(self.options.typed_store(), false).await?;
            true
        } else {
            say(self.ui(), &format!("Cannot continue yet: {error}."));
            Box::pin(ask_store_access(self.terminal, self.options.typed_store())).await.is_some()
        };
        // The refusal's hint repeats these flags too.
        self.terminal.repeat_store_answers(&mut self.options.place);
        if is_answered { Ok(Reply::Retry) } else { Err(error) }
    }

    /// A plan that has compared no sources may not have read its store. If the operator cancels the questions, the
    /// command continues without the store, because an undo must work without it.
    pub async fn regain_store(&mut self, task: Task) -> Reply {
        if let Task::Recovery(recovery) = &task
            && recovery.sources.is_none()
            && self.terminal.is_present()
            && !self.options.dry_run
            && let Some(store) = recovery.store()
            && ask_store_access_again(self.terminal, store).await
        {
            self.terminal.repeat_store_answers(&mut self.options.place);
            return Reply::Retry;
        }
        Reply::Done(task)
    }

    /// `None` if the operator leaves.
    pub fn ask_identity(&mut self) -> Option<()> {
        let key = ask_private_key(self.ui(), &Keys::default()).ok().flatten()?;
        self.typed_identity = key.file.map(|file| file.display().to_string());
        self.terminal.use_private_key(key.text);
        repeat_flag(&mut self.options.place, Flag::IdentityFile, self.typed_identity.clone());
        Some(())
    }

    /// `None` without a store.
    pub async fn read_catalogue(&self) -> Result<Option<Catalogue>> {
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
        let identity =
            self.typed_identity.iter().map(|file| format!("{}={file}", Flag::IdentityFile));
        let flags = flags_of(&self.options).into_iter().filter(|flag| !given.contains(flag));
        flags.chain(identity).chain(self.terminal.store_answers()).collect()
    }
}

pub fn left(hint: impl Into<Hint>) -> RecoveryError {
    BackupError::Cancelled.with_hint(Hint::from(UNCHANGED).then(" ").then(hint)).into()
}

/// Writes the answers as flags, so that the operator can go on from them.
fn flags_of(options: &Options) -> Vec<String> {
    let switches = [
        (Flag::RollBack, options.is_rollback()),
        (Flag::WithWal, options.with_wal()),
        (Flag::WithoutWal, options.without_wal()),
        (Flag::WithoutOtherHosts, options.hosts.skips_hosts),
        (Flag::NoStore, options.ignores_store()),
    ];
    let backup = options.backup().map(|backup| match backup {
        BackupSelector::Latest => "latest".to_owned(),
        BackupSelector::Id(id) => id.to_string(),
    });
    let mut values = vec![
        (Flag::FromBackup, backup),
        (Flag::Revision, options.revision.map(|revision| revision.to_string())),
        (Flag::ClusterId, options.cluster_id.clone()),
        (Flag::Time, options.time().map(|at| at.to_string())),
        (Flag::FromFile, options.file().map(|path| path.display().to_string())),
        (Flag::Store, options.typed_store().map(str::to_owned)),
        (Flag::Member, options.hosts.member.clone()),
    ];
    values.extend(options.hosts.ssh.iter().map(|host| (Flag::Ssh, Some(host.to_string()))));
    let switches = switches.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_string());
    let values = values.into_iter().filter_map(|(flag, value)| Some(format!("{flag}={}", value?)));
    switches.chain(values).collect()
}

#[cfg(test)]
mod tests {
    use quorate_context::Context;

    use super::*;

    #[tokio::test]
    async fn a_state_replaces_the_earlier_answers() {
        let flags = Options { wal: WalChoice::With, ..Options::default() };
        let terminal = Terminal::new(&Context::default(), None, false);
        let mut dialogue = Dialogue::new(&flags, &terminal);

        // The WAL is offered for each file, and a host without a member leaves the mode open.
        dialogue.select_in_any_mode(State::File("/a.db".into())).await;
        assert_eq!(dialogue.options.wal, WalChoice::Open);
        assert!(!dialogue.options.hosts.in_place);

        // Another store reopens the choice of the state.
        dialogue.select(State::Backup(BackupSelector::Latest, "1".into())).await;
        dialogue.select(State::Store("/b".into())).await;
        assert!(matches!(dialogue.options.source, Wanted::Open));
        assert_eq!(dialogue.options.cluster_id, None);
        assert!(dialogue.options.hosts.in_place);

        dialogue.select(State::Survivor).await;
        assert!(matches!(dialogue.options.source, Wanted::Best));
    }
}
