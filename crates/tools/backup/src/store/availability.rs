//! Remembers that one of several stores has failed, because each further request to it may take the full timeout. A
//! background probe notices when it responds again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;

use super::snapshot_store::{Replica, SnapshotStore};
use crate::error::{BackupError, Result};

/// How long the agent waits for one store before it continues with the others.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_PAUSE: Duration = Duration::from_secs(5);
/// How long a request runs before its store is probed.
const SLOW_REQUEST: Duration = Duration::from_secs(1);
/// The object that a probe asks for. It need not exist.
const PROBE_OBJECT: &str = "probe";

impl Replica {
    /// Whether the store has failed and not responded since, so that a request would waste time.
    pub fn is_unavailable(&self) -> bool {
        self.unavailable.load(Ordering::Relaxed)
    }

    pub fn mark_unavailable(&self) {
        if !self.unavailable.swap(true, Ordering::Relaxed) {
            let flag = Arc::downgrade(&self.unavailable);
            tokio::spawn(probe_until_available(Arc::clone(&self.store), flag));
        }
    }

    /// Grows whenever a joint result may lack what only this store has.
    pub(crate) fn n_omissions(&self) -> u64 {
        self.omissions.load(Ordering::Relaxed)
    }

    pub(super) fn note_omission(&self) {
        self.omissions.fetch_add(1, Ordering::Relaxed);
    }
}

/// The underlying stores, with unavailable ones last. Empty for a single store.
pub fn healthy_first(store: &dyn SnapshotStore) -> Vec<&Replica> {
    let mut replicas = Vec::from_iter(store.replicas());
    replicas.sort_by_key(|replica| replica.is_unavailable());
    replicas
}

/// Clears the `unavailable` flag when the store responds. Also ends once the store is no longer in use, as after a
/// reload.
async fn probe_until_available(store: Arc<dyn SnapshotStore>, unavailable: Weak<AtomicBool>) {
    loop {
        tokio::time::sleep(PROBE_PAUSE).await;
        let Some(unavailable) = unavailable.upgrade() else { return };
        if responds(store.as_ref()).await {
            return unavailable.store(false, Ordering::Relaxed);
        }
    }
}

/// An error that is not retryable, such as denied access, counts as a response, because it causes no delay.
async fn responds(store: &dyn SnapshotStore) -> bool {
    !store.stat(PROBE_OBJECT).await.is_err_and(|error| error.is_retryable())
}

async fn responds_in_time(store: &dyn SnapshotStore) -> bool {
    tokio::time::timeout(RESPONSE_TIMEOUT, responds(store)).await == Ok(true)
}

/// Marks the underlying stores that do not respond within [`RESPONSE_TIMEOUT`].
pub async fn mark_unresponsive(store: &dyn SnapshotStore) {
    let probes = store.replicas().iter().map(async |replica| {
        if !responds_in_time(replica.store.as_ref()).await {
            tracing::warn!(store = %replica.store.describe(), "the store does not respond");
            replica.mark_unavailable();
        }
    });
    join_all(probes).await;
}

/// Runs `request` for as long as the store responds to probes. A timeout could not tell a hung store from a large object.
pub async fn while_responsive<T>(
    store: &dyn SnapshotStore,
    request: impl Future<Output = Result<T>>,
) -> Result<T> {
    let unresponsive = async {
        loop {
            tokio::time::sleep(SLOW_REQUEST).await;
            if !responds_in_time(store).await {
                let what = format!("no response within {} s", RESPONSE_TIMEOUT.as_secs());
                return BackupError::store_outage(store.describe(), what);
            }
        }
    };
    tokio::select! {
        result = request => result,
        error = unresponsive => Err(error),
    }
}
