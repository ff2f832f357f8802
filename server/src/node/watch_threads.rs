//! Keeps the watch hub's threads running, and moves them to the new store when a snapshot replaces the old one.

use crate::apply::State;
use crate::mvcc::Store;
use crate::mvcc::watch::WatchThreads;
use std::io;
use std::sync::Arc;

/// The threads of one store.
struct Running {
    store: Arc<Store>,
    threads: Option<WatchThreads>,
}

impl Running {
    fn on(store: Arc<Store>) -> io::Result<Running> {
        Ok(Running { threads: Some(WatchThreads::spawn(&store)?), store })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Dropping joins the threads, which may be waiting for the disk.
        let threads = self.threads.take();
        drop(quorate_threads::spawn_blocking(move || drop(threads)));
    }
}

/// Starts the threads. They run until the returned future is dropped.
///
/// # Errors
/// The operating system cannot create another thread.
pub(super) fn start(state: &Arc<State>) -> io::Result<impl Future<Output = ()> + use<>> {
    let (mut generation, state) = (state.generation(), state.clone());
    let mut running = Running::on(state.store())?;
    Ok(async move {
        while generation.changed().await.is_ok() {
            let store = state.store();
            if Arc::ptr_eq(&store, &running.store) {
                continue;
            }
            match Running::on(store) {
                Ok(new) => running = new,
                Err(error) => {
                    tracing::error!(%error, "failed to start watch threads; restart this member");
                }
            }
        }
    })
}
