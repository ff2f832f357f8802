//! Figures over time, for each member: a value a round for the last hour, one a minute for the last day. Memory is bounded.
//!
//! A gap is a gap and never 0: a round in which a member did not tell a figure has none.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{ClusterSnapshot, MemberId, MemberSnapshot, Value};

/// Points kept of each fineness.
const FINE_MAX: usize = 3_600;
const COARSE_MAX: usize = 24 * 60;

/// The time that one coarse point stands for.
const COARSE_STEP_MS: i64 = 60_000;

/// A figure is taken for the present one for so many rounds; after that nobody has asked.
const PAUSE_FACTOR: i64 = 3;

/// What is measured of each member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// Puts applied per second.
    Puts,
    /// 99th percentile of the log's fsync, in seconds.
    Fsync,
    /// 99th percentile of the engine's commit, in seconds.
    Commit,
    /// A Status call, in seconds.
    RoundTrip,
    /// A linearizable read, in seconds.
    Read,
    /// Bytes of the database file.
    DbSize,
    /// Bytes of it in use.
    DbInUse,
    /// Entries behind the leader.
    Lag,
    /// Resident memory in bytes.
    Memory,
    /// Open files and sockets.
    OpenFiles,
}

impl Measure {
    /// All of them, in the order in which they matter.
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

    /// The word for menus and typed commands.
    pub fn word(self) -> &'static str {
        match self {
            Self::Puts => "puts",
            Self::Fsync => "fsync",
            Self::Commit => "commit",
            Self::RoundTrip => "trip",
            Self::Read => "read",
            Self::DbSize => "database",
            Self::DbInUse => "in-use",
            Self::Lag => "lag",
            Self::Memory => "memory",
            Self::OpenFiles => "files",
        }
    }

    /// The figure of one member, only if it is of this round.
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
        }
    }
}

/// One point: when, and how much.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Point {
    /// When.
    pub at: Timestamp,
    /// How much.
    pub value: f64,
}

/// The figures of all members over time.
#[derive(Debug, Clone, Default)]
pub struct Series {
    lines: BTreeMap<(MemberId, Measure), Line>,
    /// When the cluster was looked at, as far back as the fine points: a member that told nothing then has a gap.
    rounds: VecDeque<i64>,
}

/// Points as (milliseconds, value), oldest first.
#[derive(Debug, Clone, Default)]
struct Line {
    fine: VecDeque<(i64, f32)>,
    /// The highest of each minute: what was slow for a second must not vanish.
    coarse: VecDeque<(i64, f32)>,
}

impl Series {
    /// Takes in the figures of one round.
    pub fn note(&mut self, cluster: &ClusterSnapshot) {
        let at = cluster.at.as_millisecond();
        self.rounds.push_back(at);
        if self.rounds.len() > FINE_MAX {
            self.rounds.pop_front();
        }
        for member in &cluster.members {
            for measure in Measure::ALL {
                if let Some(value) = measure.of(member) {
                    let line = self.lines.entry((member.id, measure)).or_default();
                    line.push(at, value as f32);
                }
            }
        }
        // Members that were removed keep their lines for as long as these reach back.
        self.lines.retain(|_, line| {
            line.coarse
                .back()
                .is_some_and(|(last, _)| at - last < COARSE_STEP_MS * COARSE_MAX as i64)
        });
    }

    /// The figures between `from` and `to` in `columns` equal parts, the highest of each; `None` where there is none. A column
    /// that no round fell into, as rounds are never quite evenly spaced, has the figure of the one before.
    pub fn columns(
        &self,
        measure: Measure,
        member: MemberId,
        (from, to): (Timestamp, Timestamp),
        columns: usize,
    ) -> Vec<Option<f64>> {
        let mut found: Vec<Option<f64>> = vec![None; columns];
        let (from, to) = (from.as_millisecond(), to.as_millisecond());
        let Some(line) = self.lines.get(&(member, measure)).filter(|_| to > from && columns > 0)
        else {
            return found;
        };
        let column_of =
            |at: i64| ((at - from) as usize * columns / (to - from) as usize).min(columns - 1);
        let mut before: Option<(i64, f64, i64)> = None;
        let hold = |found: &mut [Option<f64>], (last, held, pace): (i64, f64, i64), end: usize| {
            let first = column_of(last) + 1;
            if first >= end {
                return;
            }
            let until = self.held_until(last, pace);
            let end = if until < to { end.min(column_of(until)) } else { end };
            found[first.min(end)..end].fill(Some(held));
        };
        for (at, value) in line.between(from, to) {
            let (column, value) = (column_of(at), f64::from(value));
            if let Some(before) = before {
                hold(&mut found, before, column);
            }
            found[column] = Some(found[column].map_or(value, |highest| highest.max(value)));
            before = Some((at, value, before.map_or(i64::MAX, |(last, ..)| at - last)));
        }
        if let Some(before) = before {
            // The newest column may have begun after the last round.
            hold(&mut found, before, columns);
        }
        found
    }

    /// Until when the figure of a round is the newest: to the next round, whoever answered it, but not through a pause.
    fn held_until(&self, at: i64, pace: i64) -> i64 {
        let next = self.rounds.partition_point(|round| *round <= at);
        let next = self.rounds.get(next).copied().unwrap_or(i64::MAX);
        next.min(at.saturating_add(pace.saturating_mul(PAUSE_FACTOR)))
    }

    /// The highest figure between two times.
    pub fn highest(
        &self,
        measure: Measure,
        member: MemberId,
        span: (Timestamp, Timestamp),
    ) -> Option<f64> {
        self.columns(measure, member, span, 1).pop().flatten()
    }

    /// The newest point.
    pub fn last(&self, measure: Measure, member: MemberId) -> Option<Point> {
        let (at, value) = *self.lines.get(&(member, measure))?.fine.back()?;
        Some(Point { at: Timestamp::from_millisecond(at).ok()?, value: f64::from(value) })
    }

    /// How fast the figure grows, per second, over the time that is known; `None` if that is less than `least`.
    pub fn growth(&self, measure: Measure, member: MemberId, least: Duration) -> Option<f64> {
        let line = self.lines.get(&(member, measure))?;
        let (first, last) = (line.coarse.front()?, line.fine.back()?);
        let seconds = (last.0 - first.0) as f64 / 1e3;
        (seconds >= least.as_secs_f64() && seconds > 0.0)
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

    /// The fine points, and the coarse ones of the time before them.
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
    use crate::model::samples;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_700_000_000 + second).unwrap()
    }

    /// A member that tells nothing leaves a gap, and a peak of one second is seen in a column of many.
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
        assert_eq!(series.last(Measure::Lag, samples::IDS[0]).unwrap().value, 2.0);
    }

    /// Rounds that come a little late leave no hole; one that a member did not answer, and a pause of ours, do.
    #[test]
    fn late_rounds_leave_no_hole() {
        let mut series = Series::default();
        let begin = 1_700_000_000_000;
        // A round every 1.1 s, the eleventh without this member, and later 20 s in which nobody looked.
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
        assert_eq!(drawn(span(0, 62_900), 6), "#### #", "nobody looked for 20 s");
    }

    /// A day at a round a second stays within the bounds, and its beginning is still there.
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
