//! The components of a member's replicated state, shared with readers.

use arc_swap::ArcSwap;
use quorate_mvcc::Store;
use quorate_state::alarm::AlarmStore;
use quorate_state::auth::AuthStore;
use quorate_state::cluster::ClusterState;
use quorate_state::lease::Lessor;
use quorate_state::types::{STORAGE_VERSION, STORAGE_VERSION_ROW};
use quorate_storage::{Backend, Batch, Keyspace, StorageError};
use std::sync::Arc;
use tokio::sync::watch;

/// Shared state of a member. Only [`super::Applier`] changes it.
pub struct State {
    store: ArcSwap<Store>,
    /// Incremented each time a snapshot replaces the store.
    generation: watch::Sender<u64>,
    /// A copy of the `storageVersion` row, so that status requests do not read the disk.
    storage_version: ArcSwap<String>,
    pub lessor: Arc<Lessor>,
    /// Members and versions.
    pub cluster: Arc<ClusterState>,
    pub auth: Arc<AuthStore>,
    pub alarms: Arc<AlarmStore>,
    /// Keys of the v2 API.
    pub v2: Arc<quorate_v2::Store>,
    pub backend: Arc<Backend>,
}

impl State {
    pub fn new(
        backend: Arc<Backend>,
        store: Arc<Store>,
        lessor: Arc<Lessor>,
        auth: Arc<AuthStore>,
        cluster: Arc<ClusterState>,
        alarms: Arc<AlarmStore>,
    ) -> State {
        let generation = watch::Sender::new(0);
        let (store, v2) = (ArcSwap::new(store), Arc::default());
        let storage_version = ArcSwap::from_pointee(STORAGE_VERSION.to_owned());
        State { store, generation, storage_version, lessor, auth, cluster, alarms, v2, backend }
    }

    /// The current store. A snapshot can replace it while a caller holds it; watch [`State::generation`] to detect
    /// that.
    pub fn store(&self) -> Arc<Store> {
        self.store.load_full()
    }

    /// Store revision.
    pub fn revision(&self) -> i64 {
        self.store.load().revision()
    }

    /// Storage version of the state and of its snapshots, as `X.Y.Z`.
    pub fn storage_version(&self) -> String {
        String::clone(&self.storage_version.load())
    }

    /// Writes this member's storage version, which is not replicated. May wait for the disk.
    ///
    /// # Errors
    /// The backend has failed.
    pub fn set_storage_version(&self, version: String) -> Result<(), StorageError> {
        let mut batch = Batch::housekeeping();
        batch.put(Keyspace::Meta, STORAGE_VERSION_ROW, version);
        self.backend.write(batch)?;
        self.load_storage_version()
    }

    pub(super) fn load_storage_version(&self) -> Result<(), StorageError> {
        let row = self.backend.get(Keyspace::Meta, STORAGE_VERSION_ROW)?;
        let row = row.and_then(|row| String::from_utf8(row.to_vec()).ok());
        self.storage_version.store(Arc::new(row.unwrap_or_else(|| STORAGE_VERSION.to_owned())));
        Ok(())
    }

    /// Defragments this member's backend, and logs the outcome. Blocks until that ends.
    pub fn defragment(&self) -> Result<(), StorageError> {
        tracing::info!("starting defragment");
        let outcome = self.backend.defragment();
        outcome
            .map(|report| tracing::info!(?report, "finished defragment"))
            .inspect_err(|error| tracing::warn!(%error, "failed to defragment"))
    }

    /// Changes each time a snapshot replaces the store.
    pub fn generation(&self) -> watch::Receiver<u64> {
        self.generation.subscribe()
    }

    pub(super) fn replace_store(&self, store: Arc<Store>) {
        self.store.store(store);
        self.generation.send_modify(|generation| *generation += 1);
    }
}
