//! Measures how long a member waits for the other members, from the probes that are sent anyway.
//!
//! A linearizable read on a follower makes one round trip to the leader, and the leader makes one to a quorum. A Status
//! request involves no other member, so the difference between the two latencies is the time spent between members. The
//! fastest of several probes is used, because load only ever adds time.
//!
//! etcd's round-trip metric cannot show the current latency: it is cumulative since startup, and is updated every 30 s.

use std::collections::VecDeque;
use std::time::Duration;

use super::recurring::REPEATS;
use super::value::NO_RESPONSE_YET;

const SAMPLES_MAX: usize = 8;

/// A slow result needs this many reads, so that a short pause is not mistaken for distance.
const SAMPLES_TO_CONFIRM: usize = 4;

/// A result below this is accepted from a single read.
const FAST: Duration = Duration::from_millis(25);

#[derive(Debug, Default)]
pub(super) struct ConsensusTimer {
    reads: VecDeque<Duration>,
    statuses: VecDeque<Duration>,
}

impl ConsensusTimer {
    pub(super) fn note_read(&mut self, took: Duration) {
        push(&mut self.reads, took);
    }

    pub(super) fn note_status(&mut self, took: Duration) {
        push(&mut self.statuses, took);
    }

    /// The fastest of the latest `REPEATS` reads. Zero with fewer samples.
    pub(super) fn recurring_read(&self) -> Duration {
        let latest = self.reads.iter().rev().take(REPEATS).min();
        latest.copied().filter(|_| self.reads.len() >= REPEATS).unwrap_or_default()
    }

    /// # Errors
    /// More samples are needed.
    pub(super) fn delay(&self) -> Result<Duration, String> {
        let fastest = self.reads.iter().min().zip(self.statuses.iter().min());
        let delay = fastest.map(|(read, status)| read.saturating_sub(*status));
        let is_confirmed =
            |delay: &Duration| *delay < FAST || self.reads.len() >= SAMPLES_TO_CONFIRM;
        delay.filter(is_confirmed).ok_or_else(|| NO_RESPONSE_YET.into())
    }
}

fn push(samples: &mut VecDeque<Duration>, took: Duration) {
    samples.push_back(took);
    if samples.len() > SAMPLES_MAX {
        samples.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The delay in milliseconds, for a member that is 40 ms away from this host.
    fn delay(reads: &[u64]) -> Option<u128> {
        let mut timer = ConsensusTimer::default();
        for read in reads {
            timer.note_status(Duration::from_millis(40));
            timer.note_read(Duration::from_millis(*read));
        }
        timer.delay().ok().map(|delay| delay.as_millis())
    }

    #[test]
    fn only_a_lasting_delay_counts() {
        assert_eq!(delay(&[42]), Some(2));
        assert_eq!(delay(&[900, 900]), None);
        assert_eq!(delay(&[900, 900, 41, 900]), Some(1));
        assert_eq!(delay(&[41, 190, 180, 190, 190, 190, 190, 190, 190]), Some(140));
    }
}
