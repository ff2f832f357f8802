//! The state of the wizard's dialogue: the options with the answers so far, and the store that they name.

use quorate_advice::Hint;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_context::Ui;
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::{Answer, Operator, Options, Task};

use super::answers::flags_of;
use super::screen::{command_line, say};
use super::states::typed_path;
use super::store::{
    ask_other_store, ask_store_access, ask_store_access_again, needs_store_access, other_stores,
};
use super::terminal::{Terminal, repeat_flag};
use crate::cli::setting::Setting;

pub const WHAT_NEXT: &str = "What do you want to do?";
pub const UNCHANGED: &str = "Nothing was changed.";

/// How a question has ended. A function that returns an `Option` of it returns `None` if the operator leaves.
pub enum Reply {
    Answer(Answer),
    /// Plan again. Any answers have been applied already, because later questions depended on them.
    Retry,
    Done(Task),
}

pub struct Dialogue<'a> {
    /// Changed only by [`Self::apply`].
    options: Options,
    /// The options before any answer.
    pub flags: &'a Options,
    pub terminal: &'a Terminal<'a>,
}

impl<'a> Dialogue<'a> {
    pub fn new(flags: &'a Options, terminal: &'a Terminal<'a>) -> Self {
        Self { options: flags.clone(), flags, terminal }
    }

    pub fn ui(&self) -> &'a Ui {
        &self.terminal.ui
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    pub fn apply(&mut self, answer: Answer) {
        answer.apply(&mut self.options, self.flags);
    }

    /// Applies the answer. If it is a store that cannot be read, asks how to reach it.
    pub async fn answer(&mut self, answer: Answer) {
        let is_new_store = answer.is_new_store();
        self.apply(answer);
        if !is_new_store {
            return;
        }
        if self.read_catalogue().await.is_err_and(|error| needs_store_access(&error)) {
            Box::pin(ask_store_access(self.terminal, self.options.typed_store())).await;
        }
        self.apply(self.store_flags());
    }

    /// Whether the error is about the store's URL or settings, and somebody can correct them.
    pub fn may_repair_store(&self, error: &RecoveryError) -> bool {
        self.terminal.is_present() && (needs_store_access(error) || other_stores(error).is_some())
    }

    pub async fn repair_store(&mut self, error: &RecoveryError) -> Result<Option<Reply>> {
        if let Some(others) = other_stores(error) {
            let Some(url) = ask_other_store(self.ui(), others) else { return Ok(None) };
            self.apply(Answer::OtherStore(url));
            self.terminal.open_store(self.options.typed_store(), false).await?;
            return Ok(Some(Reply::Answer(self.store_flags())));
        }
        say(self.ui(), &format!("Cannot continue yet: {error}."));
        let answered = Box::pin(ask_store_access(self.terminal, self.options.typed_store())).await;
        // The refusal's hint repeats these flags too.
        self.apply(self.store_flags());
        Ok(answered.map(|()| Reply::Retry))
    }

    /// A plan that has compared no sources may not have read its store. If the operator cancels the questions, the
    /// command continues without the store, because an undo must work without it.
    pub async fn regain_store(&self, task: Task) -> Reply {
        if let Task::Recovery(recovery) = &task
            && recovery.sources.is_none()
            && self.terminal.is_present()
            && !self.options.dry_run
            && let Some(store) = recovery.store()
            && ask_store_access_again(self.terminal, store).await
        {
            return Reply::Answer(self.store_flags());
        }
        Reply::Done(task)
    }

    /// What the operator has typed about the store.
    fn store_flags(&self) -> Answer {
        let mut place = self.options.place.clone();
        self.terminal.repeat_store_answers(&mut place);
        Answer::StoreFlags(place.flags.store)
    }

    pub fn ask_identity(&self) -> Option<Answer> {
        loop {
            let answer =
                self.ui().ask_or_leave("File with the private key (Enter to quit)", None)?;
            let path = typed_path(&answer);
            let shown = path.display().to_string();
            match self.terminal.use_identity_file(path) {
                Ok(()) => {
                    let mut place = self.options.place.clone();
                    repeat_flag(&mut place, Setting::IdentityFile, Some(shown));
                    return Some(Answer::StoreFlags(place.flags.store));
                }
                Err(error) => self.ui().note(error),
            }
        }
    }

    /// `None` without a store. A store that fails is reported, because a file may do instead.
    pub async fn catalogue(&self) -> Option<Catalogue> {
        let read = self.read_catalogue().await;
        read.inspect_err(|error| say(self.ui(), &format!("No backups are listed: {error}.")))
            .ok()?
    }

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
        let identity = self.terminal.typed_identity().map(|file| format!("--identity-file={file}"));
        let flags = flags_of(&self.options).into_iter().filter(|flag| !given.contains(flag));
        flags.chain(identity).chain(self.terminal.store_answers()).collect()
    }
}

pub fn left(hint: impl Into<Hint>) -> RecoveryError {
    BackupError::Cancelled.with_hint(Hint::from(UNCHANGED).then(" ").then(hint)).into()
}
