//! Polls until a condition holds: [`until`] in async tests, and [`block_until`] in the others.
//!
//! An attempt returns a `bool`, an `Option` or a `Result`. On timeout, the panic names what was awaited and shows the last `Err`.

use std::fmt::Display;
use std::time::{Duration, Instant};

use anyhow::Context;

/// How long an async attempt may run past the limit before it counts as hung.
const OVERRUN_MAX: Duration = Duration::from_secs(60);
/// Long enough for several restarts of a pod on a busy host. Most attempts start a process, so polling faster would slow
/// down what is being waited for.
const ON_HOSTS: Polling = Polling::secs(180).every_ms(500);

/// A time limit, and the pause between attempts. A plain `Duration` is a limit with pauses of 20 ms.
#[derive(Clone, Copy)]
pub struct Polling {
    limit: Duration,
    pause: Duration,
}

impl Polling {
    pub const fn new(limit: Duration) -> Self {
        Self { limit, pause: Duration::from_millis(20) }
    }

    pub const fn secs(limit: u64) -> Self {
        Self::new(Duration::from_secs(limit))
    }

    pub const fn every_ms(self, pause: u64) -> Self {
        Self { pause: Duration::from_millis(pause), ..self }
    }

    fn retry<T, E>(self, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        let start = Instant::now();
        loop {
            let result = attempt();
            if result.is_ok() || start.elapsed() >= self.limit {
                return result;
            }
            std::thread::sleep(self.pause);
        }
    }

    #[track_caller]
    fn fail(self, what: &str, last: &str) -> ! {
        panic!("timed out after {:?} waiting for {what}\n{last}", self.limit)
    }
}

impl From<Duration> for Polling {
    fn from(limit: Duration) -> Self {
        Self::new(limit)
    }
}

/// The result of one attempt.
pub trait Outcome {
    type Value;

    /// The awaited value, or what was observed instead.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Outcome for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        require(self, String::new())
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Outcome for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| format!("{error:#}"))
    }
}

/// An outcome that shows `observed` if the condition never holds.
pub fn require<E>(condition: bool, observed: E) -> Result<(), E> {
    if condition { Ok(()) } else { Err(observed) }
}

/// Repeats `attempt` until it succeeds, and panics at the limit. `what` completes "waiting for".
pub async fn until<O: Outcome>(
    what: &str,
    polling: impl Into<Polling>,
    mut attempt: impl AsyncFnMut() -> O,
) -> O::Value {
    let polling = polling.into();
    let deadline = tokio::time::Instant::now() + polling.limit;
    loop {
        let outcome = tokio::time::timeout_at(deadline + OVERRUN_MAX, attempt()).await;
        match outcome.map_or_else(|_| Err("the last attempt hung".to_owned()), O::into_result) {
            Ok(value) => return value,
            Err(last) if tokio::time::Instant::now() >= deadline => polling.fail(what, &last),
            Err(_) => {}
        }
        tokio::time::sleep(polling.pause).await;
    }
}

/// Like [`until`], but blocks the thread.
#[track_caller]
pub fn block_until<O: Outcome>(
    what: &str,
    polling: impl Into<Polling>,
    mut attempt: impl FnMut() -> O,
) -> O::Value {
    let polling = polling.into();
    match polling.retry(|| attempt().into_result()) {
        Ok(value) => value,
        Err(last) => polling.fail(what, &last),
    }
}

/// Like [`block_until`], for scenarios on test hosts, which return errors. It gives up after three minutes.
pub fn wait_for<T>(what: &str, attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    ON_HOSTS.retry(attempt).with_context(|| format!("timed out waiting for {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "waiting for a leader\nterm 7")]
    fn a_blocking_timeout_shows_the_last_observation() {
        block_until("a leader", Duration::from_millis(30), || require(false, "term 7"));
    }

    #[tokio::test]
    #[should_panic(expected = "waiting for a leader\nterm 7")]
    async fn an_async_timeout_shows_the_last_observation() {
        until("a leader", Duration::from_millis(30), async || require(false, "term 7")).await;
    }
}
