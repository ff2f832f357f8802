//! Runs a command's future.

use tokio::runtime::Builder;

use crate::error::{Error, Result};

#[derive(Clone, Copy, Debug)]
pub enum Threads {
    /// It starts sooner, which matters for a short command.
    One,
    Many,
}

pub fn block_on<T>(threads: Threads, work: impl Future<Output = T>) -> Result<T> {
    let mut builder = match threads {
        Threads::One => Builder::new_current_thread(),
        Threads::Many => Builder::new_multi_thread(),
    };
    let runtime = builder.enable_all().build();
    let runtime =
        runtime.map_err(|error| Error::failed(format!("cannot start threads: {error}")))?;
    // Boxed: the state of the largest command would not fit the main thread's stack comfortably in debug builds.
    let outcome = runtime.block_on(Box::pin(work));
    // A blocking read from the terminal must not delay the exit.
    runtime.shutdown_background();
    Ok(outcome)
}
