//! Memory that many share: how much there is, who has which part of it, and who waits for one.
//!
//! What happens to those who wait, and to those who keep their part for too long, is up to whoever has the budget: requests that are
//! refused, answers that are dropped and events that stay in the history differ in that, and in nothing else.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A budget. Clones are the same one.
#[derive(Clone, Debug)]
pub struct Budget {
    /// A permit is a byte.
    free: Arc<Semaphore>,
    bytes_max: usize,
}

/// A part of a budget; it goes back when this is dropped.
#[derive(Debug)]
pub struct Part {
    permit: OwnedSemaphorePermit,
}

impl Budget {
    /// A budget of so many bytes, of at least one.
    pub fn new(bytes_max: usize) -> Budget {
        let bytes_max = bytes_max.clamp(1, Semaphore::MAX_PERMITS);
        Budget { free: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    /// Bytes that are taken now.
    pub fn taken(&self) -> usize {
        self.bytes_max - self.free.available_permits()
    }

    /// Whether nothing is left.
    pub fn is_spent(&self) -> bool {
        self.free.available_permits() == 0
    }

    /// Whether more than half is taken.
    pub fn is_pressed(&self) -> bool {
        self.taken() > self.bytes_max / 2
    }

    /// A part, if it is there at once and nobody waits for one.
    pub fn try_take(&self, bytes: usize) -> Option<Part> {
        let bytes = u32::try_from(bytes).ok()?;
        let permit = self.free.clone().try_acquire_many_owned(bytes).ok()?;
        Some(Part { permit })
    }

    /// A part, or all that is left where that is less; nothing where nothing is.
    pub fn take_what_is_left(&self, bytes: usize) -> Option<Part> {
        loop {
            let left = self.free.available_permits().min(bytes);
            if left == 0 {
                return None;
            }
            // Somebody else may have been faster.
            if let Some(part) = self.try_take(left) {
                return Some(part);
            }
        }
    }

    /// Waits for a part, in the order of asking. Who wants more than there is gets all of it.
    pub async fn take(&self, bytes: usize) -> Part {
        let bytes = u32::try_from(bytes.min(self.bytes_max)).unwrap_or(u32::MAX);
        loop {
            // It is never closed.
            if let Ok(permit) = self.free.clone().acquire_many_owned(bytes).await {
                return Part { permit };
            }
        }
    }
}

impl Part {
    /// Its size in bytes.
    pub fn bytes(&self) -> usize {
        self.permit.num_permits()
    }

    /// Makes it larger or smaller. False, and nothing has changed, where there is no room.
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

    /// What is taken is missing to others until it goes back, whole or in part.
    #[test]
    fn parts_go_back() {
        let budget = Budget::new(100);
        let mut first = budget.try_take(60).unwrap();
        assert!(budget.try_take(41).is_none() && !first.resize(101));
        assert!(first.resize(100) && budget.is_spent() && budget.is_pressed());
        assert!(budget.take_what_is_left(1).is_none());
        assert!(first.resize(50) && !budget.is_pressed());
        let rest = budget.take_what_is_left(70).unwrap();
        assert_eq!((rest.bytes(), budget.taken()), (50, 100));
        drop((first, rest));
        assert_eq!(budget.taken(), 0);
    }

    /// Who asks for much is not passed over for ever by those who ask for little.
    #[tokio::test]
    async fn waiting_has_its_order() {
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
