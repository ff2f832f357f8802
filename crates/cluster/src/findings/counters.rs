//! Rules about what has accumulated since a member started: revisions, slow applies, failed proposals and round trips.
//!
//! A counter does not say when something happened, and it stays up after the cause is fixed. These findings are
//! therefore informational, unless the cause is lasting by nature.

use std::time::Duration;

use super::coverage::names;
use super::{Finding, Remedy, Severity, Thresholds, Verdict, all_unknown};
use crate::audit::Gap;
use crate::model::{ClusterSnapshot, Measure, MemberSnapshot};
use crate::plan::Operation;
use crate::text::short_duration;

/// Below this many revisions, a cluster that has not compacted may simply be new or idle.
const HISTORY_MIN: i64 = 10_000;

/// Longer than any common compaction period.
const COMPACTION_OVERDUE: Duration = Duration::from_hours(48);

/// The offered compaction keeps this many revisions, so that watchers that are slightly behind can continue.
const HISTORY_KEPT: i64 = 1_000;

/// Starts and elections cause a few slow applies and failed proposals in any cluster.
const EVENTS_MIN: u64 = 10;

/// Rarer events than this are background noise.
const EVENTS_PER_HOUR_MIN: f64 = 1.0;

/// Checks that the history is being compacted.
pub(super) fn compaction(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let compacted = cluster.members.iter().filter_map(|m| m.compact_revision.known()).max();
    let Some((&compacted, &revision)) = compacted.zip(cluster.revision.known()) else {
        return Verdict::NotKnown("no member reports its last compaction".into());
    };
    let history = revision - compacted.max(0);
    let last = cluster.members.iter().filter_map(|m| m.last_compaction.known()).max();
    let quiet_for = match last {
        Some(at) => Some(cluster.at.duration_since(*at).unsigned_abs()),
        None => cluster.members.iter().filter_map(|m| m.uptime(cluster.at)).max(),
    };
    let title = match quiet_for {
        _ if history < HISTORY_MIN => return Verdict::fine(),
        _ if compacted <= 0 => "the history has never been compacted".to_owned(),
        Some(quiet) if quiet > COMPACTION_OVERDUE => {
            format!("the history has not been compacted for {}", short_duration(quiet))
        }
        _ => return Verdict::fine(),
    };
    let compact = Operation::Compact { revision: Some(revision - HISTORY_KEPT) };
    let finding = Finding::new("compaction", Severity::Info, title)
        .evidence(format!("{history} old revisions are stored; they count toward the quota"))
        .advice(
            "Compact now. Then restart the members one at a time with --auto-compaction-retention=1h. With \
             Kubernetes, check the API server's --etcd-compaction-interval instead.",
        )
        .remedy(Remedy::by_plan(cluster, "discard the old revisions", compact))
        .chart(Measure::DbSize);
    Verdict::Checked(vec![finding])
}

pub(super) fn slow_applies(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let advice = "Each took more than 100 ms by default. Search the member's log for \"apply request took too long\", which \
                  names the request. The usual causes are large range reads, a slow disk and too little CPU.";
    let count = |member: &MemberSnapshot| member.slow_applies.known().copied();
    frequent(cluster, "slow-applies", "slow applies", count, advice)
}

pub(super) fn failed_proposals(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let advice = "Writes fail during elections and while there is no quorum. If the count still grows, check the \
                  disks and the network between the members.";
    let count = |member: &MemberSnapshot| Some(member.since_start.known()?.failed_proposals);
    frequent(cluster, "failed-proposals", "failed proposals", count, advice)
}

fn frequent(
    cluster: &ClusterSnapshot,
    rule: &'static str,
    what: &str,
    count: fn(&MemberSnapshot) -> Option<u64>,
    advice: &str,
) -> Verdict {
    if let Some(reason) = all_unknown(cluster.members.iter().map(|member| &member.since_start)) {
        return Verdict::NotKnown(reason);
    }
    let (mut members, mut evidence) = (Vec::new(), Vec::new());
    for member in &cluster.members {
        let Some(count) = count(member).filter(|count| *count >= EVENTS_MIN) else { continue };
        let uptime = member.uptime(cluster.at);
        if count as f64 >= EVENTS_PER_HOUR_MIN * uptime.unwrap_or_default().as_secs_f64() / 3600.0 {
            let ago = uptime.map_or_else(String::new, |it| format!(" {} ago", short_duration(it)));
            evidence.push(format!("{count} since {} started{ago}", member.label()));
            members.push(member);
        }
    }
    if members.is_empty() {
        return Verdict::fine();
    }
    let finding =
        Finding::new(rule, Severity::Info, format!("{what} on {}", names(members.clone())))
            .about(members.iter().map(|member| member.id))
            .subject("")
            .evidence(evidence.join("; "))
            .advice(advice);
    Verdict::Checked(vec![finding])
}

/// Checks that round trips between the members are well within Raft's timeouts.
pub(super) fn peer_latency(cluster: &ClusterSnapshot, thresholds: &Thresholds) -> Verdict {
    if cluster.members.len() == 1 {
        return Verdict::NotApplicable("the member has no peers".into());
    }
    if let Some(reason) = all_unknown(cluster.members.iter().map(|member| &member.since_start)) {
        return Verdict::NotKnown(reason);
    }
    let mut links = Vec::new();
    for from in &cluster.members {
        let trips = from.since_start.known().into_iter().flat_map(|it| &it.peer_round_trips);
        links.extend(trips.filter_map(|it| Some((from, cluster.member(it.peer)?, it.mean_ms))));
    }
    let Some(worst) = links.iter().map(|(.., ms)| *ms).reduce(f64::max) else {
        let reason = "the members have not measured a round trip yet";
        return Verdict::Blocked(Gap::new(reason, "Check again a minute after they started."));
    };
    let [heartbeat, election] =
        [thresholds.heartbeat(), thresholds.election()].map(|it| it.as_secs_f64() * 1e3);
    links.retain(|(.., ms)| *ms > heartbeat);
    if links.is_empty() {
        let timeouts = thresholds.describe_timeouts();
        return Verdict::Passed(format!(
            "peer round trips average at most {worst:.1} ms; {timeouts}"
        ));
    }
    // The member that all slow links have in common is the distant one.
    let is_on_all =
        |m: &&MemberSnapshot| links.iter().all(|(a, b, _)| [a.id, b.id].contains(&m.id));
    let suspects: Vec<_> = cluster.members.iter().filter(is_on_all).collect();
    let title = match suspects[..] {
        [only] => format!("slow network between {} and its peers", only.label()),
        _ => "slow network between the members".to_owned(),
    };
    let each = links.iter().map(|(a, b, ms)| format!("{} to {} {ms:.0} ms", a.label(), b.label()));
    let each = each.collect::<Vec<_>>().join(", ");
    let severity = if worst > election / 2.0 { Severity::Warning } else { Severity::Info };
    let needed = (worst / 50.0).ceil() * 50.0;
    let finding = Finding::new("peer-latency", severity, title)
        .about(suspects.iter().map(|member| member.id))
        .subject("")
        .evidence(format!("mean round trip since start: {each}; {}", thresholds.describe_timeouts()))
        .advice(format!(
            "Late heartbeats cause elections. Fix the network. If the distance is intended, restart the members one at \
             a time with --heartbeat-interval={needed:.0} --election-timeout={:.0}.",
            needed * 10.0
        ));
    Verdict::Checked(vec![finding])
}
