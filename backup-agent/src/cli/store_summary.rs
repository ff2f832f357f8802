//! Summarizes each store separately, because the combined view hides a store that is empty.

use std::fmt;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use super::print;
use crate::catalogue::Catalogue;
use crate::error::AgentError;
use crate::store::{SnapshotStore, replicas};

#[derive(Clone, Debug, Serialize)]
pub struct StoreSummary {
    /// The store, without secrets.
    pub store: String,
    pub n_backups: usize,
    /// Start of its newest valid backup.
    pub newest_at: Option<Timestamp>,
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
                write!(f, "{}: {} backups, newest {}", self.store, self.n_backups, print::time(at))
            }
        }
    }
}

/// Summarizes each store. Returns nothing if there is only one.
pub async fn store_summaries(
    store: &Arc<dyn SnapshotStore>,
    cluster_id: Option<&str>,
) -> Vec<StoreSummary> {
    let replicas = replicas(store);
    let mut all = Vec::new();
    for (number, replica) in replicas.iter().enumerate().filter(|_| replicas.len() > 1) {
        let name = replica.store.describe();
        let read = match store.is_unavailable(number) {
            false => Catalogue::read(replica.store.as_ref()).await,
            true => Err(AgentError::Cluster { what: "the last request to it failed".into() }),
        };
        all.push(match read {
            Ok(catalogue) => StoreSummary {
                store: name,
                n_backups: catalogue.of_timeline(cluster_id).count(),
                newest_at: catalogue.last_success(cluster_id),
                error: None,
            },
            Err(error) => StoreSummary {
                store: name,
                n_backups: 0,
                newest_at: None,
                error: Some(error.to_string()),
            },
        });
    }
    all
}
