//! Notices within seconds that the store is down, also on a standby and during a backup.
//!
//! The lease is the most frequent request. Its failure alone proves nothing, because an agent may lack only the
//! permission for it, or its cluster may be down.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_backup::store::{SnapshotStore, replicas, while_responsive};
use tokio::sync::watch;

use super::reload::Connections;
use super::status_file::StatusFile;

const TICK: Duration = Duration::from_secs(1);
/// The pause between probes of a store that responds, while the lease cannot be used.
const PAUSE: Duration = Duration::from_secs(10);
/// It need not exist.
const PROBE_OBJECT: &str = "probe";

/// Runs until it is dropped.
pub(super) async fn run(connections: watch::Receiver<Arc<Connections>>, status: StatusFile) {
    loop {
        let store = Arc::clone(&connections.borrow().store);
        let is_suspect = status.status().lease_error.is_some();
        let outage = if is_suspect { probe(&store).await } else { None };
        let pause = if is_suspect && outage.is_none() { PAUSE } else { TICK };
        status.update_if_changed(|status| {
            status.store_outage = if status.lease_error.is_some() { outage } else { None };
        });
        tokio::time::sleep(pause).await;
    }
}

/// The error, if fewer than `--stores-needed` stores respond.
async fn probe(all: &Arc<dyn SnapshotStore>) -> Option<String> {
    let replicas = replicas(all);
    let probes = replicas.iter().map(|replica| {
        let store = replica.store.as_ref();
        Box::pin(while_responsive(store, store.stat(PROBE_OBJECT)))
    });
    let errors = join_all(probes).await.into_iter().filter_map(Result::err);
    // Some stores deny the request for an object that does not exist.
    let outages = Vec::from_iter(errors.filter(|error| error.is_retryable()));
    if replicas.len() - outages.len() >= all.n_needed() {
        return None;
    }
    outages.first().map(ToString::to_string)
}
