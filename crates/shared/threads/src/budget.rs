//! A memory limit shared by many consumers, each of which reserves a [`Part`] of it.
//!
//! The budget only does the accounting. Its owner decides what happens when it runs out: reject a request, drop a response, or
//! leave watch events in the history.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Clones share the same budget.
#[derive(Clone, Debug)]
pub struct Budget {
    /// One permit per byte.
    free: Arc<Semaphore>,
    bytes_max: usize,
}

/// A reservation, released on drop.
#[derive(Debug)]
pub struct Part {
    permit: OwnedSemaphorePermit,
}

impl Budget {
    /// The limit is at least one byte.
    pub fn new(bytes_max: usize) -> Budget {
        let bytes_max = bytes_max.clamp(1, Semaphore::MAX_PERMITS);
        Budget { free: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    /// The bytes currently reserved.
    pub fn taken(&self) -> usize {
        self.bytes_max - self.free.available_permits()
    }

    pub fn is_exhausted(&self) -> bool {
        self.free.available_permits() == 0
    }

    /// Whether more than half is reserved.
    pub fn is_over_half(&self) -> bool {
        self.taken() > self.bytes_max / 2
    }

    /// Reserves `bytes` if they are available now and no other caller is waiting.
    pub fn try_take(&self, bytes: usize) -> Option<Part> {
        let bytes = u32::try_from(bytes).ok()?;
        let permit = self.free.clone().try_acquire_many_owned(bytes).ok()?;
        Some(Part { permit })
    }

    /// Reserves up to `bytes`. Returns `None` if the budget is exhausted.
    pub fn take_up_to(&self, bytes: usize) -> Option<Part> {
        loop {
            let left = self.free.available_permits().min(bytes);
            if left == 0 {
                return None;
            }
            // This fails if another thread has reserved the bytes in the meantime. The loop then tries again.
            if let Some(part) = self.try_take(left) {
                return Some(part);
            }
        }
    }

    /// Waits for `bytes` in FIFO order. A request above the limit reserves the whole budget.
    pub async fn take(&self, bytes: usize) -> Part {
        let bytes = u32::try_from(bytes.min(self.bytes_max)).unwrap_or(u32::MAX);
        loop {
            // The semaphore is never closed.
            if let Ok(permit) = self.free.clone().acquire_many_owned(bytes).await {
                return Part { permit };
            }
        }
    }
}

impl Part {
    pub fn bytes(&self) -> usize {
        self.permit.num_permits()
    }

    /// Returns false, and keeps the current size, if there is no room to grow.
    pub fn resize(&mut self, bytes: usize) -> bool {
        let now = self.bytes();
        if bytes < now {
            drop(self.permit.split(now - bytes));
            return true;
        }
        let Ok(more) = u32::try_from(bytes - now) else { return false };
        let free = Arc::clone(self.permit.semaphore());
        let Ok(permit) = free.try_acquire_many_owned(more) else { return false };
        self.permit.merge(permit);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn reservations_are_released_on_shrink_and_drop() {
        let budget = Budget::new(100);
        let mut first = budget.try_take(60).unwrap();
        assert!(budget.try_take(41).is_none() && !first.resize(101));
        assert!(first.resize(100) && budget.is_exhausted() && budget.is_over_half());
        assert!(budget.take_up_to(1).is_none());
        assert!(first.resize(50) && !budget.is_over_half());
        let rest = budget.take_up_to(70).unwrap();
        assert_eq!((rest.bytes(), budget.taken()), (50, 100));
        drop((first, rest));
        assert_eq!(budget.taken(), 0);
    }

    #[tokio::test]
    async fn small_requests_do_not_starve_a_large_one() {
        let budget = Budget::new(100);
        let first = budget.try_take(10).unwrap();
        let (one, other) = (budget.clone(), budget.clone());
        let large = tokio::spawn(async move { one.take(1000).await.bytes() });
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert!(budget.try_take(1).is_none());
        let small = tokio::spawn(async move { other.take(1).await.bytes() });
        drop(first);
        assert_eq!((large.await.unwrap(), small.await.unwrap()), (100, 1));
    }
}
