//! Keeps the disk from being blamed for slowness that the load explains.
//!
//! Large reads and write storms take CPU time, memory and disk bandwidth from the member, so its fsyncs, commits and
//! reads all take longer. A new disk would not help.

use crate::findings::{Finding, Report, Rule, Severity, limits};
use quorate_observe::ClusterSnapshot;

/// The rules that report latency without knowing its cause.
const LATENCY_RULES: [Rule; 4] = [Rule::Fsync, Rule::Commit, Rule::ReadLatency, Rule::PeerLatency];

/// Moves each latency finding that a load finding explains into that finding's evidence.
pub fn attribute_slowness(report: &mut Report, cluster: &ClusterSnapshot) {
    let is_latency = |finding: &Finding| LATENCY_RULES.contains(&finding.rule);
    let (latency_findings, mut kept): (Vec<_>, Vec<_>) =
        std::mem::take(&mut report.findings).into_iter().partition(is_latency);
    for mut slow in latency_findings {
        match kept.iter_mut().find(|load| explains(load, &slow, cluster)) {
            Some(load) => {
                let Finding { title, evidence, .. } = &slow;
                load.evidence += &format!(". This load may also explain: {title} ({evidence})");
                report.explained.push(slow);
            }
            None => {
                if was_under_load(&slow, cluster) {
                    slow.advice.insert_str(
                        0,
                        "Heavy client load in the last minute may be the cause: check again a minute after it has ended. ",
                    );
                }
                kept.push(slow);
            }
        }
    }
    report.findings = kept;
}

/// Whether the `load` finding accounts for the latency finding `slow`.
fn explains(load: &Finding, slow: &Finding, cluster: &ClusterSnapshot) -> bool {
    let is_affected = match load.rule {
        // Reads compete for CPU time and memory, but cannot hold up an fsync for half a second, which is what a
        // warning means. Worse severities sort first.
        Rule::LargeReads if slow.rule == Rule::Fsync && slow.severity < Severity::Info => false,
        Rule::LargeReads => slow.members.iter().all(|member| load.members.contains(member)),
        // Every member writes the same data. If only a minority is slow, their disks differ.
        Rule::WriteStorm => {
            slow.severity == Severity::Info || slow.members.len() * 2 > cluster.members.len()
        }
        _ => false,
    };
    // A single large read explains nothing. An fsync of more than a second causes elections, whatever the reason.
    is_affected && load.severity == Severity::Warning && slow.severity != Severity::Critical
}

/// The percentiles cover a minute, so they stay high for longer than the load finding lasts.
fn was_under_load(slow: &Finding, cluster: &ClusterSnapshot) -> bool {
    let loads = slow.members.iter().filter_map(|id| cluster.member(*id)?.load.known());
    let peak = loads.map(|load| load.peak_bytes_per_second).fold(0.0, f64::max);
    // One large response per second counts as heavy load.
    peak >= limits::RESPONSE_BYTES
}
