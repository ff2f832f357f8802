//! Progress reports from a running plan, and the record that it leaves.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::ClusterId;

/// A progress report. `step` is an index into [`super::Plan::steps`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "progress", rename_all = "snake_case")]
pub enum Progress {
    /// The step's checks passed, and its request is being sent.
    Begun {
        step: usize,
    },
    /// The step is in progress or waiting for the cluster.
    Doing {
        step: usize,
        /// A lower-case status message.
        text: String,
    },
    /// The step is waiting for the operator.
    Waits {
        step: usize,
        /// A lower-case instruction.
        text: String,
    },
    Done {
        step: usize,
        /// A lower-case summary of the result.
        text: String,
        /// The revision created by a key change.
        revision: Option<i64>,
    },
    /// The response was lost, and the runner is checking whether the step took effect.
    Unknown {
        step: usize,
        text: String,
    },
    /// The plan stopped at this step. Later steps will not run.
    Stopped {
        step: usize,
        reason: String,
    },
    Ended,
}

/// The audit record of a plan's execution. Contains no values or passwords.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AuditRecord {
    pub title: String,
    pub cluster: Option<ClusterId>,
    /// When the first check ran.
    pub began: Timestamp,
    /// When the last response arrived.
    pub ended: Timestamp,
    /// The steps that were started.
    pub steps: Vec<StepRecord>,
    /// Whether all steps succeeded.
    pub is_complete: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StepRecord {
    /// The step's description.
    pub what: String,
    /// The equivalent `etcdctl` command, without any value that was written.
    pub line: String,
    pub outcome: Outcome,
    /// The result or the error.
    pub text: String,
    /// When the step started.
    pub began: Timestamp,
    #[serde(rename = "seconds", with = "crate::model::span")]
    pub took: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Done,
    /// Rejected, or stopped before the request was sent.
    NotDone,
    /// The response was lost, and the effect could not be determined.
    Unknown,
}
