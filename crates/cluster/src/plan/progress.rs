//! What a running plan tells while it runs, and the record that remains of it.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::ClusterId;

/// One thing that happened. Steps are counted from 0, as in [`super::Plan::steps`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "progress", rename_all = "snake_case")]
pub enum Progress {
    /// The checks before a step hold; its call goes out now.
    Begun {
        /// Which step.
        step: usize,
    },
    /// It goes on, or waits for the cluster.
    Doing {
        /// Which step.
        step: usize,
        /// How far, a lower-case fragment.
        text: String,
    },
    /// A person has to do something.
    Waits {
        /// Which step.
        step: usize,
        /// What, a lower-case fragment.
        text: String,
    },
    /// The step is done.
    Done {
        /// Which step.
        step: usize,
        /// What came of it, a lower-case fragment.
        text: String,
        /// The revision that a change of keys has made.
        revision: Option<i64>,
    },
    /// The answer was lost; its effect is being looked for.
    Unknown {
        /// Which step.
        step: usize,
        /// The error.
        text: String,
    },
    /// The plan ends here; neither this step nor those after it will be made.
    Stopped {
        /// Which step.
        step: usize,
        /// Why.
        reason: String,
    },
    /// All steps are done.
    Ended,
}

/// What a plan did: the record for an audit. Holds neither values nor passwords.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ActRecord {
    /// The plan's title.
    pub title: String,
    /// The cluster.
    pub cluster: Option<ClusterId>,
    /// When the first check was made.
    pub began: Timestamp,
    /// When the last answer came.
    pub ended: Timestamp,
    /// The steps that were begun.
    pub steps: Vec<StepRecord>,
    /// Whether all steps were made.
    pub is_complete: bool,
}

/// What became of one step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StepRecord {
    /// What it was to do.
    pub what: String,
    /// The `etcdctl` line that does the same. A value that was written is left out.
    pub line: String,
    /// What became of it.
    pub outcome: Outcome,
    /// What came of it, or the error.
    pub text: String,
    /// When its call went out.
    pub began: Timestamp,
    /// How long it took.
    #[serde(rename = "seconds", with = "crate::model::span")]
    pub took: Duration,
}

/// What became of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Done.
    Done,
    /// Not done: refused, or stopped before the call.
    NotDone,
    /// The answer was lost, and nobody could tell.
    Unknown,
}
