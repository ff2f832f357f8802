//! The queries about backups and earlier states, and their replies. Unlike live queries, they are never recorded.
//!
//! The "earlier state", or "past", is the backup, point in time or snapshot file that is open for browsing.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_cluster::backups::StateChoice;
use quorate_keyspace::Unit;
use quorate_keyspace::diff::DifferenceKind;
use quorate_keyspace::restore::Safeguards;

use super::{Agent, Backups, Export, Impact, PastState, Restore};
use crate::query::Query;
use crate::style::{bytes, count, several};

/// A query about backups or an earlier state. Each `state` field identifies a [`PastState`] by the ID
/// of the query that opened it.
#[derive(Debug, Clone, PartialEq)]
pub enum PastQuery {
    ListBackups(Agent),
    /// Downloads a state from the store, and opens it.
    Fetch {
        agent: Agent,
        state: Box<StateChoice>,
    },
    /// Opens a snapshot, a database, a key file or the data directory of a stopped member.
    OpenFile(PathBuf),
    /// Runs a key query against an earlier state. The replies have the same form as those from a cluster.
    Read {
        state: u64,
        query: Query,
    },
    /// Compares the keys under a prefix with the live cluster.
    Compare {
        state: u64,
        prefix: Vec<u8>,
    },
    Export(Box<Export>),
    /// Plans a restore. The worker keeps the plan until it is executed, or until `Effect::Forget` releases it.
    Plan {
        restore: Box<Restore>,
        undo_file: PathBuf,
        safeguards: Safeguards,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum PastReply {
    /// Any number of these can precede the result.
    Busy(Activity),
    Backups(Arc<Backups>),
    /// No store is configured, or its settings are invalid. Holds the reason.
    NoStore(String),
    Opened(Box<PastState>),
    Compared(Arc<Comparison>),
    Planned(Box<Impact>),
    /// Holds the message for the operator.
    Exported(String),
}

/// What a slow query is doing.
#[derive(Debug, Clone, PartialEq)]
pub struct Activity {
    pub text: String,
    /// How much of this phase is done, from 0 to 1, if that is known.
    pub part: Option<f64>,
}

impl Activity {
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), part: None }
    }

    pub fn counting(what: &str, unit: Unit, done: u64, total: u64) -> Self {
        let amount = match unit {
            Unit::Bytes => format!("{} of {}", bytes(done), bytes(total)),
            Unit::Keys => format!("{} of {}", count(done), several(total, "key")),
            Unit::Revisions => format!("{} of {}", count(done), several(total, "revision")),
        };
        Self { text: format!("{what}: {amount}"), part: Some(done as f64 / total.max(1) as f64) }
    }
}

/// How the live cluster differs from an earlier state.
#[derive(Debug, Clone, PartialEq)]
pub struct Comparison {
    pub live_revision: i64,
    /// In key order.
    pub differences: Vec<KeyDifference>,
    pub n_unchanged: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyDifference {
    pub key: Vec<u8>,
    pub kind: DifferenceKind,
}
