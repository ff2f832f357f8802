//! A [`WatchStream`] for async tasks.
//!
//! The holder of the hub's lock may be fanning out to every watcher, or reading previous values from a slow disk. Every
//! operation that takes the lock therefore runs on the blocking pool. Receiving a message does not take the lock.

use super::{Delivery, WatchCreate, WatchCreateError, WatchStream};
use crate::{KeyRange, Store};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

/// The methods of [`WatchStream`], without blocking the calling thread.
#[derive(Debug)]
pub struct AsyncWatchStream(Option<Arc<WatchStream>>);

impl Store {
    /// Opens a stream without watchers.
    pub fn async_watch_stream(&self) -> AsyncWatchStream {
        AsyncWatchStream(Some(Arc::new(self.watch_stream())))
    }
}

impl AsyncWatchStream {
    /// See [`WatchStream::create`].
    ///
    /// # Errors
    /// The id is in use.
    pub async fn create(&self, request: WatchCreate) -> Result<i64, WatchCreateError> {
        run(self.stream().clone(), move |stream| stream.create(request)).await
    }

    /// See [`WatchStream::cancel`].
    pub async fn cancel(&self, watch_id: i64) -> bool {
        run(self.stream().clone(), move |stream| stream.cancel(watch_id)).await
    }

    /// See [`WatchStream::ranges`].
    pub async fn ranges(&self) -> Vec<(i64, KeyRange)> {
        run(self.stream().clone(), WatchStream::ranges).await
    }

    /// See [`WatchStream::request_progress`].
    pub async fn request_progress(&self) {
        run(self.stream().clone(), WatchStream::request_progress).await;
    }

    /// See [`WatchStream::tick_progress`].
    pub async fn tick_progress(&self) {
        run(self.stream().clone(), WatchStream::tick_progress).await;
    }

    /// See [`WatchStream::recv`].
    pub async fn recv(&self) -> Delivery {
        self.stream().recv().await
    }

    /// See [`WatchStream::try_recv`].
    pub fn try_recv(&self) -> Option<Delivery> {
        self.stream().try_recv()
    }

    /// See [`WatchStream::release_in_transit`].
    pub fn release_in_transit(&self) {
        self.stream().release_in_transit();
    }

    /// See [`WatchStream::n_waiting`].
    pub fn n_waiting(&self) -> usize {
        self.stream().n_waiting()
    }

    fn stream(&self) -> &Arc<WatchStream> {
        self.0.as_ref().expect("only `drop` takes the stream")
    }
}

impl Drop for AsyncWatchStream {
    fn drop(&mut self) {
        // The inner stream closes when its last reference is dropped. Make that happen on the blocking pool.
        if let (Some(stream), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn(run(stream, |_| ()));
        }
    }
}

async fn run<T: Send + 'static>(
    stream: Arc<WatchStream>,
    operation: impl FnOnce(&WatchStream) -> T + Send + 'static,
) -> T {
    // The semaphore is never closed. The blocking thread holds the permit, so it stays taken if the caller is
    // cancelled. Otherwise cancelled callers could leave any number of threads waiting for the lock.
    let permit = stream.hub().lock_waiters.clone().acquire_owned().await;
    let task = quorate_threads::spawn_blocking(move || {
        let outcome = catch_unwind(AssertUnwindSafe(|| operation(&stream)));
        drop((stream, permit));
        outcome
    });
    match task.await {
        Ok(outcome) => outcome.unwrap_or_else(|panic| resume_unwind(panic)),
        // The runtime is shutting down and is about to drop this task.
        Err(_) => std::future::pending().await,
    }
}
