//! The earlier state that is open, and whether a screen shows it or the live cluster.
//!
//! The "earlier state", or "past", is the backup, point in time or snapshot file that is open for browsing.

use std::path::PathBuf;

use jiff::Timestamp;
use quorate_observe::ClusterId;
use quorate_observe::agent_json::cluster_of;

use super::Agent;
use crate::app::Location;

/// Where the keys on a screen come from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Origin {
    #[default]
    Live,
    /// The open [`PastState`].
    Past,
}

impl Origin {
    pub fn keys(self, prefix: Vec<u8>) -> Location {
        match self {
            Self::Live => Location::Keys(prefix),
            Self::Past => Location::PastKeys(prefix),
        }
    }

    pub fn key(self, key: Vec<u8>) -> Location {
        match self {
            Self::Live => Location::Key(key),
            Self::Past => Location::PastKey(key),
        }
    }
}

/// A point in time, a backup or a file that is open for reading.
#[derive(Debug, Clone, PartialEq)]
pub struct PastState {
    /// The ID of the query that opened it. The worker keeps the file open until `Effect::Forget` releases it.
    pub query_id: u64,
    pub source: Source,
    pub revision: i64,
    /// Why it may lack data that the operator expects.
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Source {
    Store {
        agent: Box<Agent>,
        /// The ID of the full backup that the state is built on.
        backup: String,
        timeline: String,
        /// When the agent saw this state.
        as_of: Timestamp,
        /// The requested time was not recorded.
        may_be_outdated: bool,
    },
    File(PathBuf),
    /// Exported keys, and the cluster that the file names.
    KeyFile(PathBuf, Option<ClusterId>),
    /// The data directory of a stopped member, and the cluster that its log names.
    Directory(PathBuf, ClusterId),
}

impl PastState {
    /// The cluster that the state belongs to. A snapshot does not record it.
    pub fn cluster(&self) -> Option<ClusterId> {
        match &self.source {
            Source::Store { timeline, .. } => cluster_of(timeline),
            Source::Directory(_, cluster) => Some(*cluster),
            Source::KeyFile(_, cluster) => *cluster,
            Source::File(_) => None,
        }
    }
}
