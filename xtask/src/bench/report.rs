//! Collects the samples of all rounds, and compares their medians with the targets.

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;

use super::contenders::Subject;
use super::metric::Metric;
use super::phase::Phase;
use super::sample::Sample;
use super::statistics::{median, rounded};
use super::target::Target;

/// One phase of one contender in one round.
#[derive(Serialize)]
pub struct Record {
    pub phase: Phase,
    pub server: Subject,
    pub round: usize,
    #[serde(flatten)]
    pub sample: Sample,
}

#[derive(Default)]
pub struct Report {
    records: Vec<Record>,
}

/// The medians of one metric in one phase.
#[derive(Serialize)]
struct Row {
    phase: Phase,
    metric: Metric,
    unit: &'static str,
    quorate: Option<f64>,
    etcd: Option<f64>,
    ratio: Option<f64>,
    target: Option<Target>,
    met: Option<bool>,
}

impl Report {
    pub fn add(&mut self, record: Record) {
        self.records.push(record);
    }

    pub fn json(&self) -> Result<String> {
        let json = serde_json::json!({ "medians": self.rows(), "samples": self.records });
        Ok(serde_json::to_string_pretty(&json)?)
    }

    pub fn table(&self) -> String {
        let mut table = String::from("Medians. A server's costs are summed over its members.\n");
        for rows in self.rows().chunk_by(|a, b| a.phase == b.phase) {
            let phase = rows[0].phase;
            let title = format!("{phase} (op = {})", phase.operation());
            let [ours, theirs] =
                if phase.compares_tools() { ["agent", "script"] } else { ["Quorate", "etcd"] };
            table += &format!("\n{}", line(&title, [ours, theirs, "ratio"], "target"));
            table.extend(rows.iter().map(Row::line));
        }
        table
    }

    fn rows(&self) -> Vec<Row> {
        let phases = Phase::value_variants().iter().copied();
        let measured = phases.filter(|&phase| self.records.iter().any(|r| r.phase == phase));
        let rows = |phase| Metric::of(phase).into_iter().map(move |metric| self.row(phase, metric));
        measured.flat_map(rows).collect()
    }

    fn row(&self, phase: Phase, metric: Metric) -> Row {
        let [quorate, etcd] = [Subject::Quorate, Subject::Etcd].map(|server| {
            let records = self.records.iter().filter(|r| r.phase == phase && r.server == server);
            median(records.filter_map(|record| metric.value(&record.sample)).collect())
        });
        let ratio = quorate.zip(etcd).map(|(a, b)| a / b).filter(|ratio| ratio.is_finite());
        let target = Target::of(phase, metric);
        let met = target.and_then(|target| target.is_met(quorate, etcd, ratio));
        Row { phase, metric, unit: metric.label().1, quorate, etcd, ratio, target, met }
    }
}

impl Row {
    fn line(&self) -> String {
        let values = [self.quorate, self.etcd, self.ratio];
        let values = values.map(|value| value.map_or_else(|| "-".to_owned(), rounded));
        let verdict = match (self.target, self.met) {
            (Some(target), Some(true)) => format!("{target}: met"),
            (Some(target), Some(false)) => format!("{target}: MISSED"),
            (Some(target), None) => target.to_string(),
            (None, _) => String::new(),
        };
        let (name, unit) = self.metric.label();
        line(&format!("  {name}, {unit}"), values.each_ref().map(String::as_str), &verdict)
    }
}

fn line(label: &str, [quorate, etcd, ratio]: [&str; 3], target: &str) -> String {
    let line = format!("{label:<38}{quorate:>10}{etcd:>10}{ratio:>8}  {target}");
    format!("{}\n", line.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A report with one round for each CPU time.
    fn report(phase: Phase, quorate: &[f64], etcd: &[f64]) -> Report {
        let mut report = Report::default();
        for (server, times) in [(Subject::Quorate, quorate), (Subject::Etcd, etcd)] {
            for (round, &cpu_seconds) in times.iter().enumerate() {
                let sample = Sample { operations: 1e6, cpu_seconds, ..Sample::default() };
                report.add(Record { phase, server, round, sample });
            }
        }
        report
    }

    fn cpu_line(report: &Report) -> String {
        let table = report.table();
        let line = table.lines().find(|line| line.contains("CPU")).unwrap();
        line.split_whitespace().skip(2).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_ratio_compares_medians() {
        let report = report(Phase::List, &[90.0, 10.0, 30.0], &[100.0, 500.0, 80.0]);
        assert_eq!(cpu_line(&report), "30.0 100 0.300 ratio ≤ 0.33: met");
    }

    #[test]
    fn a_near_miss_is_not_rounded_away() {
        let report = report(Phase::List, &[33.4], &[100.0]);
        assert_eq!(cpu_line(&report), "33.4 100 0.334 ratio ≤ 0.33: MISSED");
    }

    #[test]
    fn a_ratio_needs_a_value_for_etcd() {
        assert_eq!(cpu_line(&report(Phase::Idle, &[1.0], &[])), "1.00 - - ratio ≤ 0.5");
        assert_eq!(cpu_line(&report(Phase::Idle, &[1.0], &[0.0])), "1.00 0 - ratio ≤ 0.5");
    }

    #[test]
    fn the_rate_on_a_slow_disk_has_a_lower_limit() {
        for (rate, is_met) in [(1_999.0, false), (2_000.0, true)] {
            let mut report = Report::default();
            for (server, operations) in [(Subject::Quorate, rate), (Subject::Etcd, 1_000.0)] {
                let sample = Sample { operations, seconds: 1.0, ..Sample::default() };
                report.add(Record { phase: Phase::SlowDisk, server, round: 1, sample });
            }
            assert_eq!(report.row(Phase::SlowDisk, Metric::Throughput).met, Some(is_met));
        }
    }

    #[test]
    fn a_recovery_may_take_one_more_election_timeout() {
        for (delay, expected) in [
            (2.9, "2.90 2.00 1.45 Quorate ≤ etcd + 1: met"),
            (3.1, "MISSED"),
            (f64::INFINITY, "inf 2.00 - Quorate ≤ etcd + 1: MISSED"),
        ] {
            let mut report = Report::default();
            for (server, seconds) in [(Subject::Quorate, delay), (Subject::Etcd, 2.0)] {
                let delay_seconds = [("silent-loss-1s".to_owned(), seconds)].into();
                let sample = Sample { delay_seconds, ..Sample::default() };
                report.add(Record { phase: Phase::Outages, server, round: 1, sample });
            }
            let line = report.rows()[0].line().split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(line.starts_with("silent-loss-1s, s") && line.ends_with(expected), "{line}");
        }
    }

    #[test]
    fn an_absolute_target_does_not_need_etcd() {
        let mut report = Report::default();
        let sample = Sample { slowest_get_ms: 99.0, slowest_put_ms: 101.0, ..Sample::default() };
        report.add(Record { phase: Phase::Compact, server: Subject::Quorate, round: 1, sample });
        assert_eq!(report.row(Phase::Compact, Metric::SlowestGet).met, Some(true));
        assert_eq!(report.row(Phase::Compact, Metric::SlowestPut).met, Some(false));
    }
}
