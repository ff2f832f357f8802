//! Makes a list of requests to a store concurrently, and returns their results in order.
//!
//! A remote store takes tens of milliseconds for any request, so one request at a time would leave it idle.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::pin::pin;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use super::snapshot_store::SnapshotStore;
use crate::error::Result;

/// The most items in flight. Each needs a connection, or up to three if it checks several objects.
pub const REQUESTS_MAX: usize = 32;
/// The most bytes that are in flight or wait for the caller. A larger object is read alone.
const BYTES_MAX: u64 = 64 << 20;
/// What a request counts as at least, which limits the number of small results that wait.
const REQUEST_BYTES_MIN: u64 = 16 << 10;

/// A request that has not started, with its size.
type Waiting<'a, T> = (u64, BoxFuture<'a, T>);

/// Requests advance only while one of the methods is awaited. Dropping the reader cancels them.
pub struct ReadAhead<'a, T> {
    waiting: Peekable<Box<dyn Iterator<Item = Waiting<'a, T>> + Send + 'a>>,
    running: FuturesUnordered<BoxFuture<'a, Finished<T>>>,
    /// By position.
    finished: BTreeMap<usize, Finished<T>>,
    n_started: usize,
    n_returned: usize,
    /// The size of what is running or finished.
    n_bytes: u64,
}

struct Finished<T> {
    position: usize,
    size: u64,
    result: T,
}

impl<'a, T: Send + 'a> ReadAhead<'a, T> {
    /// `size` is the memory that an item's request needs, in bytes.
    pub fn new<I: Send + 'a, F: Future<Output = T> + Send + 'a>(
        items: impl IntoIterator<Item = I>,
        size: fn(&I) -> u64,
        request: impl Fn(I) -> F + Send + 'a,
    ) -> Self {
        let requests = Vec::from_iter(items)
            .into_iter()
            .map(move |item| (size(&item).max(REQUEST_BYTES_MIN), request(item).boxed()));
        let requests: Box<dyn Iterator<Item = _> + Send> = Box::new(requests);
        Self {
            waiting: requests.peekable(),
            running: FuturesUnordered::new(),
            finished: BTreeMap::new(),
            n_started: 0,
            n_returned: 0,
            n_bytes: 0,
        }
    }

    /// The next item's result. Cancelling this loses nothing.
    pub async fn next(&mut self) -> Option<T> {
        // A caller that computes between results would otherwise starve the connections' tasks.
        tokio::task::yield_now().await;
        while self.advance().now_or_never() == Some(true) {}
        loop {
            if let Some(Finished { size, result, .. }) = self.finished.remove(&self.n_returned) {
                self.n_returned += 1;
                self.n_bytes -= size;
                return Some(result);
            }
            if !self.advance().await {
                return None;
            }
        }
    }

    /// Reads ahead while `work` runs.
    pub async fn during<W: Future>(&mut self, work: W) -> W::Output {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                output = &mut work => return output,
                has_advanced = self.advance() => if !has_advanced { return work.await },
            }
        }
    }

    /// Waits for any request. Returns false if none can run.
    async fn advance(&mut self) -> bool {
        self.start_requests();
        let Some(finished) = self.running.next().await else { return false };
        self.finished.insert(finished.position, finished);
        true
    }

    fn start_requests(&mut self) {
        while self.running.len() < REQUESTS_MAX {
            let n_bytes = self.n_bytes;
            let fits = |(size, _): &Waiting<'a, T>| {
                n_bytes == 0 || n_bytes.saturating_add(*size) <= BYTES_MAX
            };
            let Some((size, request)) = self.waiting.next_if(fits) else { return };
            let position = self.n_started;
            self.running
                .push(request.map(move |result| Finished { position, size, result }).boxed());
            self.n_started += 1;
            self.n_bytes += size;
        }
    }
}

impl<'a, T: Send + 'a> ReadAhead<'a, Result<T>> {
    /// Runs all requests, and keeps all results. After a failure no further request starts, but those in flight finish,
    /// so that no write is left half done.
    ///
    /// # Errors
    /// The first error in the order of the items.
    pub async fn finish(mut self) -> Result<Vec<T>> {
        let mut has_failed = false;
        loop {
            if !has_failed {
                self.start_requests();
            }
            let Some(finished) = self.running.next().await else { break };
            has_failed |= finished.result.is_err();
            self.n_bytes -= finished.size;
            self.finished.insert(finished.position, finished);
        }
        self.finished.into_values().map(|finished| finished.result).collect()
    }
}

/// Deletes objects whose order does not matter.
pub async fn delete_all(store: &dyn SnapshotStore, names: Vec<&str>) -> Result<()> {
    ReadAhead::new(names, |_| 0, |name| store.delete(name)).finish().await.map(drop)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    use std::time::Duration;

    use super::*;
    use crate::error::BackupError;

    #[derive(Default)]
    struct Counts {
        started: AtomicUsize,
        running: AtomicUsize,
        running_max: AtomicUsize,
    }

    /// Item `n` returns `n`, and often overtakes earlier ones.
    fn reader(counts: &Counts, sizes: Vec<u64>, failing: usize) -> ReadAhead<'_, Result<usize>> {
        let request = move |(n, _): (usize, u64)| async move {
            counts.started.fetch_add(1, Relaxed);
            counts.running_max.fetch_max(counts.running.fetch_add(1, Relaxed) + 1, Relaxed);
            if n != failing {
                tokio::time::sleep(Duration::from_millis(50 - n as u64 % 7)).await;
            }
            counts.running.fetch_sub(1, Relaxed);
            if n == failing { Err(BackupError::Cancelled) } else { Ok(n) }
        };
        ReadAhead::new(sizes.into_iter().enumerate(), |(_, size)| *size, request)
    }

    #[tokio::test(start_paused = true)]
    async fn results_keep_their_order_and_requests_their_limits() {
        let cases = [(0, REQUESTS_MAX), (BYTES_MAX / 4, 4), (BYTES_MAX * 2, 1), (u64::MAX, 1)];
        for (size, running_max) in cases {
            let counts = Counts::default();
            let mut results = reader(&counts, vec![size; 200], usize::MAX);
            for n in 0..200 {
                assert_eq!(results.next().await.unwrap().unwrap(), n);
            }
            assert!(results.next().await.is_none());
            assert_eq!(counts.running_max.load(Relaxed), running_max);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn results_that_wait_for_the_caller_are_bounded() {
        for (size, n_held) in [(1 << 20, 64), (0, 4096)] {
            let counts = Counts::default();
            let mut results = reader(&counts, vec![size; 5000], usize::MAX);
            results.during(tokio::time::sleep(Duration::from_secs(60))).await;
            assert_eq!(counts.started.load(Relaxed), n_held);
            assert_eq!(results.next().await.unwrap().unwrap(), 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_starts_nothing_more_and_cancels_nothing() {
        let counts = Counts::default();
        let all = reader(&counts, vec![BYTES_MAX / 4; 100], usize::MAX).finish().await;
        assert_eq!(all.unwrap(), Vec::from_iter(0..100));
        let counts = Counts::default();
        assert!(reader(&counts, vec![0; 100], 5).finish().await.is_err());
        assert_eq!((counts.started.into_inner(), counts.running.into_inner()), (REQUESTS_MAX, 0));
    }
}
