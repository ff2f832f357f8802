//! Running and finished actions. They are stored outside the screens, so they survive navigation.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use quorate_cluster::plan::{self, Operation, Plan, Progress};

use super::{Replaced, Undo};
use crate::past::NOTHING_WRITTEN;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepState {
    Waiting,
    /// Running since the given time, with a status message.
    Running(Timestamp, String),
    /// A manual step, with its instructions.
    NeedsOperator(String),
    Done(String),
    Failed(String),
    /// The outcome is unknown.
    Unknown(String),
}

#[derive(Debug, Clone)]
pub struct JobStep {
    pub what: String,
    /// The equivalent command. For a manual step, the command that the operator has to run.
    pub command: String,
    pub state: StepState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobOutcome {
    Done,
    Stopped { reason: String },
}

/// One execution of a plan.
#[derive(Debug, Clone)]
pub struct Job {
    /// Its number, from 1.
    pub id: u64,
    pub title: String,
    /// A short label for the header.
    pub label: &'static str,
    pub steps: Vec<JobStep>,
    pub begun: Timestamp,
    /// When it ended, and the outcome.
    pub ended: Option<(Timestamp, JobOutcome)>,
    /// Whether it should stop after the current step.
    pub is_stopping: bool,
    /// How to undo it, if it changed a single key.
    pub undo: Option<Undo>,
    /// Whether it saves the keys under a prefix to a file, and deletes them.
    deletes_prefix: bool,
    /// The file that holds the replaced values. Only a restore of keys has one.
    pub undo_file: Option<PathBuf>,
    /// The command that completes a replacement, once this job has removed the old member.
    pub rejoin: Option<String>,
}

impl Job {
    /// Applies a progress report from the runner.
    pub fn apply_progress(&mut self, now: Timestamp, progress: &Progress) {
        let (step, state) = match progress {
            Progress::Begun { step } => (*step, StepState::Running(now, String::new())),
            Progress::Doing { step, text } => {
                let since = match self.steps.get(*step).map(|step| &step.state) {
                    Some(StepState::Running(since, _)) => *since,
                    _ => now,
                };
                (*step, StepState::Running(since, text.clone()))
            }
            Progress::Waits { step, text } => (*step, StepState::NeedsOperator(text.clone())),
            Progress::Done { step, text, revision } => {
                if let Some(undo) = &mut self.undo {
                    undo.revision = *revision;
                }
                (*step, StepState::Done(text.clone()))
            }
            Progress::Unknown { step, text } => (*step, StepState::Unknown(text.clone())),
            Progress::Stopped { step, reason } => {
                self.ended = Some((now, JobOutcome::Stopped { reason: reason.clone() }));
                match self.steps.get(*step).map(|step| &step.state) {
                    Some(StepState::Unknown(_) | StepState::Done(_)) => return,
                    _ => (*step, StepState::Failed(reason.clone())),
                }
            }
            Progress::Ended => {
                self.ended = Some((now, JobOutcome::Done));
                return;
            }
        };
        if let Some(entry) = self.steps.get_mut(step) {
            entry.state = state;
        }
    }

    /// The action that undoes this one, once it has succeeded.
    pub fn undo_operation(&self) -> Option<(Operation, Replaced)> {
        let is_done = matches!(self.ended, Some((_, JobOutcome::Done)));
        let undo = self.undo.as_ref().filter(|_| is_done)?;
        Some((undo.operation()?, undo.state_after()))
    }

    /// Whether it is a restore that ended before it had changed a key.
    pub fn wrote_nothing(&self) -> bool {
        matches!(&self.ended, Some((_, JobOutcome::Stopped { reason })) if reason.starts_with(NOTHING_WRITTEN))
    }

    /// A restore can be undone even if it stopped halfway.
    pub fn can_undo(&self) -> bool {
        self.undo_operation().is_some()
            || (self.ended.is_some() && self.undo_file.is_some() && !self.wrote_nothing())
    }

    /// The number of finished steps, and the total.
    pub fn count(&self) -> (usize, usize) {
        let is_done = |step: &&JobStep| matches!(step.state, StepState::Done(_));
        (self.steps.iter().filter(is_done).count(), self.steps.len())
    }

    /// The header badge, such as `defrag 2/3` while the second step runs.
    pub fn badge(&self) -> String {
        let (n_done, n_steps) = self.count();
        let needs_operator = |step: &JobStep| matches!(step.state, StepState::NeedsOperator(_));
        let waits = if self.steps.iter().any(needs_operator) { " needs you" } else { "" };
        format!("{} {}/{n_steps}{waits}", self.label, (n_done + 1).min(n_steps))
    }
}

/// All actions of this session.
#[derive(Debug, Default)]
pub struct Jobs {
    jobs: Vec<Job>,
}

impl Jobs {
    pub fn add(&mut self, plan: &Plan, label: &'static str, now: Timestamp) -> &mut Job {
        let at = self.jobs.len();
        let step = |step: &plan::Step| JobStep {
            what: step.what.clone(),
            command: step.command.clone(),
            state: StepState::Waiting,
        };
        let saves_keys = |step: &plan::Step| matches!(step.action, plan::Action::SaveKeys { .. });
        self.jobs.push(Job {
            id: at as u64 + 1,
            title: plan.title.clone(),
            label,
            steps: plan.steps.iter().map(step).collect(),
            begun: now,
            ended: None,
            is_stopping: false,
            undo: None,
            rejoin: None,
            deletes_prefix: plan.steps.iter().any(saves_keys),
            undo_file: plan.steps.iter().find_map(|step| match &step.action {
                plan::Action::RestoreKeys { undo_file } => Some(undo_file.clone()),
                _ => None,
            }),
        });
        &mut self.jobs[at]
    }

    pub fn get(&self, id: u64) -> Option<&Job> {
        self.jobs.iter().find(|job| job.id == id)
    }

    pub fn get_mut(&mut self, id: u64) -> Option<&mut Job> {
        self.jobs.iter_mut().find(|job| job.id == id)
    }

    pub fn with_undo_file(&self, file: &Path) -> Option<&Job> {
        self.jobs.iter().find(|job| job.undo_file.as_deref() == Some(file))
    }

    /// The latest action that can be undone.
    pub fn last_undoable(&self) -> Option<u64> {
        self.jobs.iter().rfind(|job| job.can_undo()).map(|job| job.id)
    }

    /// The latest prefix deletion. Its keys were saved to a file.
    pub fn last_prefix_deletion(&self) -> Option<&Job> {
        let has_deleted = |job: &&Job| {
            let is_done = |step: &JobStep| matches!(step.state, StepState::Done(_));
            job.deletes_prefix && job.steps.iter().all(is_done)
        };
        self.jobs.iter().rfind(has_deleted)
    }

    pub fn last(&self) -> Option<&Job> {
        self.jobs.last()
    }

    /// The running action. Only one runs at a time.
    pub fn running(&self) -> Option<&Job> {
        self.jobs.iter().find(|job| job.ended.is_none())
    }
}
