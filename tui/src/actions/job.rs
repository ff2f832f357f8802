//! Acts that run or have run. They live beside the screens, so they survive every change of screen.

use jiff::Timestamp;
use quorate_cluster::plan::{self, Act, Plan, Progress};

use super::{Replaced, WayBack};

/// Where a step is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepState {
    /// Its turn has not come.
    Waiting,
    /// It runs since then.
    Running(Timestamp, String),
    /// It waits for a person.
    ForYou(String),
    /// It is done.
    Done(String),
    /// It failed.
    Failed(String),
    /// Nobody knows whether it was done.
    Unknown(String),
}

/// One step of an act.
#[derive(Debug, Clone)]
pub struct JobStep {
    /// What it does.
    pub what: String,
    /// The line that does the same; for a step that a person makes, what to type there.
    pub command: String,
    /// Where it is.
    pub state: StepState,
}

/// One act.
#[derive(Debug, Clone)]
pub struct Job {
    /// Its number, from 1.
    pub id: u64,
    /// What it is for.
    pub title: String,
    /// One word for the first line.
    pub word: &'static str,
    /// Its steps.
    pub steps: Vec<JobStep>,
    /// When it was confirmed.
    pub begun: Timestamp,
    /// When it ended, and how.
    pub ended: Option<(Timestamp, String)>,
    /// Whether it is to stop after the present step.
    pub is_stopping: bool,
    /// How a change of one key is taken back.
    pub way_back: Option<WayBack>,
}

impl Job {
    /// Takes in what the runner tells.
    pub fn note(&mut self, now: Timestamp, progress: &Progress) {
        let (step, state) = match progress {
            Progress::Begun { step } => (*step, StepState::Running(now, String::new())),
            Progress::Doing { step, text } => {
                let since = match self.steps.get(*step).map(|step| &step.state) {
                    Some(StepState::Running(since, _)) => *since,
                    _ => now,
                };
                (*step, StepState::Running(since, text.clone()))
            }
            Progress::Waits { step, text } => (*step, StepState::ForYou(text.clone())),
            Progress::Done { step, text, revision } => {
                if let Some(way_back) = &mut self.way_back {
                    way_back.revision = *revision;
                }
                (*step, StepState::Done(text.clone()))
            }
            Progress::Unknown { step, text } => (*step, StepState::Unknown(text.clone())),
            Progress::Stopped { step, reason } => {
                self.ended = Some((now, reason.clone()));
                match self.steps.get(*step).map(|step| &step.state) {
                    Some(StepState::Unknown(_) | StepState::Done(_)) => return,
                    _ => (*step, StepState::Failed(reason.clone())),
                }
            }
            Progress::Ended => {
                self.ended = Some((now, "done".into()));
                return;
            }
        };
        if let Some(entry) = self.steps.get_mut(step) {
            entry.state = state;
        }
    }

    /// The act that takes this one back; only once it is done.
    pub fn back(&self) -> Option<(Act, Replaced)> {
        let is_done = self.ended.as_ref().is_some_and(|(_, how)| how == "done");
        let way_back = self.way_back.as_ref().filter(|_| is_done)?;
        Some((way_back.act()?, way_back.now()))
    }

    /// The revision of what it has replaced, if that is known.
    pub fn replaced_revision(&self) -> Option<i64> {
        self.way_back.as_ref()?.replaced_revision()
    }

    /// Steps done, and all steps.
    pub fn count(&self) -> (usize, usize) {
        let is_done = |step: &&JobStep| matches!(step.state, StepState::Done(_));
        (self.steps.iter().filter(is_done).count(), self.steps.len())
    }

    /// For the first line: `defrag 2/3` while the second step runs.
    pub fn badge(&self) -> String {
        let (n_done, n_steps) = self.count();
        let is_for_you = |step: &JobStep| matches!(step.state, StepState::ForYou(_));
        let waits = if self.steps.iter().any(is_for_you) { " needs you" } else { "" };
        format!("{} {}/{n_steps}{waits}", self.word, (n_done + 1).min(n_steps))
    }
}

/// One word for an act, as the palette has it.
pub fn job_word(act: &Act) -> &'static str {
    match act {
        Act::Defragment { .. } => "defrag",
        Act::Compact { .. } => "compact",
        Act::MakeRoom | Act::Disarm { .. } => "disarm",
        Act::CureCorruption { .. } | Act::Replace { .. } => "replace",
        Act::MoveLeader { .. } => "move-leader",
        Act::AddMember { .. } => "add",
        Act::Promote { .. } => "promote",
        Act::Remove { .. } => "remove",
        Act::UpdatePeerUrls { .. } => "update",
        Act::SaveSnapshot { .. } => "snapshot",
        Act::Put { .. } => "put",
        Act::Delete { .. } => "del",
        Act::RevokeLease { .. } => "revoke",
        Act::Account { .. } => "auth",
    }
}

/// All acts of this session.
#[derive(Debug, Default)]
pub struct Jobs {
    jobs: Vec<Job>,
}

impl Jobs {
    /// Adds one; gives its number.
    pub fn add(&mut self, plan: &Plan, word: &'static str, now: Timestamp) -> u64 {
        let id = self.jobs.len() as u64 + 1;
        let step = |step: &plan::Step| JobStep {
            what: step.what.clone(),
            command: step.command.clone(),
            state: StepState::Waiting,
        };
        self.jobs.push(Job {
            id,
            title: plan.title.clone(),
            word,
            steps: plan.steps.iter().map(step).collect(),
            begun: now,
            ended: None,
            is_stopping: false,
            way_back: None,
        });
        id
    }

    /// The act with this number.
    pub fn get(&self, id: u64) -> Option<&Job> {
        self.jobs.iter().find(|job| job.id == id)
    }

    /// The act with this number.
    pub fn get_mut(&mut self, id: u64) -> Option<&mut Job> {
        self.jobs.iter_mut().find(|job| job.id == id)
    }

    /// The newest act that can be taken back.
    pub fn last_with_way_back(&self) -> Option<u64> {
        self.jobs.iter().rfind(|job| job.back().is_some()).map(|job| job.id)
    }

    /// The newest deletion that went over several keys: a file has them.
    pub fn last_deletion_of_many(&self) -> Option<&Job> {
        let has_deleted = |job: &&Job| {
            let is_done = |step: &JobStep| matches!(step.state, StepState::Done(_));
            job.word == "del" && job.steps.len() > 1 && job.steps.iter().all(is_done)
        };
        self.jobs.iter().rfind(has_deleted)
    }

    /// The newest act.
    pub fn last(&self) -> Option<&Job> {
        self.jobs.last()
    }

    /// The act that runs; there is one at a time.
    pub fn running(&self) -> Option<&Job> {
        self.jobs.iter().find(|job| job.ended.is_none())
    }
}
