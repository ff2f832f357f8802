//! Combines several stores. Reads use the first store that has the object, and writes go to all of them. Backups are uploaded to each
//! store separately (`backup::upload`), so a failing store never has a manifest without its snapshot.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use jiff::Timestamp;

use super::snapshot_store::{ObjectFacts, Replica, SnapshotStore, StoredObject};
use crate::error::{AgentError, Result};

/// A failed store is tried last for this long, because each request to it may take the full timeout.
const COOLDOWN: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct MultiStore {
    replicas: Vec<Replica>,
    n_needed: usize,
    /// When each store last failed.
    failed_at: Mutex<Vec<Option<Instant>>>,
}

impl MultiStore {
    /// A backup succeeds once `n_needed` of the stores have it.
    pub fn new(replicas: Vec<Replica>, n_needed: usize) -> Self {
        let failed_at = Mutex::new(vec![None; replicas.len()]);
        Self { replicas, n_needed, failed_at }
    }

    /// The stores with their indexes, healthy ones first.
    fn by_health(&self) -> Vec<(usize, &Replica)> {
        let mut replicas: Vec<_> = self.replicas.iter().enumerate().collect();
        replicas.sort_by_key(|(number, _)| self.is_in_cooldown(*number));
        replicas
    }

    fn note_failure(&self, number: usize, error: &AgentError) {
        // A missing or damaged object does not make the store unhealthy.
        if matches!(error, AgentError::Store { retryable: true, .. }) {
            let mut failed_at = self.failed_at.lock().unwrap_or_else(PoisonError::into_inner);
            failed_at[number] = Some(Instant::now());
        }
    }

    fn stores(&self) -> impl Iterator<Item = &Arc<dyn SnapshotStore>> {
        self.replicas.iter().map(|replica| &replica.store)
    }

    /// The responses of the stores that are available. Fails only if none is.
    async fn collect_available<'a, T>(
        &'a self,
        request: impl Fn(&'a dyn SnapshotStore) -> BoxFuture<'a, Result<T>>,
    ) -> Result<Vec<T>> {
        let (mut responses, mut last) = (Vec::new(), None);
        for (number, Replica { store, .. }) in self.by_health() {
            if !responses.is_empty() && self.is_in_cooldown(number) {
                continue;
            }
            match request(store.as_ref()).await {
                Ok(response) => responses.push(response),
                Err(error) => {
                    tracing::warn!(store = %store.describe(), %error, "cannot list the store");
                    self.note_failure(number, &error);
                    last = Some(error);
                }
            }
        }
        match last {
            Some(error) if responses.is_empty() => Err(error),
            _ => Ok(responses),
        }
    }
}

/// Tries each store until one succeeds.
macro_rules! first {
    ($self:ident, $store:ident => $call:expr) => {{
        let mut last = None;
        for (number, replica) in $self.by_health() {
            let $store = &replica.store;
            match $call.await {
                Ok(answer) => return Ok(answer),
                Err(error) => {
                    $self.note_failure(number, &error);
                    tracing::warn!(store = %$store.describe(), %error, "trying the next store");
                    last = Some(error);
                }
            }
        }
        Err(last.unwrap_or(AgentError::Cancelled))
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

    fn healthy_first(&self) -> Vec<Replica> {
        self.by_health().into_iter().map(|(_, replica)| replica.clone()).collect()
    }

    fn is_in_cooldown(&self, number: usize) -> bool {
        let failed_at = self.failed_at.lock().unwrap_or_else(PoisonError::into_inner);
        failed_at.get(number).is_some_and(|at| at.is_some_and(|at| at.elapsed() < COOLDOWN))
    }

    fn n_needed(&self) -> usize {
        self.n_needed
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

    async fn get_file(&self, name: &str, target: &Path) -> Result<()> {
        first!(self, store => store.get_file(name, target))
    }

    async fn stat(&self, name: &str) -> Result<Option<StoredObject>> {
        let mut last = None;
        for store in self.stores() {
            match store.stat(name).await {
                Ok(Some(object)) => return Ok(Some(object)),
                Ok(None) => {}
                Err(error) => last = Some(error),
            }
        }
        last.map_or(Ok(None), Err)
    }

    /// Lists the union of all stores. If sizes differ, the smaller copy is assumed to be truncated.
    async fn list(&self) -> Result<Vec<StoredObject>> {
        let mut all = BTreeMap::new();
        for object in self.collect_available(|store| store.list()).await?.into_iter().flatten() {
            let known = all.entry(object.name.clone()).or_insert(object.clone());
            if known.size < object.size {
                *known = object;
            }
        }
        Ok(all.into_values().collect())
    }

    async fn is_listed(&self, name: &str) -> Result<bool> {
        Ok(self.collect_available(|store| store.is_listed(name)).await?.contains(&true))
    }

    async fn delete(&self, name: &str) -> Result<()> {
        every!(self, store => store.delete(name))
    }

    async fn sweep_unfinished(&self, before: Timestamp) -> Result<usize> {
        let mut n_swept = 0;
        for store in self.stores() {
            n_swept += store.sweep_unfinished(before).await?;
        }
        Ok(n_swept)
    }
}
