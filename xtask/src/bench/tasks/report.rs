//! Compares the tasks' medians with their targets, as a table or as JSON.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::Serialize;

use super::catalogue::{Aim, GROWTH, Task};
use super::options::Size;
use crate::bench::statistics::{median, rounded};
use crate::bench::target::Target;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Figure {
    Seconds,
    /// The command's peak RSS.
    RssMb,
    MembersCpuSeconds,
    /// The sum of the members' peaks during the task, with mapped files.
    MembersRssMb,
    /// The latency of another client.
    P99Ms,
    /// The time at ten times the size, divided by that at the usual size.
    Growth,
}

use Figure::*;

impl Figure {
    /// The name and the unit.
    fn label(self) -> (&'static str, &'static str) {
        match self {
            Seconds => ("time", "s"),
            RssMb => ("RSS", "MB"),
            MembersCpuSeconds => ("etcd's CPU", "s"),
            MembersRssMb => ("etcd's RSS", "MB"),
            P99Ms => ("p99", "ms"),
            Growth => ("growth", "times"),
        }
    }
}

const COLUMNS: [Figure; 6] = [Seconds, RssMb, MembersCpuSeconds, MembersRssMb, P99Ms, Growth];

/// It lacks the figures that do not apply, such as the memory of a script.
pub type Measurement = BTreeMap<Figure, f64>;

/// All figures on one line.
pub fn summary(measurement: &Measurement) -> String {
    let shown = |(figure, value): (&Figure, &f64)| {
        let (name, unit) = figure.label();
        format!("{name} {} {unit}", rounded(*value))
    };
    Vec::from_iter(measurement.iter().map(shown)).join(", ")
}

/// One side of a task in all rounds.
#[derive(Default, Serialize)]
pub struct Outcome {
    /// Empty if any round failed.
    medians: Measurement,
    samples: Vec<Measurement>,
    pub error: Option<String>,
}

impl Outcome {
    pub fn add(&mut self, result: Result<Measurement>) {
        match result {
            Ok(sample) => self.samples.push(sample),
            Err(error) => self.error = Some(format!("{error:#}")),
        }
        let samples = if self.error.is_none() { &self.samples[..] } else { &[] };
        let values = |figure| samples.iter().filter_map(|s| s.get(&figure).copied()).collect();
        self.medians = COLUMNS.iter().filter_map(|&f| Some((f, median(values(f))?))).collect();
    }

    fn get(&self, figure: Figure) -> Option<f64> {
        self.medians.get(&figure).copied()
    }

    fn compare_with(&mut self, usual: &Self) {
        let growth = ratio(self.get(Seconds), usual.get(Seconds));
        self.medians.extend(growth.map(|growth| (Growth, growth)));
    }
}

#[derive(Serialize)]
struct Verdict {
    figure: Figure,
    target: Target,
    /// `None` if the peer's figure is missing.
    met: Option<bool>,
}

#[derive(Serialize)]
struct Row {
    task: &'static str,
    size: Size,
    compared_with: &'static str,
    quorate: Outcome,
    peer: Outcome,
    /// Of the times.
    ratio: Option<f64>,
    targets: Vec<Verdict>,
}

#[derive(Default, Serialize)]
pub struct Report(Vec<Row>);

impl Report {
    pub(super) fn add(&mut self, task: &Task, size: Size, mut quorate: Outcome, mut peer: Outcome) {
        let usual = self.0.iter().find(|row| row.task == task.name && row.size == Size::Usual);
        if let Some(usual) = usual.filter(|_| size == Size::Tenfold) {
            quorate.compare_with(&usual.quorate);
            peer.compare_with(&usual.peer);
        }
        let aims = task.aims.iter().filter(|aim| aim.size.is_none_or(|only| only == size));
        let verdict = |&Aim { figure, target, .. }| {
            let ours = quorate.get(figure);
            let theirs = peer.get(figure);
            let met = target.is_met(ours, theirs, ratio(ours, theirs));
            Verdict { figure, target, met: if quorate.error.is_some() { Some(false) } else { met } }
        };
        let targets = aims.chain(quorate.get(Growth).map(|_| &GROWTH)).map(verdict).collect();
        let ratio = ratio(quorate.get(Seconds), peer.get(Seconds));
        let compared_with = task.peer;
        self.0.push(Row { task: task.name, size, compared_with, quorate, peer, ratio, targets });
    }

    pub fn has_failures(&self) -> bool {
        self.0.iter().any(|row| row.quorate.error.is_some() || row.peer.error.is_some())
    }

    pub fn table(&self) -> String {
        let mut table = String::new();
        for rows in self.0.chunk_by(|a, b| a.size == b.size) {
            table +=
                &format!("\nTasks at the {} size. Medians, as Quorate / peer.\n", rows[0].size);
            table += &line(
                "",
                "ratio",
                COLUMNS.map(Figure::label).map(|(name, unit)| format!("{name}, {unit}")),
                "peer",
                "targets",
            );
            table.extend(rows.iter().map(Row::line));
        }
        table
    }
}

impl Row {
    fn line(&self) -> String {
        let shown = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), rounded);
        let cell = |f| format!("{} / {}", shown(self.quorate.get(f)), shown(self.peer.get(f)));
        let failure = |label, outcome: &Outcome| {
            Some(format!("{label}: {}", outcome.error.as_ref()?.lines().next()?))
        };
        let failures = [failure("FAILED", &self.quorate), failure("PEER FAILED", &self.peer)];
        let notes = self.targets.iter().map(Verdict::text).chain(failures.into_iter().flatten());
        let notes = Vec::from_iter(notes).join("; ");
        line(self.task, &shown(self.ratio), COLUMNS.map(cell), self.compared_with, &notes)
    }
}

impl Verdict {
    fn text(&self) -> String {
        let (name, unit) = self.figure.label();
        let limit = match self.target {
            Target::RatioAtMost(limit) => format!("≤ {limit} × peer"),
            Target::ExcessAtMost(limit) => format!("≤ peer + {limit} {unit}"),
            Target::AtMost(limit) => format!("≤ {limit} {unit}"),
            other => other.to_string(),
        };
        let verdict = self.met.map_or("unknown", |is_met| if is_met { "met" } else { "MISSED" });
        format!("{name} {limit}: {verdict}")
    }
}

fn ratio(ours: Option<f64>, theirs: Option<f64>) -> Option<f64> {
    Some(ours? / theirs?).filter(|ratio| ratio.is_finite())
}

fn line(task: &str, ratio: &str, cells: [String; 6], peer: &str, targets: &str) -> String {
    let cells = cells.map(|cell| format!(" {cell:>15}")).concat();
    format!("{task:<23}{ratio:>6}{cells}  {peer:<28}  {targets}").trim_end().to_owned() + "\n"
}

#[cfg(test)]
mod tests {
    use super::super::catalogue::TASKS;
    use super::*;

    /// `None` is a round that failed.
    fn outcome(rounds: &[Option<f64>]) -> Outcome {
        let mut outcome = Outcome::default();
        for round in rounds {
            let sample = round.map(|seconds| [(Seconds, seconds)].into());
            outcome.add(sample.ok_or_else(|| anyhow::anyhow!("timed out")));
        }
        outcome
    }

    fn add(
        report: &mut Report,
        size: Size,
        ours: &[Option<f64>],
        theirs: &[Option<f64>],
    ) -> String {
        let export = TASKS.iter().find(|task| task.name == "export").unwrap();
        report.add(export, size, outcome(ours), outcome(theirs));
        report.table().lines().last().unwrap().to_owned()
    }

    #[test]
    fn one_failed_round_misses_the_target() {
        let mut report = Report::default();
        let line = add(&mut report, Size::Usual, &[Some(0.1), None], &[Some(1.0)]);
        assert!(line.ends_with("MISSED; FAILED: timed out") && !line.contains("0.1"), "{line}");
        assert!(report.has_failures());
    }

    #[test]
    fn a_ratio_needs_the_peer() {
        let line = add(&mut Report::default(), Size::Usual, &[Some(0.1)], &[None]);
        assert!(line.ends_with("unknown; PEER FAILED: timed out"), "{line}");
    }

    #[test]
    fn growth_is_judged_at_ten_times_the_size() {
        let mut report = Report::default();
        let line = add(&mut report, Size::Usual, &[Some(1.0)], &[Some(2.0)]);
        assert!(line.ends_with("≤ 1 × peer: met"), "{line}");
        let line = add(&mut report, Size::Tenfold, &[Some(13.0)], &[Some(20.0)]);
        assert!(line.ends_with("≤ 1 × peer: met; growth ≤ 12 times: MISSED"), "{line}");
    }
}
