//! The record that a plan's execution leaves, for the audit log, the timeline and recordings.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::ClusterId;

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
    #[serde(rename = "seconds", with = "super::span")]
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
