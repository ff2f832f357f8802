//! One step: its description, its action and its rollback.

use futures::future::{FutureExt, LocalBoxFuture};
use serde::Serialize;

use crate::error::Result;
use crate::journal::StepId;

/// Starts the result of an optional step that could not do its work. The rest says why.
pub(super) const SKIPPED: &str = "skipped ";

/// A step as the plan shows it.
#[derive(Clone, Debug, Serialize)]
pub struct PlannedStep {
    pub id: StepId,
    pub title: String,
    /// What the step verifies.
    pub check: String,
    /// The equivalent manual commands.
    pub equivalent: Vec<String>,
    pub undo: String,
}

type StepFuture<'a, T> = LocalBoxFuture<'a, Result<T>>;

/// The actions are futures, so nothing happens until `execute` or `undo` awaits one.
pub struct Step<'a> {
    pub planned: PlannedStep,
    /// Acts, verifies the result and returns what it found. It must be safe to repeat after a crash.
    pub(super) run: StepFuture<'a, String>,
    pub(super) recheck: Option<StepFuture<'a, ()>>,
    pub(super) undo: Option<StepFuture<'a, String>>,
    pub(super) brief: Option<String>,
    pub(super) repeats_until: Option<StepId>,
}

impl<'a> Step<'a> {
    pub fn new(
        id: StepId,
        title: impl Into<String>,
        check: &str,
        run: impl Future<Output = Result<String>> + 'a,
    ) -> Self {
        let (title, check, undo) = (title.into(), check.into(), "nothing is changed".into());
        let planned = PlannedStep { id, title, check, equivalent: Vec::new(), undo };
        let run = run.boxed_local();
        Self { planned, run, recheck: None, undo: None, brief: None, repeats_until: None }
    }

    pub fn equivalent<S: Into<String>>(mut self, commands: impl IntoIterator<Item = S>) -> Self {
        self.planned.equivalent.extend(commands.into_iter().map(Into::into));
        self
    }

    /// The line that reports the step without `-v`. `{}` stands for what the step found.
    pub fn brief(self, text: impl Into<String>) -> Self {
        Self { brief: Some(text.into()), ..self }
    }

    pub fn undo(mut self, text: &str, undo: impl Future<Output = Result<String>> + 'a) -> Self {
        self.planned.undo = text.into();
        Self { undo: Some(undo.boxed_local()), ..self }
    }

    /// Describes a lasting effect that a rollback leaves alone.
    pub fn leaves(mut self, text: &str) -> Self {
        self.planned.undo = text.into();
        self
    }

    /// Checks, on a resumed run, that the result of the earlier run is still valid.
    pub fn recheck(self, recheck: impl Future<Output = Result<()>> + 'a) -> Self {
        Self { recheck: Some(recheck.boxed_local()), ..self }
    }

    /// Makes a resumed run repeat the step until a later one is done.
    pub fn repeats_until(self, later: StepId) -> Self {
        Self { repeats_until: Some(later), ..self }
    }
}
