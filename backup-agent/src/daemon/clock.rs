//! Waits for a wall-clock time, even if the clock is adjusted during the wait.

use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use tokio_util::sync::CancellationToken;

/// The clock is checked at least this often, because it may be adjusted or the host suspended.
const SLEEP_MAX: Duration = Duration::from_secs(20);
/// A backward jump larger than this means that the clock was wrong, so all times that were computed
/// from it are wrong too.
const BACKWARD_JUMP_MIN: SignedDuration = SignedDuration::from_mins(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WakeReason {
    Due,
    ClockJumpedBack,
    PolicyChanged,
    Stopped,
}

/// Waits until the clock shows `at`.
pub(super) async fn wait_until(at: Timestamp, stop: &CancellationToken) -> WakeReason {
    loop {
        let (now, began) = (Timestamp::now(), Instant::now());
        let left = Duration::try_from(at.duration_since(now)).unwrap_or_default();
        if stop.is_cancelled() {
            return WakeReason::Stopped;
        }
        if left.is_zero() {
            return WakeReason::Due;
        }
        tokio::select! {
            () = stop.cancelled() => return WakeReason::Stopped,
            () = tokio::time::sleep(left.min(SLEEP_MAX)) => {}
        }
        if is_backward_jump(now, began.elapsed(), Timestamp::now()) {
            return WakeReason::ClockJumpedBack;
        }
    }
}

fn is_backward_jump(then: Timestamp, passed: Duration, now: Timestamp) -> bool {
    let passed = SignedDuration::try_from(passed).unwrap_or(SignedDuration::MAX);
    passed - now.duration_since(then) > BACKWARD_JUMP_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Small corrections and forward jumps are ignored.
    #[test]
    fn a_backward_clock_jump_is_detected() {
        let then: Timestamp = "2026-06-01T12:00:00Z".parse().expect("a time");
        let passed = Duration::from_secs(20);
        let is_back =
            |seconds| is_backward_jump(then, passed, then + SignedDuration::from_secs(seconds));
        assert!(!is_back(20) && !is_back(0) && !is_back(86_400));
        assert!(is_back(-41) && is_back(-30 * 86_400));
    }
}
