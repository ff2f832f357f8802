//! Opens a member's database, and converts or defragments it at startup if configured.

use super::error::{Context as _, Result, refuse};
use crate::config::Config;
use crate::metrics::Metrics;
use crate::storage::{
    Backend, BackendOptions, Batch, EngineKind, Keyspace, StorageError, SyncPolicy, ValueLayout,
};
use crate::types::{STORAGE_VERSION, STORAGE_VERSION_ROW};
use std::sync::Arc;

/// Backend options from the flags.
///
/// # Errors
/// `--storage-engine` names no engine.
pub fn backend_options(config: &Config) -> Result<BackendOptions> {
    Ok(BackendOptions {
        engine: config.storage_engine.parse().context("--storage-engine")?,
        value_layout: requested_layout(config),
        flush_interval: config.flush_interval,
        flush_rows: config.flush_rows,
        sync: if config.unsafe_no_fsync { SyncPolicy::Never } else { SyncPolicy::Always },
        ..BackendOptions::default()
    })
}

/// `None` for `auto`.
fn requested_layout(config: &Config) -> Option<ValueLayout> {
    (config.storage_layout == "value-log").then_some(ValueLayout::Log)
}

/// Opens the database, or creates an empty one.
///
/// # Errors
/// It is damaged or belongs to a different engine, or the disk failed.
pub(super) fn open_backend(
    config: &Config,
    options: BackendOptions,
    metrics: &Metrics,
) -> Result<Arc<Backend>> {
    let commits = metrics.disk.backend_commit.clone();
    let options = BackendOptions {
        on_commit: Some(Arc::new(move |took| commits.observe(took.as_secs_f64()))),
        ..options
    };
    let engine = options.engine;
    let backend = Backend::open(&config.state_path().join("state"), options)
        .context("cannot open the database")?;
    let version =
        backend.get(Keyspace::Meta, STORAGE_VERSION_ROW).context("failed to read the database")?;
    if version.is_none() {
        let mut batch = Batch::housekeeping();
        batch.put(Keyspace::Meta, STORAGE_VERSION_ROW, STORAGE_VERSION);
        backend.write(batch).context("failed to write the database")?;
    }
    if engine == EngineKind::Redb {
        convert_layout(config, &backend)?;
    }
    defragment_at_start(config, &backend)?;
    Ok(backend)
}

/// Rewrites the database if `--storage-layout` asks for a layout that it does not have.
fn convert_layout(config: &Config, backend: &Backend) -> Result<()> {
    match (backend.value_layout(), requested_layout(config)) {
        (from, Some(to)) if from != to => {
            let size_bytes = backend.sizes().in_use_bytes;
            tracing::info!(%from, %to, size_bytes, "converting the database's layout");
            // Allow 90 % of the quota, or the current size if larger: one member above the quota makes the cluster read-only.
            let size_max =
                u64::try_from(config.quota_bytes).map_or(u64::MAX, |quota| quota / 10 * 9);
            let report = match backend.defragment_within(size_max.max(backend.sizes().quota_bytes())) {
                Err(StorageError::TooLarge { bytes }) => refuse!(
                    "with the {to} layout, the database would take {bytes} bytes and exceed 90 % of the quota. Raise \
                     --quota-backend-bytes, or start without --storage-layout to use the database as it is"
                ),
                converted => converted.context(
                    "failed to convert the database. Start without --storage-layout to use it as it is",
                )?,
            };
            tracing::info!(took = ?report.elapsed, "converted the database's layout");
        }
        (ValueLayout::Inline, None) => tracing::info!(
            "the database has the inline layout. Restart with --storage-layout=value-log to \
             reduce disk writes and CPU time"
        ),
        _ => {}
    }
    Ok(())
}

/// Defragments if that frees at least `--bootstrap-defrag-threshold-megabytes`, unless the flag is 0.
fn defragment_at_start(config: &Config, backend: &Backend) -> Result<()> {
    if backend.sizes().total_bytes.saturating_sub(backend.sizes().in_use_bytes)
        < config.bootstrap_defrag_threshold_bytes
    {
        tracing::info!("Skipping defragmentation");
    } else if config.bootstrap_defrag_threshold_bytes > 0 {
        backend.defragment().context("failed to defragment")?;
    }
    Ok(())
}
