//! Writes deltas to all stores concurrently. A failing store does not block the others, and catches up when it recovers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use crate::error::{AgentError, Result};
use crate::format::delta::DELTA_SIZE_MAX;
use crate::store::{RESPONSE_TIMEOUT, Replica, SnapshotStore, replicas, while_responsive};

/// The maximum backlog of objects per store. Further objects are not queued, so that store has a gap until the next
/// full backup.
const BACKLOG_MAX: usize = 10_000;

/// The maximum number of backlog objects copied after each write, so that new deltas are not delayed.
const CATCH_UP_MAX: usize = 50;

pub struct DeltaWriter {
    all: Arc<dyn SnapshotStore>,
    replicas: Vec<Replica>,
    /// Each store's backlog, oldest first.
    backlog: Vec<VecDeque<String>>,
}

impl DeltaWriter {
    pub fn new(all: Arc<dyn SnapshotStore>) -> Self {
        let replicas = replicas(&all);
        Self { all, backlog: vec![VecDeque::new(); replicas.len()], replicas }
    }

    pub fn store(&self) -> &dyn SnapshotStore {
        self.all.as_ref()
    }

    /// Writes an object that is overwritten regularly. If a store misses this write, the object is not added to its
    /// backlog, because the next write replaces it.
    pub async fn overwrite(&mut self, name: &str, bytes: &Bytes) -> Result<()> {
        self.write(name, bytes, false).await.map(drop)
    }

    /// Writes an object, and returns the errors of the stores that did not accept it.
    ///
    /// # Errors
    /// No store accepted it.
    pub async fn put(&mut self, name: &str, bytes: &Bytes) -> Result<Option<String>> {
        self.write(name, bytes, true).await
    }

    async fn write(&mut self, name: &str, bytes: &Bytes, is_final: bool) -> Result<Option<String>> {
        let write = |(at, replica): (usize, &Replica)| {
            let (store, bytes) = (Arc::clone(&replica.store), bytes.clone());
            async move { (at, store.put_bytes(name, bytes).await) }
        };
        // An unavailable store is only tried if there is no other.
        let is_available = |at: usize| !self.all.is_unavailable(at);
        let has_choice = (0..self.replicas.len()).any(is_available);
        let chosen =
            self.replicas.iter().enumerate().filter(|(at, _)| !has_choice || is_available(*at));
        let mut writing: FuturesUnordered<_> = chosen.map(write).collect();
        let mut outcomes: Vec<Option<Result<()>>> = self.replicas.iter().map(|_| None).collect();
        loop {
            let has_one = outcomes.iter().flatten().any(Result::is_ok);
            let wait_limit = if has_one { RESPONSE_TIMEOUT } else { Duration::MAX };
            match tokio::time::timeout(wait_limit, writing.next()).await {
                Ok(Some((at, outcome))) => outcomes[at] = Some(outcome),
                Ok(None) | Err(_) => break,
            }
        }
        drop(writing);
        let (mut failures, mut last) = (Vec::new(), None);
        let has_one = outcomes.iter().flatten().any(Result::is_ok);
        for (at, outcome) in outcomes.into_iter().enumerate() {
            match outcome {
                Some(Ok(())) => self.catch_up(at).await,
                Some(Err(error)) => {
                    self.note_failure(at, &error);
                    failures.push(error.to_string());
                    last = Some(error);
                    self.add_to_backlog(at, name, has_one && is_final);
                }
                None => {
                    let store = self.replicas[at].store.describe();
                    failures.push(format!("{store}: unreachable or too slow"));
                    self.all.mark_unavailable(at);
                    self.add_to_backlog(at, name, has_one && is_final);
                }
            }
        }
        match has_one {
            true => Ok((!failures.is_empty()).then(|| failures.join("; "))),
            false => Err(last.unwrap_or(AgentError::Cancelled)),
        }
    }

    fn note_failure(&self, at: usize, error: &AgentError) {
        if error.is_retryable() {
            self.all.mark_unavailable(at);
        }
    }

    /// Queues an object for a store that missed it. An object that no store accepted is not queued, because the caller
    /// retries the write.
    fn add_to_backlog(&mut self, at: usize, name: &str, has_one: bool) {
        let backlog = &mut self.backlog[at];
        if has_one && backlog.len() < BACKLOG_MAX {
            backlog.push_back(name.to_owned());
        }
    }

    /// Copies part of a store's backlog from another store. Stops at the first failed write.
    async fn catch_up(&mut self, at: usize) {
        for _ in 0..CATCH_UP_MAX {
            let Some(name) = self.backlog[at].front() else { return };
            let store = self.replicas[at].store.as_ref();
            let copy = async {
                // Skip an object that cannot be read: it was merged or pruned. That happens only after a newer full
                // backup, which covers its changes.
                let Ok(bytes) = self.all.get_bytes(name, DELTA_SIZE_MAX).await else {
                    return Ok(());
                };
                store.put_bytes(name, bytes).await
            };
            if let Err(error) = while_responsive(store, copy).await {
                return self.note_failure(at, &error);
            }
            self.backlog[at].pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{DirectoryStore, MultiStore};

    /// A failing store does not block the other, and catches up when it recovers.
    #[tokio::test]
    async fn a_failing_store_catches_up() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let at = |name: &str| dir.path().join(name);
        let replica = |name: &str| {
            let store: Arc<dyn SnapshotStore> = Arc::new(DirectoryStore::new(at(name)));
            Replica { store, keep: None }
        };
        let both = MultiStore::new(vec![replica("bad"), replica("good")], 2);
        let mut writer = DeltaWriter::new(Arc::new(both));
        // A file where the directory should be.
        std::fs::write(at("bad"), "").expect("written");
        for name in ["c/1", "c/2"] {
            let warning =
                writer.put(name, &Bytes::from(name.to_owned())).await.expect("one is enough");
            assert!(warning.expect("the other").contains("bad"));
        }
        std::fs::remove_file(at("bad")).expect("removed");
        assert_eq!(writer.put("c/3", &Bytes::from_static(b"c/3")).await.expect("both"), None);
        for name in ["c/1", "c/2", "c/3"] {
            assert_eq!(std::fs::read(at("bad").join(name)).expect("there"), name.as_bytes());
        }
        std::fs::remove_dir_all(dir.path()).expect("removed");
        std::fs::write(dir.path(), "").expect("written");
        assert!(writer.put("c/4", &Bytes::new()).await.is_err());
        std::fs::remove_file(dir.path()).expect("removed");
    }
}
