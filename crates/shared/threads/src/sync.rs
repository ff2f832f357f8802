//! A mutex and a condition variable for long waits. In the simulator, a waiting thread parks through its scheduler.
//!
//! A mutex that only guards memory needs no wrapper. The simulator switches threads only when one parks, and no thread
//! parks while it holds such a mutex, so a simulated thread never finds it locked.

use std::task::Waker;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::scheduler::{Scheduler, simulated};

/// How often a simulated thread retries a mutex that a parked thread holds.
const LOCK_RETRY: Duration = Duration::from_millis(5);

/// A mutex that may be held while waiting for the disk. Async tasks must not lock it.
#[derive(Debug, Default)]
pub struct IoMutex<T>(Mutex<T>);

impl<T> IoMutex<T> {
    pub fn new(value: T) -> IoMutex<T> {
        IoMutex(Mutex::new(value))
    }

    /// Blocks until the mutex is free.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        if let Some(scheduler) = simulated() {
            park_while_locked(scheduler, &self.0);
        }
        self.0.lock()
    }
}

fn park_while_locked<T>(scheduler: &dyn Scheduler, mutex: &Mutex<T>) {
    while mutex.is_locked() {
        scheduler.park(Some(LOCK_RETRY));
    }
}

/// A condition variable. Waits can end spuriously, so callers check their condition in a loop.
#[derive(Debug, Default)]
pub struct Condvar {
    native: parking_lot::Condvar,
    simulated_waiters: Mutex<Vec<Waker>>,
}

impl Condvar {
    pub fn new() -> Condvar {
        Condvar::default()
    }

    /// Releases the mutex until notified.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        match simulated() {
            None => self.native.wait(guard),
            Some(scheduler) => self.park(scheduler, guard, None),
        }
    }

    /// Releases the mutex until notified or until `deadline`. Returns true if the deadline has passed.
    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Instant) -> bool {
        match simulated() {
            None => self.native.wait_until(guard, deadline.into_std()).timed_out(),
            Some(scheduler) => {
                self.park(scheduler, guard, Some(deadline - Instant::now()));
                Instant::now() >= deadline
            }
        }
    }

    /// Wakes at least one waiter, if there is one.
    pub fn notify_one(&self) {
        match simulated() {
            None => drop(self.native.notify_one()),
            Some(_) => self.notify_all(),
        }
    }

    /// Wakes all waiters.
    pub fn notify_all(&self) {
        match simulated() {
            None => drop(self.native.notify_all()),
            Some(_) => self.simulated_waiters.lock().drain(..).for_each(Waker::wake),
        }
    }

    fn park<T>(
        &self,
        scheduler: &dyn Scheduler,
        guard: &mut MutexGuard<'_, T>,
        timeout: Option<Duration>,
    ) {
        let (mutex, waker) = (MutexGuard::mutex(guard), scheduler.waker());
        self.simulated_waiters.lock().push(waker.clone());
        MutexGuard::unlocked(guard, || {
            scheduler.park(timeout);
            park_while_locked(scheduler, mutex);
        });
        self.simulated_waiters.lock().retain(|waiter| !waiter.will_wake(&waker));
    }
}
