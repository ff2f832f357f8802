//! Spaces out the requests of scans, so that a slow cluster has time for its other clients.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

/// A member that responds within this time is not busy.
const FAST: Duration = Duration::from_millis(100);

/// Runs one request at a time, and follows a slow one with a pause of the same length. Scans therefore occupy a slow
/// member for at most half of the time. Clones share their turns.
#[derive(Clone, Debug, Default)]
pub struct Pacer {
    resume_at: Arc<Mutex<Option<Instant>>>,
}

/// The right to send requests. Their pauses add up, and follow the last one.
pub struct Turn {
    resume_at: OwnedMutexGuard<Option<Instant>>,
    pause: Duration,
}

impl Pacer {
    pub async fn turn(&self) -> Turn {
        let resume_at = self.resume_at.clone().lock_owned().await;
        if let Some(at) = *resume_at {
            tokio::time::sleep_until(at).await;
        }
        Turn { resume_at, pause: Duration::ZERO }
    }

    /// Waits for its turn, and runs `request`.
    pub fn run<T>(&self, request: impl Future<Output = T>) -> impl Future<Output = T> {
        // An RPC's future has kilobytes, and an `async fn` would hold it twice.
        let request = Box::pin(request);
        async move { self.turn().await.run(request).await }
    }
}

impl Turn {
    /// Failures count too, because a timeout is the slowest response.
    pub async fn run<T>(&mut self, request: impl Future<Output = T>) -> T {
        let started = Instant::now();
        let outcome = request.await;
        let took = started.elapsed();
        if took > FAST {
            self.pause += took;
        }
        *self.resume_at = (!self.pause.is_zero()).then(|| Instant::now() + self.pause);
        outcome
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_pauses_of_a_turn_follow_its_last_request() {
        let pacer = Pacer::default();
        let started = Instant::now();
        let mut turn = pacer.turn().await;
        for took in [2 * FAST, FAST, 3 * FAST] {
            turn.run(sleep(took)).await;
        }
        assert_eq!(started.elapsed(), 6 * FAST);
        drop(turn);
        pacer.run(async {}).await;
        assert_eq!(started.elapsed(), 11 * FAST);
    }
}
