//! Summarizes each store separately, because the combined view hides a store that is empty.

use std::fmt;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use super::print;
use crate::catalogue::Catalogue;
use crate::error::AgentError;
use crate::store::{SnapshotStore, places};

#[derive(Clone, Debug, Serialize)]
pub struct Holding {
    /// The store, without secrets.
    pub store: String,
    pub n_backups: usize,
    /// Start of its newest valid backup.
    pub newest_at: Option<Timestamp>,
    /// Why it could not be read.
    pub error: Option<String>,
}

impl Holding {
    /// Whether its newest backup is at most `max_age` old.
    pub fn is_young(&self, max_age: SignedDuration) -> bool {
        self.newest_at.is_some_and(|at| Timestamp::now().duration_since(at) <= max_age)
    }
}

impl fmt::Display for Holding {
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
pub async fn holdings(store: &Arc<dyn SnapshotStore>, cluster_id: Option<&str>) -> Vec<Holding> {
    let places = places(store);
    let mut all = Vec::new();
    for (number, place) in places.iter().enumerate().filter(|_| places.len() > 1) {
        let name = place.store.describe();
        let read = match store.is_resting(number) {
            false => Catalogue::read(place.store.as_ref()).await,
            true => Err(AgentError::Cluster { what: "the last request to it failed".into() }),
        };
        all.push(match read {
            Ok(catalogue) => Holding {
                store: name,
                n_backups: catalogue.of_timeline(cluster_id).count(),
                newest_at: catalogue.last_success(cluster_id),
                error: None,
            },
            Err(error) => Holding {
                store: name,
                n_backups: 0,
                newest_at: None,
                error: Some(error.to_string()),
            },
        });
    }
    all
}
