//! Rules about latency: WAL fsync, backend commit and linearizable reads.

use std::time::Duration;

use super::coverage::{failed_reads, names};
use super::{Finding, Remedy, Rule, Severity, Thresholds, Verdict, all_unknown, limits};
use crate::audit::{Gap, GapKind};
use crate::plan::Operation;
use quorate_observe::{ClusterSnapshot, Measure, MemberSnapshot, MemberState, Totals, Value};

/// A latency must be observed for this long before it causes a warning.
const WARNING_WINDOW_MIN: Duration = Duration::from_secs(5);

/// A latency must be observed for this long before it causes an info finding. Until then, the p99 since the member
/// started is used.
const INFO_WINDOW_MIN: Duration = Duration::from_secs(30);

/// Whether a member looks slow, but has not been watched for long enough to warn.
pub(super) fn is_latency_undecided(cluster: &ClusterSnapshot, thresholds: &Thresholds) -> bool {
    cluster.members.iter().any(|member| {
        let has_slow_disk = member.fsync_p99.known() > Some(&thresholds.fsync_warning())
            || member.commit_p99.known() > Some(&limits::COMMIT_WARNING);
        let has_slow_reads = member.linearizable_read.known() > Some(&limits::LINEARIZABLE_READ);
        (has_slow_disk && member.latency_window < WARNING_WINDOW_MIN)
            || (has_slow_reads && is_session_new(cluster))
    })
}

/// The window of the leader changes doubles as the time for which this session has been polling.
fn is_session_new(cluster: &ClusterSnapshot) -> bool {
    cluster.leader_changes.window < WARNING_WINDOW_MIN
}

/// Picks one latency of a member: its recent p99, and its recurring latency, which is the highest value that several
/// recent samples have reached.
type Recent = fn(&MemberSnapshot) -> (&Value<Duration>, Duration);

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
        good: limits::FSYNC_GOOD,
        warning: thresholds.fsync_warning(),
        // An fsync that outlasts the election timeout is critical.
        critical: thresholds.election(),
    };
    let advice = format!(
        "Every write waits for this fsync. Give the member a dedicated SSD, and check for other processes writing to its \
         disk. Fsyncs that approach the Raft timeouts cause elections: {}.",
        thresholds.describe_timeouts()
    );
    let rule = LatencyRule {
        rule: Rule::Fsync,
        title: "slow WAL fsync",
        good: limits.good,
        advice: &advice,
        chart: Measure::Fsync,
    };
    let recent: Recent = |member| (&member.fsync_p99, member.recurring.fsync);
    check_p99(snapshot, &rule, &limits, recent, |totals| &totals.fsync_p99)
}

pub(super) fn commit(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let limits = Limits {
        good: limits::COMMIT_GOOD,
        warning: limits::COMMIT_WARNING,
        critical: Duration::MAX,
    };
    let rule = LatencyRule {
        rule: Rule::Commit,
        title: "slow backend commit",
        good: limits.good,
        advice: "The disk is slow or busy. Large values and many keys per commit make it worse.",
        chart: Measure::Commit,
    };
    let recent: Recent = |member| (&member.commit_p99, member.recurring.commit);
    check_p99(snapshot, &rule, &limits, recent, |totals| &totals.commit_p99)
}

/// Judges each member by its recent writes. If those are too few, it is judged by all writes since it started.
fn check_p99(
    snapshot: &ClusterSnapshot,
    rule: &LatencyRule<'_>,
    limits: &Limits,
    recent: Recent,
    total: fn(&Totals) -> &Value<Duration>,
) -> Verdict {
    if let Some(reason) = all_unknown(snapshot.members.iter().map(|member| &member.metrics_url)) {
        return Verdict::NoInput(reason);
    }
    let (mut slow, mut idle) = (Vec::new(), Vec::new());
    for member in &snapshot.members {
        let Some(totals) = member.since_start.known() else { continue };
        let (p99, recurring) = recent(member);
        // A p99 counts only up to the latency that has recurred. A single outlier is at most an info finding.
        let severity_of = |p99: Duration| {
            let info = (p99 > limits.warning).then_some(Severity::Info);
            limits.severity(p99.min(recurring)).or(info)
        };
        let is_sampled_enough = |p99: &&Duration| match severity_of(**p99) {
            None => true,
            Some(Severity::Info) => member.latency_window >= INFO_WINDOW_MIN,
            Some(Severity::Warning | Severity::Critical) => {
                member.latency_window >= WARNING_WINDOW_MIN
            }
        };
        let (took, severity, caption) =
            match (p99.known().filter(is_sampled_enough), total(totals).known()) {
                // A disk that stalls now and then looks fast in most short windows.
                (Some(&now), Some(&since_start))
                    if severity_of(now).is_none() && since_start > limits.warning =>
                {
                    (since_start, Some(Severity::Info), "p99 since start".to_owned())
                }
                (Some(&p99), _) => {
                    let seconds = member.latency_window.as_secs_f64().max(1.0);
                    (p99, severity_of(p99), format!("p99 over the last {seconds:.0} s"))
                }
                // The cause may be long gone, so this is only an info finding.
                (None, Some(&p99)) => (
                    p99,
                    limits.severity(p99).map(|_| Severity::Info),
                    "p99 since start".to_owned(),
                ),
                (None, None) => {
                    idle.push(member);
                    continue;
                }
            };
        slow.extend(severity.map(|severity| Slow { severity, member, took, caption }));
    }
    let gap = (!idle.is_empty()).then(|| {
        let reason = format!("too few writes to measure the disk of {}", names(idle));
        Gap::new(reason, "Check again while clients are writing.").with_kind(GapKind::Harmless)
    });
    let findings = group_by_severity(&slow, rule).into_iter();
    let findings = findings.map(|finding| with_another_leader(snapshot, finding, &slow));
    Verdict::PartlyChecked(findings.collect(), gap.into_iter().collect())
}

/// A write waits for the leader's disk, but only for the faster ones among the followers'.
fn with_another_leader(cluster: &ClusterSnapshot, finding: Finding, slow: &[Slow<'_>]) -> Finding {
    let is_problem = |it: &Slow<'_>, id| it.member.id == id && it.severity < Severity::Info;
    let leader = cluster
        .leader_member()
        .filter(|it| finding.members.contains(&it.id) && finding.severity < Severity::Info);
    let fast = cluster.voters().filter(|it| {
        it.state == MemberState::Healthy && !slow.iter().any(|slow| is_problem(slow, it.id))
    });
    let (Some(leader), Some(to)) =
        (leader, fast.min_by_key(|it| it.fsync_p99.known().copied().unwrap_or(Duration::MAX)))
    else {
        return finding;
    };
    let title = format!("meanwhile, transfer leadership to {}", to.label());
    let transfer = Remedy::by_plan(cluster, title, Operation::MoveLeader { to: to.id });
    let sentence = format!("{} is the leader, so it delays all members.", leader.label());
    finding.and(&sentence).look_closer(cluster, leader.id).remedy(transfer)
}

struct Slow<'a> {
    severity: Severity,
    member: &'a MemberSnapshot,
    took: Duration,
    /// What `took` is, including the time that it covers.
    caption: String,
}

struct LatencyRule<'a> {
    rule: Rule,
    title: &'a str,
    good: Duration,
    advice: &'a str,
    chart: Measure,
}

/// Members tend to be slow together, so they are grouped into one finding per severity.
fn group_by_severity(slow: &[Slow<'_>], latency_rule: &LatencyRule<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for severity in [Severity::Critical, Severity::Warning, Severity::Info] {
        let alike: Vec<_> = slow.iter().filter(|slow| slow.severity == severity).collect();
        if alike.is_empty() {
            continue;
        }
        let names: Vec<_> = alike.iter().map(|slow| slow.member.label()).collect();
        let measures = alike.chunk_by(|a, b| a.caption == b.caption).map(|same| {
            let times =
                same.iter().map(|slow| format!("{} {}", slow.member.label(), ms(slow.took)));
            format!("{}: {}", same[0].caption, times.collect::<Vec<_>>().join(", "))
        });
        let measures = measures.collect::<Vec<_>>().join("; ");
        let title = format!("{} on {}", latency_rule.title, names.join(", "));
        let evidence = format!("{measures}; should be at most {}", ms(latency_rule.good));
        let finding = Finding::new(latency_rule.rule, severity, title)
            .about(alike.iter().map(|slow| slow.member.id))
            .subject(severity.label())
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

pub(super) fn linearizable_read(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let reads = snapshot.members.iter().map(|member| &member.linearizable_read);
    if let Some(reason) = all_unknown(reads) {
        return Verdict::NoInput(reason);
    }
    let limit = limits::LINEARIZABLE_READ;
    let slow = snapshot.members.iter().filter_map(|member| {
        let took = *member.linearizable_read.known()?;
        // The cluster's own clients do not pay for the plugin's tunnel.
        let tunnel = snapshot.place().workload().and(member.round_trip.known());
        let limit = limit + tunnel.copied().unwrap_or_default();
        let is_slow = took.min(member.recurring.read) > limit && !is_session_new(snapshot);
        let caption = "latest read".to_owned();
        is_slow.then_some(Slow { severity: Severity::Warning, member, took, caption })
    });
    let latency_rule = LatencyRule {
        rule: Rule::ReadLatency,
        title: "slow linearizable reads",
        good: limit,
        advice: "This is normal during a leader election. If it persists, check the network between the members and the \
         leader's disk: a linearizable read needs the leader and a quorum.",
        chart: Measure::Read,
    };
    let gaps = failed_reads(snapshot, |member| &member.linearizable_read);
    Verdict::PartlyChecked(group_by_severity(&slow.collect::<Vec<_>>(), &latency_rule), gaps)
}
