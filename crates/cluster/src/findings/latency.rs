//! Rules about latency: WAL fsync, backend commit and linearizable reads.

use std::time::Duration;

use super::{Finding, Severity, Thresholds, Verdict, all_unknown};
use crate::model::{ClusterSnapshot, Measure, MemberSnapshot, Value};

struct Limits {
    good: Duration,
    warning: Duration,
    critical: Duration,
}

impl Limits {
    fn severity(&self, p99: Duration) -> Option<Severity> {
        match p99 {
            p99 if p99 > self.critical => Some(Severity::Critical),
            p99 if p99 > self.warning => Some(Severity::Warning),
            p99 if p99 > self.good => Some(Severity::Info),
            _ => None,
        }
    }
}

pub(super) fn fsync(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    let limits = Limits {
        good: thresholds.fsync_good,
        warning: thresholds.fsync_warning,
        critical: thresholds.fsync_critical,
    };
    let advice = "Every write waits for this fsync. Give the member a dedicated SSD, and check for other processes writing to its disk.";
    percentile(snapshot, "fsync", "WAL fsync", |m| &m.fsync_p99, &limits, advice, Measure::Fsync)
}

pub(super) fn commit(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    let limits = Limits {
        good: thresholds.commit_good,
        warning: thresholds.commit_warning,
        critical: Duration::MAX,
    };
    let advice = "The disk is slow or busy. Large values and many keys per commit make it worse.";
    percentile(
        snapshot,
        "commit",
        "backend commit",
        |m| &m.commit_p99,
        &limits,
        advice,
        Measure::Commit,
    )
}

fn percentile(
    snapshot: &ClusterSnapshot,
    rule: &'static str,
    what: &str,
    figure: impl Fn(&MemberSnapshot) -> &Value<Duration>,
    limits: &Limits,
    advice: &str,
    chart: Measure,
) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(&figure)) {
        return Verdict::NotKnown(reason);
    }
    let slow = snapshot.members.iter().filter_map(|member| {
        let p99 = *figure(member).known()?;
        Some(Slow { severity: limits.severity(p99)?, member, took: p99 })
    });
    let latency_rule = LatencyRule {
        rule,
        title: format!("slow {what}"),
        measure: "p99 over the last minute",
        good: limits.good,
        advice,
        chart,
    };
    Verdict::Checked(together(&slow.collect::<Vec<_>>(), &latency_rule))
}

struct Slow<'a> {
    severity: Severity,
    member: &'a MemberSnapshot,
    took: Duration,
}

struct LatencyRule<'a> {
    rule: &'static str,
    title: String,
    measure: &'a str,
    good: Duration,
    advice: &'a str,
    chart: Measure,
}

/// Members tend to be slow together, so they are grouped into one finding per severity.
fn together(slow: &[Slow<'_>], latency_rule: &LatencyRule<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for severity in [Severity::Critical, Severity::Warning, Severity::Info] {
        let alike: Vec<_> = slow.iter().filter(|slow| slow.severity == severity).collect();
        if alike.is_empty() {
            continue;
        }
        let names: Vec<_> = alike.iter().map(|slow| slow.member.label()).collect();
        let times: Vec<_> =
            alike.iter().map(|slow| format!("{} {}", slow.member.label(), ms(slow.took))).collect();
        let title = format!("{} on {}", latency_rule.title, names.join(", "));
        let evidence = format!(
            "{}: {}; should be at most {}",
            latency_rule.measure,
            times.join(", "),
            ms(latency_rule.good)
        );
        let finding = Finding::new(latency_rule.rule, severity, title)
            .about(alike.iter().map(|slow| slow.member.id))
            .subject(severity.word())
            .evidence(evidence)
            .advice(latency_rule.advice)
            .chart(latency_rule.chart);
        findings.push(finding);
    }
    findings
}

fn ms(duration: Duration) -> String {
    format!("{:.0} ms", duration.as_secs_f64() * 1e3)
}

pub(super) fn linearizable_read(snapshot: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    let reads = snapshot.members.iter().map(|member| &member.linearizable_read);
    if let Some(reason) = all_unknown(reads) {
        return Verdict::NotKnown(reason);
    }
    let limit = thresholds.linearizable_read;
    let slow = snapshot.members.iter().filter_map(|member| {
        let took = *member.linearizable_read.known()?;
        (took > limit).then_some(Slow { severity: Severity::Warning, member, took })
    });
    let latency_rule = LatencyRule {
        rule: "read-latency",
        title: "slow linearizable reads".into(),
        measure: "latest read",
        good: limit,
        advice: "This is normal during a leader election. If it persists, check the network between the members and the \
         leader's disk: a linearizable read needs the leader and a quorum.",
        chart: Measure::Read,
    };
    Verdict::Checked(together(&slow.collect::<Vec<_>>(), &latency_rule))
}
