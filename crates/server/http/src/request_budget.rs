//! Limits the total memory of partly received requests, across all listeners.
//!
//! A request that arrives in one piece is not counted, so ordinary RPCs are unaffected. Large writes are the exception:
//! they are always counted, until the write completes.

use super::status;
use quorate_threads::{Budget, Part};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep};
use tonic::Status;

/// The fixed charge for the stream and headers of an RPC whose request is incomplete.
pub const CALL_BYTES: usize = 8 * 1024;
/// Writes of at least this size are counted until they complete.
const LARGE_WRITE_BYTES: usize = 64 * 1024;
/// While the budget is more than half full, a request must deliver `PROGRESS_BYTES` within this time or be aborted. Otherwise
/// requests have no time limit, as in etcd.
const STALL_TIME: Duration = Duration::from_secs(10);
const PROGRESS_BYTES: usize = 16 * 1024;
/// When the budget is full, up to `GRACE_REQUESTS_MAX` requests of at most this size get `GRACE_TIME` to complete. An ordinary RPC whose
/// body arrives just after its headers is therefore still served.
const GRACE_BYTES: usize = CALL_BYTES + 16 * 1024;
const GRACE_TIME: Duration = Duration::from_secs(1);
const GRACE_REQUESTS_MAX: usize = 1024;

#[derive(Debug)]
pub struct RequestBudget {
    memory: Budget,
    stall_time: Duration,
    n_in_grace: AtomicUsize,
    refused: AtomicU64,
    stalled: AtomicU64,
}

impl RequestBudget {
    pub fn new(bytes_max: usize) -> Arc<RequestBudget> {
        RequestBudget::with_stall_time(bytes_max, STALL_TIME)
    }

    fn with_stall_time(bytes_max: usize, stall_time: Duration) -> Arc<RequestBudget> {
        let (memory, n_in_grace) = (Budget::new(bytes_max), AtomicUsize::new(0));
        let (refused, stalled) = (AtomicU64::new(0), AtomicU64::new(0));
        Arc::new(RequestBudget { memory, stall_time, n_in_grace, refused, stalled })
    }

    /// The bytes currently reserved.
    pub fn taken(&self) -> usize {
        self.memory.taken()
    }

    /// How many requests were rejected because the budget was full.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// How many requests were aborted because they stalled.
    pub fn stalled(&self) -> u64 {
        self.stalled.load(Ordering::Relaxed)
    }

    fn refuse(&self) -> Status {
        self.refused.fetch_add(1, Ordering::Relaxed);
        status::too_many_requests()
    }

    /// Reserves memory for a write. Returns `None` for a small one, and fails if the budget is full.
    pub fn reserve_write(self: &Arc<Self>, bytes: usize) -> Result<Option<Reservation>, Status> {
        if bytes < LARGE_WRITE_BYTES {
            return Ok(None);
        }
        self.reserve(bytes).map(Some)
    }

    /// Fails if the budget is full.
    pub fn reserve(self: &Arc<Self>, bytes: usize) -> Result<Reservation, Status> {
        let mut reservation = Reservation::new(self.clone());
        reservation.resize(bytes)?;
        Ok(reservation)
    }
}

/// A part of the budget, released on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<RequestBudget>,
    /// The reserved memory. `None` until something is reserved.
    part: Option<Part>,
    /// The timer, and the request's size when the timer was last reset.
    stall_timer: Option<(Pin<Box<Sleep>>, usize)>,
    /// Set while a request that did not fit into the budget is in its grace period (see [`GRACE_BYTES`]).
    grace: Option<GracePeriod>,
}

/// The grace period of a request that did not fit into the budget. Only a limited number can run at a time.
#[derive(Debug)]
struct GracePeriod {
    budget: Arc<RequestBudget>,
    end: Pin<Box<Sleep>>,
}

impl GracePeriod {
    fn begin(budget: &Arc<RequestBudget>) -> Option<GracePeriod> {
        let one_more = |n: usize| (n < GRACE_REQUESTS_MAX).then_some(n + 1);
        budget.n_in_grace.fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        let end = Box::pin(tokio::time::sleep(GRACE_TIME));
        Some(GracePeriod { budget: budget.clone(), end })
    }
}

impl Drop for GracePeriod {
    fn drop(&mut self) {
        self.budget.n_in_grace.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Reservation {
    pub fn new(budget: Arc<RequestBudget>) -> Reservation {
        Reservation { budget, part: None, stall_timer: None, grace: None }
    }

    /// Fails, and keeps the current size, if the budget is full.
    pub fn resize(&mut self, bytes: usize) -> Result<(), Status> {
        if self.try_resize(bytes) { Ok(()) } else { Err(self.budget.refuse()) }
    }

    fn try_resize(&mut self, bytes: usize) -> bool {
        let before = self.part.as_ref().map_or(0, Part::bytes);
        let fits = match &mut self.part {
            Some(part) => part.resize(bytes),
            None => {
                self.part = self.budget.memory.try_take(bytes);
                self.part.is_some()
            }
        };
        if !fits {
            return false;
        }
        if bytes < before {
            self.stall_timer = None;
        }
        self.grace = None;
        true
    }

    /// Waits out the grace period, if the request gets one. Then returns the rejection.
    fn poll_grace_period(&mut self, bytes: usize, cx: &mut Context<'_>) -> Poll<Status> {
        if self.grace.is_none() && bytes <= GRACE_BYTES {
            self.grace = GracePeriod::begin(&self.budget);
        }
        if bytes <= GRACE_BYTES
            && let Some(grace) = &mut self.grace
        {
            std::task::ready!(grace.end.as_mut().poll(cx));
        }
        Poll::Ready(self.budget.refuse())
    }

    /// Reserves `bytes` for a request that is waiting for more data. Ready with a status if the request must be aborted.
    pub fn poll_wait(&mut self, bytes: usize, cx: &mut Context<'_>) -> Poll<Status> {
        if !self.try_resize(bytes) {
            return self.poll_grace_period(bytes, cx);
        }
        // A stream may be idle between messages indefinitely.
        if bytes == 0 || !self.budget.memory.is_over_half() {
            self.stall_timer = None;
            return Poll::Pending;
        }
        let due = Instant::now() + self.budget.stall_time;
        match &mut self.stall_timer {
            None => self.stall_timer = Some((Box::pin(tokio::time::sleep_until(due)), bytes)),
            Some((sleep, last_size)) if bytes >= last_size.saturating_add(PROGRESS_BYTES) => {
                sleep.as_mut().reset(due);
                *last_size = bytes;
            }
            Some(_) => {}
        }
        let Some((sleep, _)) = &mut self.stall_timer else { return Poll::Pending };
        std::task::ready!(sleep.as_mut().poll(cx));
        self.budget.stalled.fetch_add(1, Ordering::Relaxed);
        Poll::Ready(status::stalled_request())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    #[test]
    fn requests_share_the_budget() {
        let budget = RequestBudget::new(100_000);
        let first = budget.reserve(60_000).unwrap();
        let mut second = budget.reserve(40_000).unwrap();
        assert!(second.resize(40_001).is_err() && budget.taken() == 100_000);
        assert!(budget.reserve_write(LARGE_WRITE_BYTES).is_err());
        assert!(budget.reserve_write(LARGE_WRITE_BYTES - 1).unwrap().is_none());
        drop(first);
        second.resize(90_000).unwrap();
        drop(second);
        assert_eq!((budget.taken(), budget.refused()), (0, 2));
    }

    /// A request in its grace period can reserve memory as it becomes free. Larger requests, and those beyond the
    /// limit, get no grace period.
    #[tokio::test]
    async fn small_requests_get_a_grace_period() {
        let budget = RequestBudget::new(100_000);
        let others = budget.reserve(100_000).unwrap();
        let mut all: Vec<Reservation> =
            (0..=GRACE_REQUESTS_MAX).map(|_| Reservation::new(budget.clone())).collect();
        let waits = async |reservation: &mut Reservation, bytes| {
            poll_fn(|cx| Poll::Ready(reservation.poll_wait(bytes, cx))).await.is_pending()
        };
        for reservation in &mut all[..GRACE_REQUESTS_MAX] {
            assert!(waits(reservation, CALL_BYTES).await);
        }
        assert!(!waits(&mut all[GRACE_REQUESTS_MAX], CALL_BYTES).await);
        assert!(!waits(&mut all[0], GRACE_BYTES + 1).await);
        drop(others);
        assert!(waits(&mut all[1], CALL_BYTES).await && all[1].grace.is_none());
        let _others = budget.reserve(100_000 - CALL_BYTES).unwrap();
        all[2].grace.as_mut().unwrap().end.as_mut().reset(Instant::now());
        // Only the timer ends this wait.
        poll_fn(|cx| all[2].poll_wait(CALL_BYTES, cx)).await;
        drop(all);
        assert_eq!((budget.n_in_grace.load(Ordering::Relaxed), budget.refused()), (0, 3));
    }

    #[tokio::test]
    async fn stalled_requests_are_aborted_under_pressure() {
        let budget = RequestBudget::with_stall_time(1 << 20, Duration::from_millis(1));
        let mut reservation = Reservation::new(budget.clone());
        let mut aborts = async |bytes, time| {
            tokio::time::timeout(time, poll_fn(|cx| reservation.poll_wait(bytes, cx))).await.is_ok()
        };
        assert!(!aborts(10, Duration::from_millis(50)).await);
        let _others = budget.reserve(600_000).unwrap();
        assert!(aborts(10, Duration::from_secs(60)).await);
        assert_eq!(budget.stalled(), 1);
        // An idle stream is never aborted, even if it stalled before.
        assert!(!aborts(0, Duration::from_millis(50)).await);
    }

    #[tokio::test]
    async fn enough_progress_resets_the_stall_timer() {
        let budget = RequestBudget::with_stall_time(1 << 20, Duration::from_secs(3600));
        let _others = budget.reserve(600_000).unwrap();
        let mut reservation = Reservation::new(budget.clone());
        let mut due = async |bytes| {
            assert!(poll_fn(|cx| Poll::Ready(reservation.poll_wait(bytes, cx))).await.is_pending());
            reservation.stall_timer.as_ref().map(|(sleep, _)| sleep.deadline()).unwrap()
        };
        let first = due(10).await;
        assert_eq!(due(PROGRESS_BYTES).await, first);
        assert!(due(PROGRESS_BYTES + 10).await > first);
    }
}
