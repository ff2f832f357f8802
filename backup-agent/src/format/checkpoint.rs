//! The recorder's checkpoint: one small, unencrypted object per timeline that is overwritten as recording proceeds.
//!
//! No restore depends on it. If it is lost or stale, the worst outcome is an extra backup or an extra timeline.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::format::fingerprint::Tail;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The newest revisions that the recorder has received. The checkpoint is written before their delta, so it covers
    /// every stored revision.
    pub tail: Tail,
    pub confirmed: Option<Confirmed>,
    /// The recorder's `--delta-every`. Absent once recording has been turned off.
    pub interval: Option<SignedDuration>,
}

/// A linearizable read that started at `at` returned `revision`, and the store holds everything up to that revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmed {
    pub revision: i64,
    pub at: Timestamp,
}

impl Checkpoint {
    pub fn encode(&self) -> bytes::Bytes {
        serde_json::to_vec(self).expect("a checkpoint is plain data").into()
    }
}

pub fn checkpoint_object(timeline: &str) -> String {
    format!("{timeline}/checkpoint.json")
}
