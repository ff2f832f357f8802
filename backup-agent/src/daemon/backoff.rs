//! Decides how long the scheduler waits before it retries a failed backup.

use jiff::SignedDuration;
use tokio::sync::watch;

use super::election::Decision;
use super::probe::Reachability;

/// Initial retry delay. It doubles after each failure.
const RETRY_PAUSE: SignedDuration = SignedDuration::from_secs(60);
/// Longest pause after a failure.
const RETRY_PAUSE_MAX: SignedDuration = SignedDuration::from_mins(15);

pub(super) fn retry_pause(n_failures: u32) -> SignedDuration {
    let doubled = RETRY_PAUSE * 2_i32.pow(n_failures.saturating_sub(1).min(8));
    doubled.min(RETRY_PAUSE_MAX)
}

/// Completes when the cluster regains its quorum, because the backoff that an outage has built up
/// should not outlast it. A flapping cluster still gets the initial pause.
pub(super) async fn outage_ends(mut decisions: watch::Receiver<Decision>) {
    // The pause starts now, and runs during the outage.
    let pause = tokio::time::sleep(RETRY_PAUSE.unsigned_abs());
    let mut wait_for_quorum = async |has_quorum: bool| {
        let is_wanted = |now: &Decision| (now.reach == Reachability::Quorum) == has_quorum;
        if decisions.wait_for(is_wanted).await.is_err() {
            std::future::pending::<()>().await;
        }
    };
    wait_for_quorum(false).await;
    pause.await;
    wait_for_quorum(true).await;
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::daemon::status_file::Role;

    #[test]
    fn retry_backoff_doubles_up_to_a_limit() {
        let pauses: Vec<_> = [1, 2, 3, 5, 50].map(|n| retry_pause(n).as_secs()).to_vec();
        assert_eq!(pauses, [60, 120, 240, 900, 900]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_retry_follows_the_end_of_an_outage() {
        for (outage, expected) in [(0, None), (5, Some(60)), (200, Some(200))] {
            let decision = |reach| Decision { reach, ..Decision::new(Role::Active) };
            let (sender, receiver) = watch::channel(decision(Reachability::Quorum));
            let start = tokio::time::Instant::now();
            let retry = tokio::time::timeout(Duration::from_secs(900), outage_ends(receiver));
            let cluster = async {
                if outage > 0 {
                    sender.send_replace(decision(Reachability::Nothing));
                    tokio::time::sleep(Duration::from_secs(outage)).await;
                    sender.send_replace(decision(Reachability::Quorum));
                }
            };
            let (retried, ()) = tokio::join!(retry, cluster);
            assert_eq!(retried.ok().map(|()| start.elapsed().as_secs()), expected);
        }
    }
}
