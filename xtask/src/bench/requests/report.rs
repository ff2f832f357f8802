//! Collects the results of all rounds, and prints their medians side by side.

use std::fmt::Write as _;

use serde::Serialize;

use crate::bench::case::{Case, Work};
use crate::bench::drive::Sample;
use crate::bench::servers::Subject;
use crate::bench::statistics::median;

/// One case of one server in one round.
#[derive(Clone, Serialize)]
pub struct Record {
    pub members: usize,
    #[serde(serialize_with = "by_display")]
    pub case: Case,
    pub subject: Subject,
    pub round: usize,
    pub per_second: f64,
    pub p50_us: u64,
    pub p99_us: u64,
    pub server_cpu_us: f64,
    pub errors: u64,
}

fn by_display<S: serde::Serializer>(case: &Case, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(case)
}

impl Record {
    pub fn new(
        members: usize,
        case: Case,
        subject: Subject,
        round: usize,
        sample: &Sample,
    ) -> Self {
        // Counts of a benchmark stay far below 2^52.
        let operations = sample.operations as f64;
        Self {
            members,
            case,
            subject,
            round,
            per_second: operations / sample.elapsed.as_secs_f64(),
            p50_us: sample.latencies.percentile(0.5),
            p99_us: sample.latencies.percentile(0.99),
            server_cpu_us: sample.server_cpu.as_secs_f64() * 1e6 / operations,
            errors: sample.errors,
        }
    }
}

/// The largest resident memory of all members over one round.
#[derive(Clone, Serialize)]
pub struct Memory {
    pub members: usize,
    pub subject: Subject,
    pub round: usize,
    pub peak_rss_bytes: u64,
}

#[derive(Default, Serialize)]
pub struct Report {
    pub records: Vec<Record>,
    pub memory: Vec<Memory>,
    /// The disk baseline of each round.
    pub synced_write_us: Vec<f64>,
}

/// Medians over the rounds.
struct Measurements {
    rate: f64,
    p50: f64,
    p99: f64,
    cpu: f64,
    errors: u64,
}

impl Report {
    fn measurements(&self, members: usize, case: Case, subject: Subject) -> Option<Measurements> {
        // The echo server is a single process, so its results apply to every cluster size.
        let is_size = |r: &Record| r.members == members || subject == Subject::Floor;
        let is_selected = |r: &&Record| r.case == case && r.subject == subject && is_size(r);
        let records: Vec<&Record> = self.records.iter().filter(is_selected).collect();
        let of = |field: fn(&Record) -> f64| median(records.iter().map(|r| field(r)).collect());
        Some(Measurements {
            rate: of(|r| r.per_second)?,
            p50: of(|r| r.p50_us as f64)?,
            p99: of(|r| r.p99_us as f64)?,
            cpu: of(|r| r.server_cpu_us)?,
            errors: records.iter().map(|r| r.errors).sum(),
        })
    }

    /// The table of one cluster size.
    pub fn table(&self, members: usize, cases: &[Case]) -> String {
        let plural = if members == 1 { "" } else { "s" };
        let mut out = format!(
            "\n{members} member{plural}: medians; times in ms, CPU in µs per operation, summed over all members\n"
        );
        let heads = ["rate/s", "p50", "p99", "CPU"];
        let heads: Vec<String> = heads.iter().map(|head| format!("{head:>9}")).collect();
        let heads = heads.concat();
        let _ = writeln!(
            out,
            "{:<24}| Quorate {heads:>31} | etcd {:>31} | ×rate  ×p50  ×CPU | floor CPU",
            "",
            heads.trim_start()
        );
        for &case in cases {
            let of = |subject| self.measurements(members, case, subject);
            let (ours, theirs, floor) =
                (of(Subject::Quorate), of(Subject::Etcd), of(Subject::Floor));
            let floor = floor.map_or_else(|| "-".to_owned(), |m| format!("{:.1}", m.cpu));
            let line = format!(
                "{case:<24}| {} | {} | {} | {floor:>9}",
                columns(ours.as_ref()),
                columns(theirs.as_ref()),
                ratios(ours.as_ref(), theirs.as_ref()),
            );
            let _ = writeln!(out, "{line}");
        }
        for subject in [Subject::Quorate, Subject::Etcd] {
            if let Some(peak) = self.peak_memory(members, subject) {
                let _ = writeln!(out, "peak memory of {subject:?}: {:.0} MB", peak / 1e6);
            }
        }
        if let Some(took) = median(self.synced_write_us.clone()) {
            let _ = writeln!(out, "disk floor: a small synced write takes {took:.0} µs");
        }
        let single_put = |subject| self.measurements(members, Case::SINGLE_CLIENT_PUT, subject);
        if let (Some(floor), Some(theirs)) =
            (single_put(Subject::Synced), single_put(Subject::Etcd))
        {
            let (p50, cpu) = (floor.p50 / theirs.p50, floor.cpu / theirs.cpu);
            let _ = writeln!(
                out,
                "single-client put floor (echo server with fsync): p50 {p50:.2}, CPU {cpu:.2} × etcd's"
            );
        }
        out
    }
}

/// The target for a case's CPU time, as a share of etcd's.
fn cpu_goal(case: Case) -> Option<f64> {
    match case {
        // This case has no target, because its cost is dominated by the context switches that keep
        // disk I/O off the Raft thread.
        Case::SINGLE_CLIENT_PUT => None,
        Case { work: Work::Lease, .. } | Case { work: Work::Watch, clients: 100 } => Some(0.2),
        _ => Some(0.33),
    }
}

/// The target for peak memory, as a share of etcd's.
const MEMORY_GOAL: f64 = 0.5;

impl Report {
    /// Reports whether each measured goal is met for this cluster size.
    pub fn goals(&self, members: usize, cases: &[Case]) -> String {
        let mut out = String::new();
        let mut report_goal = |what: String, share: f64, goal: f64| {
            let word = if (share * 100.0).round() <= goal * 100.0 { "met" } else { "MISSED" };
            let _ = writeln!(out, "goal: {what} ≤ {goal} × etcd's: {share:.2}, {word}");
        };
        for &case in cases {
            let of = |subject| self.measurements(members, case, subject);
            let (Some(ours), Some(theirs)) = (of(Subject::Quorate), of(Subject::Etcd)) else {
                continue;
            };
            if let Some(goal) = cpu_goal(case) {
                report_goal(format!("CPU of {case}"), ours.cpu / theirs.cpu, goal);
            }
        }
        let peak = |subject| self.peak_memory(members, subject);
        if let (Some(ours), Some(theirs)) = (peak(Subject::Quorate), peak(Subject::Etcd)) {
            report_goal("peak memory".to_owned(), ours / theirs, MEMORY_GOAL);
        }
        out
    }

    fn peak_memory(&self, members: usize, subject: Subject) -> Option<f64> {
        let samples = self.memory.iter().filter(|m| m.members == members && m.subject == subject);
        median(samples.map(|m| m.peak_rss_bytes as f64).collect())
    }
}

fn columns(measurements: Option<&Measurements>) -> String {
    measurements.map_or_else(
        || format!("{:>39}", "-"),
        |m| {
            let errors = if m.errors == 0 { String::new() } else { format!("!{}", m.errors) };
            let (p50, p99) = (m.p50 / 1e3, m.p99 / 1e3);
            format!("{:>9.0}{p50:>9.2}{p99:>9.1}{:>9.1}{errors:>3}", m.rate, m.cpu)
        },
    )
}

fn ratios(ours: Option<&Measurements>, theirs: Option<&Measurements>) -> String {
    match (ours, theirs) {
        (Some(a), Some(b)) => {
            format!("{:>5.2} {:>5.2} {:>5.2}", a.rate / b.rate, a.p50 / b.p50, a.cpu / b.cpu)
        }
        _ => format!("{:>17}", "-"),
    }
}
