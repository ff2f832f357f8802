//! Per-stream wakers. One task serves all streams of a connection, so each wakeup must record which stream it is for.

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Wake, Waker};

/// The connection is woken to send a WINDOW_UPDATE once readers have consumed this many body bytes.
const CREDIT_BYTES: usize = 1 << 20;

/// The pending wakeups of one connection.
#[derive(Debug, Default)]
pub(super) struct Wakes {
    woken: Mutex<Vec<usize>>,
    connection: AtomicWaker,
    /// Body bytes consumed since the connection last collected them.
    consumed_bytes: AtomicUsize,
}

/// The waker of one slot.
#[derive(Debug)]
pub(super) struct CallWaker {
    wakes: Arc<Wakes>,
    slot: usize,
    is_woken: AtomicBool,
}

impl Wakes {
    pub(super) fn register(&self, connection: &Waker) {
        self.connection.register(connection);
    }

    pub(super) fn new_waker(self: &Arc<Self>, slot: usize) -> Arc<CallWaker> {
        Arc::new(CallWaker { wakes: self.clone(), slot, is_woken: AtomicBool::new(false) })
    }

    /// Swaps `slots` with the woken slots. The slots that the caller passes in are returned by the next call. This
    /// delays the first poll of a new stream by one socket read, after which most messages are complete.
    pub(super) fn swap_woken(&self, slots: &mut Vec<usize>) {
        std::mem::swap(&mut *self.woken.lock(), slots);
    }

    pub(super) fn take_consumed_bytes(&self) -> usize {
        match self.consumed_bytes.load(Ordering::Relaxed) {
            0 => 0,
            _ => self.consumed_bytes.swap(0, Ordering::Relaxed),
        }
    }
}

impl CallWaker {
    /// Call this before polling the stream, so that later events wake it again.
    pub(super) fn clear_woken(&self) {
        self.is_woken.store(false, Ordering::Release);
    }

    pub(super) fn record_consumed(&self, bytes: usize) {
        let before = self.wakes.consumed_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before < CREDIT_BYTES && before + bytes >= CREDIT_BYTES {
            self.wakes.connection.wake();
        }
    }

    pub(super) fn wake_up(&self) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.wakes.woken.lock().push(self.slot);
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
