//! Bounded time series per member: one point per round for the last hour, and one per minute for the last day.
//!
//! A round in which a member reported no value is a gap, never a zero.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{ClusterSnapshot, MemberId, MemberSnapshot, Value};

/// Points kept at each resolution.
const FINE_MAX: usize = 3_600;
const COARSE_MAX: usize = 24 * 60;

/// The time span of one coarse (per-minute) point.
const COARSE_STEP_MS: i64 = 60_000;

/// A value is carried forward for at most this many polling intervals. A longer gap means polling was paused.
const PAUSE_FACTOR: i64 = 3;

/// The metrics tracked for each member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// Puts per second.
    Puts,
    /// p99 WAL fsync latency, in seconds.
    Fsync,
    /// p99 backend commit latency, in seconds.
    Commit,
    /// Round-trip time of a Status request, in seconds.
    RoundTrip,
    /// Latency of a linearizable read, in seconds.
    Read,
    /// Database file size in bytes.
    DbSize,
    /// Database bytes in use.
    DbInUse,
    Lag,
    /// Resident memory in bytes.
    Memory,
    OpenFiles,
    /// Client requests per second.
    Requests,
    /// Bytes sent to clients per second.
    SentBytes,
}

impl Measure {
    /// In order of importance.
    pub const ALL: [Self; 10] = [
        Self::Puts,
        Self::Fsync,
        Self::Commit,
        Self::RoundTrip,
        Self::Read,
        Self::DbSize,
        Self::DbInUse,
        Self::Lag,
        Self::Memory,
        Self::OpenFiles,
    ];

    /// Tracked like the others, and charted on the load screen.
    const LOAD: [Self; 2] = [Self::Requests, Self::SentBytes];

    /// The name used in menus and typed commands.
    pub fn label(self) -> &'static str {
        match self {
            Self::Puts => "puts",
            Self::Fsync => "fsync",
            Self::Commit => "commit",
            Self::RoundTrip => "rtt",
            Self::Read => "read",
            Self::DbSize => "database",
            Self::DbInUse => "in-use",
            Self::Lag => "lag",
            Self::Memory => "memory",
            Self::OpenFiles => "files",
            Self::Requests => "requests",
            Self::SentBytes => "sent",
        }
    }

    /// The member's value, only if it is fresh.
    pub fn of(self, member: &MemberSnapshot) -> Option<f64> {
        let count = |value: &Value<u64>| value.known().map(|value| *value as f64);
        let seconds = |value: &Value<Duration>| value.known().map(Duration::as_secs_f64);
        match self {
            Self::Puts => member.puts_per_second.known().copied(),
            Self::Fsync => seconds(&member.fsync_p99),
            Self::Commit => seconds(&member.commit_p99),
            Self::RoundTrip => seconds(&member.round_trip),
            Self::Read => seconds(&member.linearizable_read),
            Self::DbSize => count(&member.db_size),
            Self::DbInUse => count(&member.db_in_use),
            Self::Lag => count(&member.lag),
            Self::Memory => count(&member.memory),
            Self::OpenFiles => count(&member.open_files),
            Self::Requests => Some(member.load.known()?.requests_per_second()),
            Self::SentBytes => member.load.known()?.client_sent_bytes_per_second,
        }
    }
}

/// The time series of all members.
#[derive(Debug, Clone, Default)]
pub struct Series {
    lines: BTreeMap<(MemberId, Measure), Line>,
    /// The time of each round, as far back as the per-round points reach. A member without a value in a round has a gap
    /// there.
    rounds: VecDeque<i64>,
}

/// Points as (milliseconds, value), oldest first.
#[derive(Debug, Clone, Default)]
struct Line {
    fine: VecDeque<(i64, f32)>,
    /// The maximum of each minute, so that a one-second spike stays visible.
    coarse: VecDeque<(i64, f32)>,
}

impl Series {
    pub fn note(&mut self, cluster: &ClusterSnapshot) {
        let at = cluster.at.as_millisecond();
        self.rounds.push_back(at);
        if self.rounds.len() > FINE_MAX {
            self.rounds.pop_front();
        }
        for member in &cluster.members {
            for measure in Measure::ALL.into_iter().chain(Measure::LOAD) {
                if let Some(value) = measure.of(member) {
                    let line = self.lines.entry((member.id, measure)).or_default();
                    line.push(at, value as f32);
                }
            }
        }
        // A removed member's series is kept until its points age out.
        self.lines.retain(|_, line| {
            line.coarse
                .back()
                .is_some_and(|(last, _)| at - last < COARSE_STEP_MS * COARSE_MAX as i64)
        });
    }

    /// Splits the time from `from` to `to` into `columns` buckets and returns each maximum, or `None` for a gap. Rounds
    /// are not evenly spaced, so a bucket without a round repeats the previous value.
    pub fn columns(
        &self,
        measure: Measure,
        member: MemberId,
        (from, to): (Timestamp, Timestamp),
        columns: usize,
    ) -> Vec<Option<f64>> {
        let mut maxima: Vec<Option<f64>> = vec![None; columns];
        let (from, to) = (from.as_millisecond(), to.as_millisecond());
        let Some(line) = self.lines.get(&(member, measure)).filter(|_| to > from && columns > 0)
        else {
            return maxima;
        };
        let column_of =
            |at: i64| ((at - from) as usize * columns / (to - from) as usize).min(columns - 1);
        // The previous point: its time, its value, and its distance in time from the point before it.
        let mut previous: Option<(i64, f64, i64)> = None;
        // Repeats a point's value in the following columns, up to the column `end` or until the value expires.
        let repeat = |maxima: &mut [Option<f64>],
                      (point_at, value, interval): (i64, f64, i64),
                      end: usize| {
            let first = column_of(point_at) + 1;
            if first >= end {
                return;
            }
            let until = self.expires_at(point_at, interval);
            let end = if until < to { end.min(column_of(until)) } else { end };
            maxima[first.min(end)..end].fill(Some(value));
        };
        for (at, value) in line.between(from, to) {
            let (column, value) = (column_of(at), f64::from(value));
            if let Some(previous) = previous {
                repeat(&mut maxima, previous, column);
            }
            maxima[column] = Some(maxima[column].map_or(value, |highest| highest.max(value)));
            previous = Some((at, value, previous.map_or(i64::MAX, |(last, ..)| at - last)));
        }
        if let Some(previous) = previous {
            // The newest column may have started after the last round.
            repeat(&mut maxima, previous, columns);
        }
        maxima
    }

    /// When the value of the round at `at` stops being current: at the next round, or when polling paused. `interval`
    /// is the time since the point before. All times are in milliseconds.
    fn expires_at(&self, at: i64, interval: i64) -> i64 {
        let next = self.rounds.partition_point(|round| *round <= at);
        let next = self.rounds.get(next).copied().unwrap_or(i64::MAX);
        next.min(at.saturating_add(interval.saturating_mul(PAUSE_FACTOR)))
    }

    /// The maximum within a time span.
    pub fn highest(
        &self,
        measure: Measure,
        member: MemberId,
        span: (Timestamp, Timestamp),
    ) -> Option<f64> {
        self.columns(measure, member, span, 1).pop().flatten()
    }

    /// Growth per second over the recorded period, or `None` if that period is shorter than `min_period`.
    pub fn growth(&self, measure: Measure, member: MemberId, min_period: Duration) -> Option<f64> {
        let line = self.lines.get(&(member, measure))?;
        let (first, last) = (line.coarse.front()?, line.fine.back()?);
        let seconds = (last.0 - first.0) as f64 / 1e3;
        (seconds >= min_period.as_secs_f64() && seconds > 0.0)
            .then(|| f64::from(last.1 - first.1) / seconds)
    }
}

impl Line {
    fn push(&mut self, at: i64, value: f32) {
        self.fine.push_back((at, value));
        if self.fine.len() > FINE_MAX {
            self.fine.pop_front();
        }
        match self.coarse.back_mut() {
            Some((minute, highest)) if at - *minute < COARSE_STEP_MS => {
                *highest = highest.max(value);
            }
            _ => self.coarse.push_back((at, value)),
        }
        if self.coarse.len() > COARSE_MAX {
            self.coarse.pop_front();
        }
    }

    /// The per-round points, preceded by the per-minute points for the time before the oldest round.
    fn between(&self, from: i64, to: i64) -> impl Iterator<Item = (i64, f32)> {
        let fine_from = self.fine.front().map_or(i64::MAX, |(at, _)| *at);
        let older = self.coarse.iter().filter(move |(at, _)| *at < fine_from);
        let all = older.chain(&self.fine).copied();
        all.filter(move |(at, _)| (from..=to).contains(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_700_000_000 + second).unwrap()
    }

    /// A missing value leaves a gap, and a one-second spike survives downsampling.
    #[test]
    fn gaps_stay_gaps_and_peaks_stay_peaks() {
        let mut series = Series::default();
        for second in 0..100 {
            let mut cluster = samples::healthy();
            cluster.at = at(second);
            cluster.members[0].lag = match second {
                30..40 => Value::unknown("silent"),
                55 => Value::Known(900),
                _ => Value::Known(2),
            };
            series.note(&cluster);
        }
        let columns = series.columns(Measure::Lag, samples::IDS[0], (at(0), at(100)), 10);
        assert_eq!(columns[2..6], [Some(2.0), None, Some(2.0), Some(900.0)]);
    }

    /// Slightly late rounds leave no gap. A missed response or a pause in polling does.
    #[test]
    fn late_rounds_leave_no_gap() {
        let mut series = Series::default();
        let begin = 1_700_000_000_000;
        // A round every 1.1 s. The member misses the eleventh, and later polling pauses for 20 s.
        let times =
            (0..30).map(|n| begin + n * 1100).chain((0..10).map(|n| begin + 53_000 + n * 1100));
        for (n, at) in times.enumerate() {
            let mut cluster = samples::healthy();
            cluster.at = Timestamp::from_millisecond(at).unwrap();
            cluster.members[0].lag =
                if n == 10 { Value::unknown("silent") } else { Value::Known(2) };
            series.note(&cluster);
        }
        let span = |from: i64, to: i64| {
            [begin + from, begin + to].map(|at| Timestamp::from_millisecond(at).unwrap())
        };
        let drawn = |[from, to]: [Timestamp; 2], columns| -> String {
            let columns = series.columns(Measure::Lag, samples::IDS[0], (from, to), columns);
            columns.iter().map(|figure| if figure.is_some() { '#' } else { ' ' }).collect()
        };
        assert_eq!(drawn(span(0, 30_000), 30), format!("{} {}", "#".repeat(11), "#".repeat(18)));
        assert_eq!(drawn(span(0, 62_900), 6), "#### #", "polling paused for 20 s");
    }

    /// A day of one round per second stays within the bounds, and its start is still available.
    #[test]
    fn a_day_is_bounded() {
        let mut line = Line::default();
        for second in 0..86_400 {
            line.push(second * 1000, second as f32);
        }
        assert!(line.fine.len() <= FINE_MAX && line.coarse.len() <= COARSE_MAX);
        assert!(line.between(0, 3_600_000).count() > 30);
    }
}
