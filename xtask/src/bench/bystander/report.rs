//! Compares the medians of all rounds with the targets, which etcd's results set.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::Serialize;

use super::neighbour::Neighbour;
use super::sample::{Case, Operation, Sample};
use crate::bench::servers::Subject;
use crate::bench::statistics::{median, rounded};

/// How far the bystander's p99 may exceed etcd's.
const TOLERANCE_MS: f64 = 10.0;
const LEGEND: &str = "\
Cells show Quorate/etcd, and * marks a missed target. The bystander's p99s are in ms, from the
leader or the follower, whichever is worse for Quorate. Memory is summed over the members.
";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Metric {
    P99(Operation),
    Duration,
    PeakRss,
}

/// The table's columns.
const METRICS: [(Metric, &str); 7] = [
    (Metric::P99(Operation::Get), "get"),
    (Metric::P99(Operation::List), "list"),
    (Metric::P99(Operation::Put), "put"),
    (Metric::P99(Operation::Watch), "watch"),
    (Metric::P99(Operation::Renew), "renew"),
    (Metric::Duration, "seconds"),
    (Metric::PeakRss, "MB"),
];

#[derive(Serialize)]
struct Comparison<'a> {
    #[serde(flatten)]
    case: Case,
    metric: Metric,
    member: Option<&'a str>,
    quorate: Option<f64>,
    etcd: Option<f64>,
    limit: Option<f64>,
}

#[derive(Default)]
pub struct Report {
    samples: Vec<Sample>,
}

impl Report {
    pub fn add(&mut self, sample: Sample) {
        self.samples.push(sample);
    }

    pub fn json(&self) -> Result<String> {
        let json = serde_json::json!({ "medians": self.comparisons(), "samples": self.samples });
        Ok(serde_json::to_string_pretty(&json)?)
    }

    pub fn text(&self) -> String {
        let (mut text, comparisons) = (LEGEND.to_owned(), self.comparisons());
        for table in comparisons.chunk_by(|a, b| a.case.round_trip_ms == b.case.round_trip_ms) {
            let title = format!("{} ms apart", table[0].case.round_trip_ms);
            text += &format!("\n{}", line(&title, METRICS.map(|(_, name)| format!("{name} "))));
            for row in table.chunk_by(|a, b| a.case == b.case) {
                let cells = METRICS.map(|(metric, _)| cell(row, metric));
                text += &line(&row[0].case.neighbour.to_string(), cells);
            }
        }
        let mut problems: Vec<String> = comparisons.iter().filter_map(Comparison::miss).collect();
        for sample @ Sample { case, server, .. } in &self.samples {
            problems
                .extend(sample.failures().map(|why| format!("FAILED {case}, {server:?}: {why}")));
        }
        if !problems.is_empty() {
            text += &format!("\n{}\n", problems.join("\n"));
        }
        text
    }

    /// Sorted by case and metric.
    fn comparisons(&self) -> Vec<Comparison<'_>> {
        let mut values: BTreeMap<_, Vec<(&Sample, f64)>> = BTreeMap::new();
        for sample @ Sample { case, observation, completion, .. } in &self.samples {
            let mut add = |metric, member, value| {
                values.entry((*case, metric, member)).or_default().push((sample, value));
            };
            for latency in &observation.latencies {
                add(Metric::P99(latency.operation), Some(latency.member.as_str()), latency.p99_ms);
            }
            if case.neighbour != Neighbour::None {
                add(Metric::Duration, None, completion.seconds);
            }
            add(Metric::PeakRss, None, observation.peak_rss_bytes / 1e6);
        }
        let compare = values.into_iter().map(|((case, metric, member), values)| {
            let [quorate, etcd] = [Subject::Quorate, Subject::Etcd].map(|server| {
                let of_server = values.iter().filter(|(sample, _)| sample.server == server);
                median(of_server.map(|(_, value)| *value).collect())
            });
            let limit = etcd.map(|etcd| limit(metric, etcd, values[0].0));
            Comparison { case, metric, member, quorate, etcd, limit }
        });
        compare.collect()
    }
}

/// Quorate confirms a renewal with a quorum and etcd does not, so each may take one round trip longer.
fn limit(metric: Metric, etcd: f64, sample: &Sample) -> f64 {
    let round_trip_ms = f64::from(sample.case.round_trip_ms);
    match metric {
        Metric::P99(Operation::Renew) => etcd + TOLERANCE_MS + round_trip_ms,
        Metric::P99(_) => etcd + TOLERANCE_MS,
        Metric::Duration => etcd + f64::from(sample.completion.renewal_waits) * round_trip_ms / 1e3,
        Metric::PeakRss => etcd / 2.0,
    }
}

impl Comparison<'_> {
    /// How far Quorate is above the limit. Without a limit, the highest value counts as the worst.
    fn excess(&self) -> f64 {
        self.quorate.or(self.etcd).unwrap_or_default()
            - self.quorate.and(self.limit).unwrap_or_default()
    }

    fn miss(&self) -> Option<String> {
        let (value, limit) = self.quorate.zip(self.limit).filter(|(value, limit)| value > limit)?;
        let (what, unit) = match self.metric {
            Metric::P99(operation) => {
                (format!("{operation:?} on the {}", self.member?).to_lowercase(), "ms")
            }
            Metric::Duration => ("the neighbour's duration".to_owned(), "s"),
            Metric::PeakRss => ("peak memory".to_owned(), "MB"),
        };
        let (case, value, limit) = (self.case, rounded(value), rounded(limit));
        Some(format!("MISSED {case}, {what}: {value} {unit}, limit {limit} {unit}"))
    }
}

fn cell(row: &[Comparison<'_>], metric: Metric) -> String {
    let members = row.iter().filter(|comparison| comparison.metric == metric);
    let Some(worst) = members.max_by(|a, b| a.excess().total_cmp(&b.excess())) else {
        return "- ".to_owned();
    };
    let decimals = if metric == Metric::Duration { 2 } else { 0 };
    let [quorate, etcd] = [worst.quorate, worst.etcd]
        .map(|value| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.decimals$}")));
    format!("{quorate}/{etcd}{}", if worst.miss().is_some() { '*' } else { ' ' })
}

fn line(label: &str, cells: [String; METRICS.len()]) -> String {
    let cells = cells.map(|cell| format!(" {cell:>10}")).concat();
    format!("{label:<18}{}\n", cells.trim_end())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Completion, Latency, Observation};
    use super::*;

    /// The p99s are those of gets and renewals, first on the leader and then on the follower.
    fn sample(server: Subject, p99s: [f64; 4], seconds: f64, megabytes: f64) -> Sample {
        let series = ["leader", "follower"]
            .into_iter()
            .flat_map(|member| [(Operation::Get, member), (Operation::Renew, member)]);
        let latencies = series.zip(p99s).map(|((operation, member), p99_ms)| Latency {
            operation,
            member: member.to_owned(),
            requests: 1,
            p99_ms,
        });
        let (latencies, peak_rss_bytes) = (latencies.collect(), megabytes * 1e6);
        Sample {
            case: Case { round_trip_ms: 20, neighbour: Neighbour::Renewals },
            server,
            observation: Observation { latencies, peak_rss_bytes, failures: Vec::new() },
            completion: Completion { seconds, renewal_waits: 25, failure: None },
        }
    }

    /// The report's row and what follows it, without the padding.
    fn beside_etcd(quorate: Sample) -> Vec<String> {
        let etcd = sample(Subject::Etcd, [20.0, 1.0, 50.0, 21.0], 1.0, 200.0);
        let text = Report { samples: vec![quorate, etcd] }.text();
        let lines = text.lines().skip_while(|line| !line.starts_with("renewals"));
        lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    #[test]
    fn results_at_their_limits_pass() {
        let lines = beside_etcd(sample(Subject::Quorate, [30.0, 31.0, 40.0, 41.0], 1.5, 100.0));
        assert_eq!(lines, ["renewals 30/20 - - - 31/1 1.50/1.00 100/200"]);
    }

    #[test]
    fn every_miss_and_failure_is_reported() {
        let mut quorate = sample(Subject::Quorate, [30.1, 31.1, 40.0, 55.0], 1.51, 101.0);
        quorate.observation.failures.push("there was an election".to_owned());
        quorate.completion.failure = Some("7 leases have expired".to_owned());
        assert_eq!(
            beside_etcd(quorate),
            [
                "renewals 30/20* - - - 55/21* 1.51/1.00* 101/200*",
                "",
                "MISSED renewals at 20 ms, get on the leader: 30.1 ms, limit 30.0 ms",
                "MISSED renewals at 20 ms, renew on the follower: 55.0 ms, limit 51.0 ms",
                "MISSED renewals at 20 ms, renew on the leader: 31.1 ms, limit 31.0 ms",
                "MISSED renewals at 20 ms, the neighbour's duration: 1.51 s, limit 1.50 s",
                "MISSED renewals at 20 ms, peak memory: 101 MB, limit 100 MB",
                "FAILED renewals at 20 ms, Quorate: there was an election",
                "FAILED renewals at 20 ms, Quorate: neighbour: 7 leases have expired",
            ]
        );
    }
}
