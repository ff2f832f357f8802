//! Combines several stores. Reads use the first store that has the object, and writes go to all of them. Backups are uploaded to each
//! store separately (`backup::upload`), so a failing store never has a manifest without its snapshot.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use jiff::Timestamp;
use tokio::sync::mpsc;

use super::availability::{healthy_first, while_responsive};
use super::options::ObjectLock;
use super::snapshot_store::{ObjectFacts, Replica, SnapshotStore, StoredObject};
use crate::error::{BackupError, Result};
use crate::store::Cache;

#[derive(Debug)]
pub struct MultiStore {
    replicas: Vec<Replica>,
    n_needed: usize,
}

impl MultiStore {
    /// A backup succeeds once `n_needed` of the stores have it.
    pub fn new(replicas: Vec<Replica>, n_needed: usize) -> Self {
        Self { replicas, n_needed }
    }

    fn stores(&self) -> impl Iterator<Item = &Arc<dyn SnapshotStore>> {
        self.replicas.iter().map(|replica| &replica.store)
    }

    /// The responses of the stores that are available. Fails only if none is.
    async fn collect_available<'a, T>(
        &'a self,
        request: impl Fn(&'a dyn SnapshotStore) -> BoxFuture<'a, Result<T>>,
    ) -> Result<Vec<T>> {
        let (mut responses, mut last_error) = (Vec::new(), None);
        for replica @ Replica { store, .. } in healthy_first(self) {
            if !responses.is_empty() && replica.is_unavailable() {
                replica.note_omission();
                continue;
            }
            match request(store.as_ref()).await {
                Ok(response) => responses.push(response),
                Err(error) => {
                    tracing::warn!(store = %store.describe(), %error, "cannot list the store");
                    replica.note_omission();
                    note_failure(replica, &error);
                    last_error = Some(error);
                }
            }
        }
        match last_error {
            Some(error) if responses.is_empty() => Err(error),
            _ => Ok(responses),
        }
    }
}

pub(super) fn note_failure(replica: &Replica, error: &BackupError) {
    // A missing or damaged object does not make the store unhealthy.
    if matches!(error, BackupError::Store { retryable: true, .. }) {
        replica.note_omission();
        replica.mark_unavailable();
    }
}

/// Tries each store until one succeeds.
macro_rules! first {
    ($self:ident, $store:ident => $call:expr) => {{
        let mut last_error = None;
        for replica in healthy_first($self) {
            let $store = &replica.store;
            match $call.await {
                Ok(answer) => return Ok(answer),
                Err(error) => {
                    note_failure(replica, &error);
                    tracing::info!(store = %$store.describe(), %error, "trying the next store");
                    last_error = Some(error);
                }
            }
        }
        Err(last_error.unwrap_or(BackupError::Cancelled))
    }};
}

/// Runs the operation on every store, and fails if any of them fails.
macro_rules! every {
    ($self:ident, $store:ident => $call:expr) => {{
        let mut failed = None;
        for $store in $self.stores() {
            if let Err(error) = $call.await {
                failed = Some(error);
            }
        }
        failed.map_or(Ok(()), Err)
    }};
}

#[async_trait]
impl SnapshotStore for MultiStore {
    fn describe(&self) -> String {
        self.stores().map(|store| store.describe()).collect::<Vec<_>>().join(", ")
    }

    fn replicas(&self) -> &[Replica] {
        &self.replicas
    }

    fn n_needed(&self) -> usize {
        self.n_needed
    }

    async fn nearby_stores(&self) -> Vec<String> {
        futures::future::join_all(self.stores().map(|store| store.nearby_stores())).await.concat()
    }

    async fn put_file(&self, name: &str, source: &Path, facts: &ObjectFacts) -> Result<()> {
        every!(self, store => store.put_file(name, source, facts))
    }

    async fn put_bytes(&self, name: &str, bytes: Bytes) -> Result<()> {
        every!(self, store => store.put_bytes(name, bytes.clone()))
    }

    async fn get_bytes(&self, name: &str, size_max: u64) -> Result<Bytes> {
        first!(self, store => store.get_bytes(name, size_max))
    }

    /// A stream cannot start over, so a caller that wants to try each store goes through the replicas.
    async fn read(&self, name: &str, cache: Cache, chunks: mpsc::Sender<Bytes>) -> Result<()> {
        let replicas = healthy_first(self);
        let first = replicas.first().ok_or(BackupError::Cancelled)?;
        first.store.read(name, cache, chunks).await
    }

    async fn get_file(&self, name: &str, target: &Path) -> Result<()> {
        first!(self, store => store.get_file(name, target))
    }

    async fn stat(&self, name: &str) -> Result<Option<StoredObject>> {
        let mut last_error = None;
        for Replica { store, .. } in healthy_first(self) {
            match store.stat(name).await {
                Ok(Some(object)) => return Ok(Some(object)),
                Ok(None) => {}
                Err(error) => last_error = Some(error),
            }
        }
        last_error.map_or(Ok(None), Err)
    }

    /// Lists the union of all stores. If sizes differ, the smaller copy is assumed to be truncated. An object is archived
    /// only if all of its intact copies are.
    async fn list(&self) -> Result<Vec<StoredObject>> {
        let mut all = BTreeMap::new();
        for object in self.collect_available(|store| store.list()).await?.into_iter().flatten() {
            let known = all.entry(object.name.clone()).or_insert(object.clone());
            let rank = |copy: &StoredObject| (copy.size, copy.archive_class.is_none());
            if rank(known) < rank(&object) {
                *known = object;
            }
        }
        Ok(all.into_values().collect())
    }

    async fn is_listed(&self, name: &str) -> Result<bool> {
        let responses =
            self.collect_available(|store| while_responsive(store, store.is_listed(name)).boxed());
        Ok(responses.await?.contains(&true))
    }

    async fn delete(&self, name: &str) -> Result<()> {
        every!(self, store => store.delete(name))
    }

    fn require_lock(&self, lock: Option<ObjectLock>) {
        self.stores().for_each(|store| store.require_lock(lock));
    }

    async fn sweep_unfinished(&self, before: Timestamp) -> Result<usize> {
        let mut n_swept = 0;
        for store in self.stores() {
            n_swept += store.sweep_unfinished(before).await?;
        }
        Ok(n_swept)
    }
}
