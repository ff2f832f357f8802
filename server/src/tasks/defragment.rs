//! Defragments the running member, for a client's request or for recovery from NOSPACE.

use crate::metrics::Metrics;
use quorate_storage::{Backend, StorageError};

/// Blocks until the defragmentation ends. It outlives a request that times out, so it logs and measures itself.
pub fn defragment(backend: &Backend, metrics: &Metrics) -> Result<(), StorageError> {
    tracing::info!("starting defragment");
    let outcome = metrics.disk.defrag.observe_closure_duration(|| backend.defragment());
    outcome
        .map(|report| tracing::info!(?report, "finished defragment"))
        .inspect_err(|error| tracing::warn!(%error, "failed to defragment"))
}
