//! Keeps the disk from being blamed for slowness that the load explains.
//!
//! Large reads and write storms take CPU time, memory and disk bandwidth from the member, so its fsyncs, commits and
//! reads all take longer. A new disk would not help.

use super::rules::{LARGE_READS, WRITE_STORM};
use crate::findings::{Finding, Severity, Thresholds};
use crate::model::ClusterSnapshot;

/// The rules that report latency without knowing its cause.
const LATENCY_RULES: [&str; 3] = ["fsync", "commit", "read-latency"];

/// Moves each latency finding that a load finding explains into that finding's evidence.
pub fn attribute_slowness(
    findings: &mut Vec<Finding>,
    cluster: &ClusterSnapshot,
    thresholds: &Thresholds,
) {
    let is_latency = |finding: &Finding| LATENCY_RULES.contains(&finding.rule);
    let (slow, mut kept): (Vec<_>, Vec<_>) =
        std::mem::take(findings).into_iter().partition(is_latency);
    for mut slow in slow {
        match kept.iter_mut().find(|load| explains(load, &slow, cluster)) {
            Some(load) => {
                let Finding { title, evidence, .. } = &slow;
                load.evidence += &format!(". This load may also explain: {title} ({evidence})");
                load.severity = load.severity.min(slow.severity);
            }
            None => {
                if was_under_load(&slow, cluster, thresholds) {
                    slow.advice.insert_str(
                        0,
                        "Heavy client load in the last minute may be the cause: check again a minute after it has ended. ",
                    );
                }
                kept.push(slow);
            }
        }
    }
    *findings = kept;
}

fn explains(load: &Finding, slow: &Finding, cluster: &ClusterSnapshot) -> bool {
    let is_affected = match load.rule {
        LARGE_READS => slow.members.iter().all(|member| load.members.contains(member)),
        // Every member writes the same data. If only a minority is slow, their disks differ.
        WRITE_STORM => slow.members.len() * 2 > cluster.members.len(),
        _ => return false,
    };
    match slow.severity {
        Severity::Info => true,
        Severity::Warning => is_affected,
        // An fsync of more than a second causes elections, whatever the reason.
        Severity::Critical => false,
    }
}

/// The percentiles cover a minute, so they stay high for longer than the load finding lasts.
fn was_under_load(slow: &Finding, cluster: &ClusterSnapshot, thresholds: &Thresholds) -> bool {
    let loads = slow.members.iter().filter_map(|id| cluster.member(*id)?.load.known());
    let peak = loads.map(|load| load.peak_bytes_per_second).fold(0.0, f64::max);
    peak >= thresholds.load.response_bytes
}
