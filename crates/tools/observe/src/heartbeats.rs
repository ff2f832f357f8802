//! Counts how many of an etcd member's peer connections still deliver data.
//!
//! etcd reports a peer as active for minutes after it has hung, or after the network has begun to drop its packets.
//! Two followers exchange only link heartbeats, and etcd counts those of all peers together, as received from
//! member ID 0. Their rate shows how many peers are sending, but not which.

use std::collections::VecDeque;
use std::time::Duration;

use super::observation::StatusReply;
use super::{MemberId, Scrape};

/// Each peer sends one heartbeat on each of its two streams, at a third of the default `--raft-read-timeout`.
const PERIOD: Duration = Duration::from_millis(1_667);
const STREAMS: f64 = 2.0;

/// The allowance for late heartbeats, unless a scrape took longer.
const JITTER: Duration = Duration::from_millis(150);

/// Long enough to tell seven senders from eight.
const WINDOW: Duration = Duration::from_secs(12);

/// After this long, heartbeats that are still missing are not just late. Telling N senders from
/// N - 1 can take N periods, and a one-shot check has time for four.
pub(super) fn conclusive_after(n_members: usize) -> Duration {
    if n_members < 5 { Duration::from_secs(6) } else { PERIOD * 4 + JITTER }
}

#[derive(Debug)]
struct Sample {
    at: Duration,
    /// How much earlier `bytes` may have been counted.
    slack: Duration,
    bytes: f64,
}

#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    /// The heartbeat byte counter at each recent scrape.
    samples: VecDeque<Sample>,
    n_active: usize,
}

impl Heartbeats {
    pub(super) fn note_scrape(&mut self, at: Duration, scrape: &Scrape) {
        let counter = scrape.peers.iter().find(|peer| peer.id == MemberId(0));
        let bytes = counter.and_then(|peer| peer.received).unwrap_or_default();
        // Quorate pings its peers, so a peer that it reports as active needs no check.
        let active = scrape.peers.iter().filter(|peer| peer.is_active == Some(true));
        let n_active = if scrape.runs_quorate { 0 } else { active.count() };
        if n_active != self.n_active || self.samples.back().is_some_and(|last| bytes < last.bytes) {
            self.samples.clear();
        }
        self.n_active = n_active;
        self.samples.push_back(Sample { at, slack: scrape.took.max(JITTER), bytes });
        while self.samples.get(1).is_some_and(|second| at.saturating_sub(second.at) >= WINDOW) {
            self.samples.pop_front();
        }
    }

    /// How many of the peers reported as active may be silent, because too few heartbeats have arrived. `status` is the
    /// member's own, and gives the etcd version.
    pub(super) fn n_unproven(&self, status: Option<&StatusReply>) -> usize {
        self.n_active.saturating_sub(self.n_senders(status))
    }

    /// How many peers are certainly sending, whether or not they are reported as active.
    pub(super) fn n_senders(&self, status: Option<&StatusReply>) -> usize {
        let Some(last) = self.samples.back() else { return 0 };
        // The fewest peers that could have sent the bytes received since `first`.
        let n_senders = |first: &Sample| {
            let window = last.at.checked_sub(first.at).filter(|window| *window >= PERIOD)?;
            let periods = (window + first.slack).div_duration_f64(PERIOD).ceil();
            let max_per_peer = periods * STREAMS * heartbeat_bytes(status);
            Some(((last.bytes - first.bytes) / max_per_peer).ceil() as usize)
        };
        // Each window gives a lower bound. It is tightest just below a multiple of the period.
        self.samples.iter().filter_map(n_senders).max().unwrap_or(0)
    }
}

/// The encoded size of an empty Raft message.
fn heartbeat_bytes(status: Option<&StatusReply>) -> f64 {
    match status.and_then(|status| status.version.split('.').nth(1)) {
        Some("3" | "4" | "5") => 30.0,
        Some("6") => 20.0,
        _ => 2.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assemble_tests::status;

    /// Two peers are reported as active, and this many bytes of heartbeats arrive in 4.2 s.
    fn n_unproven(bytes: u32, took: Duration) -> usize {
        let mut heartbeats = Heartbeats::default();
        for (millis, bytes) in [(0, 0), (4_200, bytes)] {
            let page = format!(
                "etcd_network_active_peers{{Remote=\"a\"}} 1\netcd_network_active_peers{{Remote=\"b\"}} 1\n\
                 etcd_network_peer_received_bytes_total{{From=\"0\"}} {bytes}"
            );
            let scrape = Scrape { took, ..Scrape::parse(&page) };
            heartbeats.note_scrape(Duration::from_millis(millis), &scrape);
        }
        heartbeats.n_unproven(Some(&StatusReply { version: "3.5.1".into(), ..status(1) }))
    }

    #[test]
    fn one_peer_cannot_pass_for_two() {
        let after = |took| [0, 120, 180, 240, 360].map(|bytes| n_unproven(bytes, took));
        assert_eq!(after(Duration::ZERO), [2, 1, 1, 0, 0]);
        assert_eq!(after(Duration::from_secs(1)), [2, 1, 1, 1, 0], "a slow scrape spans more time");
    }

    /// Members that started together send in step, which is the hardest case.
    #[test]
    fn four_peers_are_proven_in_time_at_any_phase() {
        let status = StatusReply { version: "3.5.1".into(), ..status(1) };
        let active = |id| format!("etcd_network_active_peers{{Remote=\"{id}\"}} 1\n");
        let page = [1, 2, 3, 4].map(active).concat()
            + "etcd_network_peer_received_bytes_total{From=\"0\"}";
        for phase in (0..PERIOD.as_millis()).step_by(50) {
            let mut heartbeats = Heartbeats::default();
            for at in (0..20).step_by(2).map(Duration::from_secs) {
                let bytes = (at.as_millis() + phase) / PERIOD.as_millis() * 4 * 2 * 30;
                heartbeats.note_scrape(at, &Scrape::parse(&format!("{page} {bytes}")));
                let is_proven = heartbeats.n_unproven(Some(&status)) == 0;
                assert!(is_proven || at < conclusive_after(5), "phase {phase}, at {at:?}");
            }
        }
    }
}
