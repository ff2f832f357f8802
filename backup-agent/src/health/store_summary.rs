//! Summarizes each store separately, because the combined view hides a store that is empty.

use std::fmt;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use crate::catalogue::Catalogue;
use crate::error::AgentError;
use crate::format::timeline_name::is_of;
use crate::resolve::{restorable_revision, select_timeline};
use crate::store::{SnapshotStore, replicas};

#[derive(Clone, Debug, Serialize)]
pub struct StoreSummary {
    /// The store, without secrets.
    pub store: String,
    pub n_backups: usize,
    /// Start of its newest valid backup.
    pub newest_at: Option<Timestamp>,
    /// The newest revision that it can restore by itself.
    pub restorable_revision: Option<i64>,
    /// Why it could not be read.
    pub error: Option<String>,
}

impl StoreSummary {
    /// Whether its newest backup is at most `max_age` old.
    pub fn is_recent(&self, max_age: SignedDuration) -> bool {
        self.newest_at.is_some_and(|at| Timestamp::now().duration_since(at) <= max_age)
    }
}

impl fmt::Display for StoreSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.error, self.newest_at) {
            (Some(error), _) => write!(f, "{}: cannot be read: {error}", self.store),
            (None, None) => write!(f, "{}: no backup", self.store),
            (None, Some(at)) => {
                write!(
                    f,
                    "{}: {} backups, newest {}",
                    self.store,
                    self.n_backups,
                    at.strftime("%Y-%m-%d %H:%M:%SZ")
                )?;
                self.restorable_revision
                    .map_or(Ok(()), |revision| write!(f, "; restores up to revision {revision}"))
            }
        }
    }
}

/// Summarizes the backups in `scope`, a `--cluster-id` value, for each store. Returns nothing if there is only one
/// store. `all` is their combined catalogue.
pub async fn store_summaries(
    store: &Arc<dyn SnapshotStore>,
    all: &Catalogue,
    scope: Option<&str>,
) -> Vec<StoreSummary> {
    let (replicas, current) = (replicas(store), select_timeline(all, scope).ok());
    let mut summaries = Vec::new();
    for (number, replica) in replicas.iter().enumerate().filter(|_| replicas.len() > 1) {
        let read = match store.is_unavailable(number) {
            false => Catalogue::read(replica.store.as_ref()).await,
            true => Err(AgentError::Cluster { what: "the last request to it failed".into() }),
        };
        let error = read.as_ref().err().map(AgentError::to_string);
        let catalogue = read.unwrap_or_default();
        let timelines =
            || catalogue.timelines().filter(|it| scope.is_none_or(|scope| is_of(it, scope)));
        let restorable = current.map(|timeline| restorable_revision(&catalogue, timeline));
        summaries.push(StoreSummary {
            store: replica.store.describe(),
            n_backups: timelines().flat_map(|it| catalogue.of_timeline(Some(it))).count(),
            newest_at: timelines().filter_map(|it| catalogue.last_success(Some(it))).max(),
            restorable_revision: restorable.filter(|revision| *revision > 0),
            error,
        });
    }
    summaries
}
