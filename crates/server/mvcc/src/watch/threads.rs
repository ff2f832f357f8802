//! The fan-out and catch-up threads. No events are delivered unless they run.

use super::Hub;
use crate::Store;
use quorate_threads::JoinHandle;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Runs the hub until the store is retired. Dropping it stops and joins the threads.
#[derive(Debug)]
#[must_use = "the threads end when this is dropped"]
pub struct WatchThreads {
    store: Arc<Store>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl WatchThreads {
    /// Starts the threads. Call it once per store.
    ///
    /// # Errors
    /// The operating system cannot create another thread.
    pub fn spawn(store: &Arc<Store>) -> io::Result<WatchThreads> {
        let mut threads =
            WatchThreads { store: Arc::clone(store), stop: Arc::default(), threads: Vec::new() };
        threads.start("watch-fan-out", Hub::run_fan_out)?;
        threads.start("watch-catch-up", Hub::run_catch_up)?;
        Ok(threads)
    }

    fn start(&mut self, name: &str, run: fn(&Hub, &Store, &AtomicBool)) -> io::Result<()> {
        let (store, stop) = (Arc::clone(&self.store), Arc::clone(&self.stop));
        let thread = quorate_threads::spawn(name, move || run(&store.hub, &store, &stop))?;
        self.threads.push(thread);
        Ok(())
    }
}

impl Drop for WatchThreads {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        self.store.hub.wake_threads();
        for thread in self.threads.drain(..) {
            // The thread has already reported its panic.
            let _ = thread.join();
        }
    }
}
