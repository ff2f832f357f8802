//! Turns successive samples of the load counters into rates.
//!
//! *Own* requests are the ones that this process sent. They are subtracted from the per-method rates.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::counters::MethodCounters;
use super::own::INSPECTION_METHODS;
use super::{LeaseLoad, LoadCounters, MemberLoad, MethodLoad, PeerRoundTrip, not_recorded};
use crate::{MemberId, Scrape, Value};

/// Long enough to include a large read that is repeated every few seconds.
const WINDOW: Duration = Duration::from_secs(10);

/// Samples that are closer together than this give erratic rates.
const WINDOW_MIN: Duration = Duration::from_secs(1);

/// How long peak byte rates and CPU samples are kept. This matches the window of the disk latency percentiles.
const PEAK_WINDOW: Duration = Duration::from_secs(60);

/// etcd and Quorate send snapshots in chunks of this size.
const SNAPSHOT_CHUNK_BYTES: f64 = 32.0 * 1024.0;

/// A floor for the estimated size of a key and its value. The estimate is the mean size of a put.
const KEY_VALUE_BYTES_MIN: f64 = 1024.0;

const WAITING: &str = "waiting for a second sample";

/// The recent samples of one endpoint.
#[derive(Debug, Default)]
pub struct LoadWindow {
    samples: VecDeque<Sample>,
    round_trips: BTreeMap<MemberId, f64>,
    /// The byte rates of the last minute.
    peaks: VecDeque<(Duration, f64)>,
    slow_watchers_since: Option<Duration>,
    /// Computed once per sample, because snapshots are assembled more often.
    latest: Option<MemberLoad>,
}

#[derive(Debug)]
struct Sample {
    at: Duration,
    process_start: Option<f64>,
    counters: LoadCounters,
}

impl LoadWindow {
    /// Adds a sample. A restart of the member clears the window.
    pub(crate) fn note_scrape(&mut self, at: Duration, scrape: &Scrape) {
        let Some(counters) = scrape.load.as_deref().cloned() else { return };
        let sample = Sample { at, process_start: scrape.started, counters };
        if self.samples.back().is_some_and(|last| is_reset(last, &sample)) {
            *self = Self::default();
        }
        self.note_round_trips(&sample.counters);
        let has_slow_watchers = sample.counters.slow_watchers.is_some_and(|count| count > 0.0);
        self.slow_watchers_since =
            self.slow_watchers_since.or(Some(at)).filter(|_| has_slow_watchers);
        self.samples.push_back(sample);
        while self.samples.len() > 2 && at.saturating_sub(self.samples[1].at) >= WINDOW {
            self.samples.pop_front();
        }
        self.latest = self.rates();
        if let Some(load) = &mut self.latest {
            let rates = [load.response_bytes_per_second, load.written_bytes_per_second];
            self.peaks.push_back((at, rates.into_iter().flatten().fold(0.0, f64::max)));
            self.peaks.retain(|(then, _)| at.saturating_sub(*then) <= PEAK_WINDOW);
            load.peak_bytes_per_second = self.peaks.iter().map(|peak| peak.1).fold(0.0, f64::max);
        }
    }

    /// The load as of `scrape`, the latest one. The error is a lower-case reason why it is unknown.
    pub(crate) fn load(&self, scrape: &Scrape) -> Result<MemberLoad, String> {
        match &scrape.load {
            Some(_) => self.latest.clone().ok_or_else(|| WAITING.into()),
            None => Err(not_recorded().reason().unwrap_or_default().into()),
        }
    }

    /// Keeps the latest measurement of each peer, because most windows contain none.
    fn note_round_trips(&mut self, now: &LoadCounters) {
        let before = self.samples.back().map(|sample| &sample.counters.round_trips);
        for (peer, (sum, count)) in &now.round_trips {
            let earlier = before.and_then(|before| before.get(peer));
            let (earlier_sum, earlier_count) = earlier.copied().unwrap_or_default();
            if let Ok(id) = peer.parse::<MemberId>()
                && *count > earlier_count
            {
                self.round_trips.insert(id, (sum - earlier_sum) / (count - earlier_count));
            }
        }
    }

    fn rates(&self) -> Option<MemberLoad> {
        let (first, last) = (self.samples.front()?, self.samples.back()?);
        let window = last.at.checked_sub(first.at).filter(|window| *window >= WINDOW_MIN)?;
        let interval = Interval { first, last, seconds: window.as_secs_f64() };
        let (now, gauge) = (&last.counters, |value: Option<f64>| value.map(|value| value as u64));
        let pending = self.samples.iter().map(|sample| sample.counters.pending_proposals);
        let round_trip = |(&peer, &seconds)| PeerRoundTrip { peer, seconds };
        Some(MemberLoad {
            window,
            methods: interval.methods(),
            client_sent_bytes_per_second: interval.rate(|c| c.client_sent),
            client_received_bytes_per_second: interval.rate(|c| c.client_received),
            response_bytes_per_second: interval.response_bytes_per_second(),
            peer_sent_bytes_per_second: interval.rate(|c| Some(c.peer_sent))?,
            peer_received_bytes_per_second: interval.rate(|c| Some(c.peer_received))?,
            peer_round_trips: self.round_trips.iter().map(round_trip).collect(),
            writes_per_second: interval.rate(|c| Some(c.puts? + c.deletes.unwrap_or_default())),
            written_bytes_per_second: interval.rate(|c| c.put_bytes),
            peak_bytes_per_second: 0.0,
            keys: gauge(now.keys),
            watchers: gauge(now.watchers),
            slow_watchers: gauge(now.slow_watchers),
            slow_watchers_for: last.at.saturating_sub(self.slow_watchers_since.unwrap_or(last.at)),
            pending_events: gauge(now.pending_events),
            events_per_second: interval.rate(|c| c.events),
            pending_proposals: pending
                .sum::<Option<f64>>()
                .map(|sum| sum / self.samples.len() as f64),
            failed_proposals_per_second: interval.rate(|c| c.failed_proposals),
            cpu_cores: interval.rate(|c| c.cpu_seconds),
            leases: interval.leases(),
            top: now.top.clone().map(|top| top.map_or_else(Value::Unknown, Value::Known)),
        })
    }
}

impl Value<MemberLoad> {
    /// Whether the rates are only unknown because there are too few samples so far.
    pub fn is_warming_up(&self) -> bool {
        self.is_pending() || self.reason() == Some(WAITING)
    }
}

/// A busy member's counters can exceed their old values soon after a restart, so the start time is compared too.
fn is_reset(before: &Sample, now: &Sample) -> bool {
    let counts = |c: &LoadCounters| [c.client_sent, c.cpu_seconds, c.puts, c.put_bytes, c.events];
    let mut pairs = counts(&before.counters).into_iter().zip(counts(&now.counters));
    before.process_start != now.process_start || pairs.any(|(before, now)| now < before)
}

/// The two ends of the window.
struct Interval<'a> {
    first: &'a Sample,
    last: &'a Sample,
    seconds: f64,
}

impl Interval<'_> {
    fn rate(&self, counter: fn(&LoadCounters) -> Option<f64>) -> Option<f64> {
        let increase = counter(&self.last.counters)? - counter(&self.first.counters)?;
        Some(increase.max(0.0) / self.seconds)
    }

    /// `total / count` in the window or, if nothing was counted there, since the member started.
    fn mean(
        &self,
        total: fn(&LoadCounters) -> Option<f64>,
        count: fn(&LoadCounters) -> Option<f64>,
    ) -> Option<f64> {
        let divide =
            |total: Option<f64>, count: Option<f64>| Some(total? / count.filter(|n| *n > 0.0)?);
        let now = &self.last.counters;
        divide(self.rate(total), self.rate(count)).or(divide(total(now), count(now)))
    }

    /// The bytes sent to clients per second, without watch events and snapshots. Servers count only the total, so the
    /// size of events and snapshots is estimated and subtracted. The estimate errs on the high side, so that neither is
    /// mistaken for large reads.
    fn response_bytes_per_second(&self) -> Option<f64> {
        let key_value_bytes =
            self.mean(|c| c.put_bytes, |c| c.puts).unwrap_or_default().max(KEY_VALUE_BYTES_MIN);
        // An event can include the previous value.
        let events = self.rate(|c| c.events).unwrap_or_default() * 2.0 * key_value_bytes;
        let snapshots = self.rate(|c| Some(c.snapshot_chunks))? * SNAPSHOT_CHUNK_BYTES;
        Some((self.rate(|c| c.client_sent)? - events - snapshots).max(0.0))
    }

    fn leases(&self) -> Option<LeaseLoad> {
        let now = &self.last.counters;
        let ttl_since_start = now.lease_ttls.unwrap_or_default() / now.leases_granted?.max(1.0);
        Some(LeaseLoad {
            granted_per_second: self.rate(|c| c.leases_granted)?,
            ended_per_second: self.rate(|c| c.leases_revoked)?,
            renewed_per_second: self.rate(|c| c.leases_renewed)?,
            added_since_start: (now.leases_granted? - now.leases_revoked?) as u64,
            // The higher mean, so that a few recent short leases do not hide a leak of long ones.
            mean_ttl_seconds: self
                .mean(|c| c.lease_ttls, |c| c.leases_granted)
                .map(|ttl_in_window| ttl_in_window.max(ttl_since_start)),
        })
    }

    fn methods(&self) -> BTreeMap<String, MethodLoad> {
        let all = self.last.counters.methods.iter();
        let called = all.filter(|(name, _)| !INSPECTION_METHODS.contains(&name.as_str()));
        called.filter_map(|(name, now)| Some((name.clone(), self.method(name, now)?))).collect()
    }

    /// `None` if no other client called the method in the window.
    fn method(&self, name: &str, now: &MethodCounters) -> Option<MethodLoad> {
        let never_called = MethodCounters::default();
        let before = self.first.counters.methods.get(name).unwrap_or(&never_called);
        let own = |sample: &Sample| sample.counters.own.get(name).copied().unwrap_or_default();
        let (own_before, own_now) = (own(self.first), own(self.last));
        // A scrape may or may not count an own request that overlaps it, so each sample has a `min` and a `max`.
        // Take the largest possible increase, so that no own request is attributed to another client.
        let own_sent = own_now.max.saturating_sub(own_before.min) as f64;
        let own_failed = own_now.failed_max.saturating_sub(own_before.failed_min) as f64;
        let requests = without_own(now.requests - before.requests, own_sent)?;
        let errors = now.errors.iter().filter_map(|(code, count)| {
            let count = without_own(count - before.errors.get(code).unwrap_or(&0.0), own_failed)?;
            Some((code.clone(), count.min(requests) / self.seconds))
        });
        let latency = now.latency.as_ref().and_then(|now| match &before.latency {
            Some(before) => now.since(before),
            None => Some(now.clone()),
        });
        // Our own reads are in the histogram too. They read one absent key, so they are taken to be the fastest.
        let others_share = requests / (requests + own_sent);
        let quantile = |q: f64| latency.as_ref()?.quantile(1.0 - (1.0 - q) * others_share);
        Some(MethodLoad {
            per_second: requests / self.seconds,
            errors_per_second: errors.collect(),
            p50_seconds: quantile(0.5),
            p99_seconds: quantile(0.99),
        })
    }
}

/// What is left of `count` without our own requests, if anything.
fn without_own(count: f64, own: f64) -> Option<f64> {
    Some(count - own).filter(|rest| *rest > 0.0)
}
