//! Schedules batches of requests that each wait for a round trip to other members.
//!
//! One round at a time makes the largest batches, but a request that just misses a round waits for two. Between nearby
//! members that costs nothing. Between distant ones, one client's requests would double everyone else's latency, so a
//! slow round lets the next one start.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use tokio::time::{Instant, sleep_until};

/// How long a round holds up the next one.
const OVERLAP_AFTER: Duration = Duration::from_millis(2);
/// Maximum number of rounds in flight.
const ROUNDS_MAX: usize = 32;

/// The rounds in flight. They make progress only while [`Rounds::finished`] is polled.
pub struct Rounds<F: Future> {
    running: FuturesOrdered<F>,
    last_start: Instant,
}

impl<F: Future> Default for Rounds<F> {
    fn default() -> Self {
        Rounds { running: FuturesOrdered::new(), last_start: Instant::now() }
    }
}

impl<F: Future> Rounds<F> {
    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Waits until another round may start. The future is outdated once a round has started or finished.
    pub fn turn(&self) -> impl Future<Output = ()> + use<F> {
        let (n_running, last_start) = (self.running.len(), self.last_start);
        async move {
            match n_running {
                0 => {}
                1..ROUNDS_MAX => sleep_until(last_start + OVERLAP_AFTER).await,
                _ => std::future::pending().await,
            }
        }
    }

    pub fn start(&mut self, round: F) {
        self.last_start = Instant::now();
        self.running.push_back(round);
    }

    /// Waits for the result of the oldest round. Returns `None` if there is none. Cancelling it loses nothing.
    pub async fn finished(&mut self) -> Option<F::Output> {
        self.running.next().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use tokio::time::{sleep, timeout};

    #[tokio::test(start_paused = true)]
    async fn slow_rounds_overlap_up_to_a_limit() {
        let (mut rounds, start) = (Rounds::default(), Instant::now());
        for number in 0..ROUNDS_MAX as u32 {
            rounds.turn().await;
            assert_eq!(start.elapsed(), number * OVERLAP_AFTER);
            // Later rounds end sooner.
            rounds.start(sleep(Duration::from_secs(60) / (number + 1)).map(move |()| number));
        }
        assert!(timeout(Duration::from_secs(1), rounds.turn()).await.is_err());
        assert_eq!(rounds.finished().await, Some(0));
        assert_eq!(rounds.turn().now_or_never(), Some(()));
    }
}
