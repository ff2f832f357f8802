//! Decides when a leader's disk has been slower than its followers' for long enough to transfer leadership.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Number of recent WAL syncs whose median represents a disk's speed.
const SAMPLES: usize = 16;
/// A disk that syncs faster than this never triggers a transfer, however fast the other disks are.
const SLOW_SYNC: Duration = Duration::from_millis(20);
/// How many times slower than a follower the leader must be.
const SLOWER_BY: u32 = 4;
/// Number of election timeouts for which the leader must stay slower.
const SLOWER_FOR_ELECTIONS: u32 = 10;
/// Number of election timeouts before a member may again transfer leadership because its disk is slow. The delay
/// doubles with each transfer. Without it, leadership would rotate forever if the slowness comes from the leader's load
/// and not from its disk.
const COOLDOWN_ELECTIONS: u32 = 600;
const COOLDOWN_DOUBLINGS_MAX: u32 = 7;

/// Durations of the most recent WAL syncs.
#[derive(Clone, Debug, Default)]
pub(crate) struct SyncTimes {
    recent: VecDeque<Duration>,
    n_syncs: usize,
}

impl SyncTimes {
    pub(crate) fn record(&mut self, took: Duration) {
        if self.recent.len() == SAMPLES {
            self.recent.pop_front();
        }
        self.recent.push_back(took);
        self.n_syncs += 1;
    }

    /// `None` until there are enough samples.
    pub(crate) fn median(&self) -> Option<Duration> {
        let mut sorted = Vec::from(self.recent.clone());
        sorted.sort_unstable();
        (sorted.len() == SAMPLES).then(|| sorted[SAMPLES / 2])
    }

    /// The sync time below which a follower counts as much faster; `None` if this disk is not slow.
    pub(super) fn faster_threshold(&self) -> Option<Duration> {
        self.median().filter(|median| *median >= SLOW_SYNC).map(|median| median / SLOWER_BY)
    }
}

/// Limits how often leadership is transferred away from a slow disk.
pub(super) struct Damping {
    election: Duration,
    /// When the leader was first seen to be slower, and its number of syncs at that time.
    slower_since: Option<(Instant, usize)>,
    cooldown_until: Option<Instant>,
    transfers: u32,
}

impl Damping {
    pub(super) fn new(election: Duration) -> Damping {
        Damping { election, slower_since: None, cooldown_until: None, transfers: 0 }
    }

    /// Records one comparison with the followers. Returns true if leadership should be transferred now.
    pub(super) fn observe(&mut self, now: Instant, own: &SyncTimes, is_slower: bool) -> bool {
        if !is_slower {
            self.slower_since = None;
            return false;
        }
        let (since, n_syncs_then) = *self.slower_since.get_or_insert((now, own.n_syncs));
        // Also require new syncs, because an idle member keeps its old samples, and those do not show the disk's
        // current speed.
        let is_persistent = now - since >= SLOWER_FOR_ELECTIONS * self.election
            && own.n_syncs - n_syncs_then >= SAMPLES;
        if !is_persistent || self.cooldown_until.is_some_and(|until| now < until) {
            return false;
        }
        let cooldown = COOLDOWN_ELECTIONS << self.transfers.min(COOLDOWN_DOUBLINGS_MAX);
        self.cooldown_until = Some(now + cooldown * self.election);
        self.transfers += 1;
        self.slower_since = None;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Simulates a leader, and returns the times (in seconds) at which it transfers leadership. The inputs are its
    /// syncs per second, and whether it is slower in each second.
    fn transfers(seconds: u32, syncs: usize, is_slower: impl Fn(u32) -> bool) -> Vec<u32> {
        let (start, mut times) = (Instant::now(), SyncTimes::default());
        let mut damping = Damping::new(SECOND);
        let transfers = (0..seconds).filter(|second| {
            (0..syncs).for_each(|_| times.record(SLOW_SYNC));
            damping.observe(start + *second * SECOND, &times, is_slower(*second))
        });
        transfers.collect()
    }

    #[test]
    fn transfers_for_slowness_become_rarer() {
        assert_eq!(transfers(5000, 10, |_| true), [10, 610, 1810, 4210]);
    }

    #[test]
    fn intermittent_or_idle_slowness_causes_no_transfer() {
        assert_eq!(transfers(100, 10, |second| second % 9 != 0), [0; 0]);
        assert_eq!(transfers(100, 0, |_| true), [0; 0]);
    }

    #[test]
    fn a_few_slow_syncs_do_not_make_a_slow_disk() {
        let mut times = SyncTimes::default();
        (0..9).for_each(|_| times.record(Duration::from_millis(1)));
        (0..7).for_each(|_| times.record(SECOND));
        assert_eq!(times.faster_threshold(), None);
        times.record(SECOND);
        assert_eq!(times.faster_threshold(), Some(SECOND / 4));
    }
}
