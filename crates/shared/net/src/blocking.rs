//! Lets synchronous code use the async resolver and HTTP client.

use std::{io, panic, thread};

/// Runs `work` on a thread and a runtime of its own, because the caller's thread may belong to a runtime.
pub fn block_on<T: Send>(work: impl Future<Output = io::Result<T>> + Send) -> io::Result<T> {
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work);
    thread::scope(|scope| {
        let thread = thread::Builder::new().spawn_scoped(scope, run)?;
        thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause))
    })
}
