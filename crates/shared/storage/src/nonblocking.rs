//! Point reads that give up instead of waiting for the disk, for threads that serve connections.
//!
//! They are served from the write buffer, the engine's cache and the kernel's page cache. The mode is thread-local
//! because an engine reads its file through a callback that carries no context. Scans are not covered.

use super::EngineError;
use std::cell::Cell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Blocking,
    Nonblocking,
    /// The thread is in nonblocking mode, and a read would have blocked.
    GaveUp,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Blocking) };
}

/// Restores the previous mode, also after a panic.
struct Restore(Mode);

impl Drop for Restore {
    fn drop(&mut self) {
        MODE.set(self.0);
    }
}

/// Runs `read`, in which [`Backend::get`](super::Backend::get) and [`Backend::get_many`](super::Backend::get_many) fail
/// instead of waiting for the disk. Returns `None` if one of them did: repeat the read on a thread that may block.
pub fn nonblocking<T>(read: impl FnOnce() -> T) -> Option<T> {
    let _restore = Restore(MODE.replace(Mode::Nonblocking));
    let outcome = read();
    (MODE.get() != Mode::GaveUp).then_some(outcome)
}

/// Whether this thread is inside [`nonblocking`].
pub(crate) fn is_active() -> bool {
    MODE.get() != Mode::Blocking
}

/// Makes the enclosing [`nonblocking`] return `None`.
pub(crate) fn give_up() -> EngineError {
    MODE.set(Mode::GaveUp);
    EngineError::Io(io::ErrorKind::WouldBlock.into())
}

/// The payload of [`interrupt`].
struct Interrupted;

/// Unwinds out of an engine from inside its file callback, up to the enclosing [`interruptible`].
///
/// Returning an error is not an option: the engine treats any I/O error as permanent and fails all later reads and
/// writes. Unwinding bypasses the panic hook and costs a few microseconds, which is less than the disk read that
/// follows.
pub(crate) fn interrupt() -> ! {
    resume_unwind(Box::new(Interrupted))
}

/// Runs an engine's read that may call [`interrupt`]. The engine must not hold an exclusive lock while it reads its file.
pub(crate) fn interruptible<T>(
    read: impl FnOnce() -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    match catch_unwind(AssertUnwindSafe(read)) {
        Ok(outcome) => outcome,
        Err(payload) if payload.is::<Interrupted>() => Err(give_up()),
        Err(panic) => resume_unwind(panic),
    }
}
