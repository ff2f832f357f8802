//! Who of a connection's calls has something to do. One task serves them all, so a wake has to say for whom it is.

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Wake, Waker};

/// Bytes that readers of bodies have taken before the client is told at once that it may send more.
const CREDIT_BYTES: usize = 1 << 20;

/// The wakes of one connection.
#[derive(Debug, Default)]
pub(super) struct Wakes {
    woken: Mutex<Vec<usize>>,
    connection: AtomicWaker,
    /// Bytes of bodies that were taken since the client was last told.
    taken: AtomicUsize,
}

/// One call's way to its connection.
#[derive(Debug)]
pub(super) struct CallWaker {
    wakes: Arc<Wakes>,
    place: usize,
    is_woken: AtomicBool,
}

impl Wakes {
    /// Who is to be woken for the connection itself.
    pub(super) fn register(&self, connection: &Waker) {
        self.connection.register(connection);
    }

    /// The waker of a place.
    pub(super) fn of(self: &Arc<Self>, place: usize) -> Arc<CallWaker> {
        Arc::new(CallWaker { wakes: self.clone(), place, is_woken: AtomicBool::new(false) })
    }

    /// Exchanges the places that were woken for `places`, which come back with the next call: what a read has begun is looked at
    /// after one more read, when most messages are whole.
    pub(super) fn take(&self, places: &mut Vec<usize>) {
        std::mem::swap(&mut *self.woken.lock(), places);
    }

    /// Bytes that were taken of bodies since this was last asked.
    pub(super) fn credit(&self) -> usize {
        match self.taken.load(Ordering::Relaxed) {
            0 => 0,
            _ => self.taken.swap(0, Ordering::Relaxed),
        }
    }
}

impl CallWaker {
    /// Notes that the call is being looked at: what happens from now on wakes it again.
    pub(super) fn looked_at(&self) {
        self.is_woken.store(false, Ordering::Release);
    }

    /// Notes that so many bytes of a body have been taken.
    pub(super) fn took(&self, bytes: usize) {
        let before = self.wakes.taken.fetch_add(bytes, Ordering::Relaxed);
        if before < CREDIT_BYTES && before + bytes >= CREDIT_BYTES {
            self.wakes.connection.wake();
        }
    }

    /// Wakes the connection for this call.
    pub(super) fn wake_up(&self) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.wakes.woken.lock().push(self.place);
            self.wakes.connection.wake();
        }
    }
}

impl Wake for CallWaker {
    fn wake(self: Arc<Self>) {
        self.wake_up();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.wake_up();
    }
}
