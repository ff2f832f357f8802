//! The rules about client load: large reads, write storms, lease leaks, slow watchers and failing requests.
//!
//! `top` is the request statistics by client and prefix, which only Quorate members provide.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_advice::{Flag, Title};

use super::culprit::Culprit;
use crate::audit::{Gap, LeaseCount};
use crate::findings::latency::is_latency_undecided;
use crate::findings::{
    Finding, Remedy, Rule, Severity, Thresholds, Verdict, all_unknown, limits, minor_and_patch,
};
use crate::plan::Etcdctl;
use quorate_advice::text::{bytes, printable};
use quorate_observe::{ClusterSnapshot, LeaseLoad, Measure, MemberLoad, MemberSnapshot};

const READ_METHODS: [&str; 3] = ["Range", "RangeStream", "Txn"];
const WRITE_METHODS: [&str; 3] = ["Put", "Txn", "DeleteRange"];

/// Fewer large reads may be a single job, such as a controller that starts.
const REPEATED_READS: f64 = 3.0;

/// Errors in a shorter time may be a burst, such as the reconnects after a restart.
const ERROR_WINDOW_MIN: Duration = Duration::from_secs(5);

/// How long a one-shot check keeps polling to confirm a possible finding.
const OBSERVATION_MAX: Duration = Duration::from_secs(7);

/// What a revision needs in the database beyond its key and value.
const REVISION_OVERHEAD_BYTES: f64 = 64.0;

/// A longer lease TTL is treated as this long when renewals are compared with the number of leases.
const RENEWAL_SECONDS_MAX: f64 = 900.0;

const QUOTA_DEFAULT_BYTES: u64 = 2 << 30;

/// The members whose load is known.
fn loads(
    cluster: &ClusterSnapshot,
) -> impl Iterator<Item = (&MemberSnapshot, &MemberLoad)> + Clone {
    cluster.members.iter().filter_map(|member| Some((member, member.load.known()?)))
}

/// Writes and leases are replicated, so one member shows them all. A follower that is catching up would overstate them.
fn leader_load(cluster: &ClusterSnapshot) -> Result<(&MemberSnapshot, &MemberLoad), String> {
    let leader = cluster.leader_member().ok_or("leader unknown")?;
    let unknown = || leader.load.reason().unwrap_or("leader not responding").to_owned();
    Ok((leader, leader.load.known().ok_or_else(unknown)?))
}

fn if_load_is_known(cluster: &ClusterSnapshot, findings: impl Iterator<Item = Finding>) -> Verdict {
    match all_unknown(cluster.members.iter().map(|member| &member.load)) {
        Some(reason) => Verdict::NoInput(reason),
        None => Verdict::Checked(findings.collect()),
    }
}

fn into_verdict(cluster: &ClusterSnapshot, finding: Result<Option<Finding>, String>) -> Verdict {
    let release = cluster.leader_member().and_then(|it| minor_and_patch(it.version.known()?));
    match finding {
        Ok(found) => Verdict::Checked(found.into_iter().collect()),
        // Nothing that the operator does would supply the counters.
        Err(_) if release.is_some_and(|(minor, _)| minor < 4) => {
            Verdict::NotApplicable("its counters need etcd 3.4".into())
        }
        Err(reason) => Verdict::NoInput(reason),
    }
}

/// Whether a one-shot check should keep polling: the rates are not known yet, or a rule needs more time to be sure. On
/// a healthy cluster this ends with the second sample.
pub fn needs_longer_observation(cluster: &ClusterSnapshot, thresholds: &Thresholds) -> bool {
    let is_warming_up = |m: &MemberSnapshot| m.state.is_reached() && m.load.is_warming_up();
    let is_undecided = |load: &MemberLoad| {
        let is_newly_slow =
            load.slow_watchers > Some(0) && load.slow_watchers_for < limits::SLOW_WATCHER_TIME;
        let is_one_off = LargeReads::of(load).is_some_and(|reads| !reads.is_repeated());
        load.window < OBSERVATION_MAX && (is_newly_slow || is_one_off)
    };
    let has_new_errors = |finding: &Finding| !is_observed_for(cluster, finding, ERROR_WINDOW_MIN);
    cluster.members.iter().any(is_warming_up)
        || is_latency_undecided(cluster, thresholds)
        || failing_methods(cluster).iter().any(has_new_errors)
        || loads(cluster).any(|(_, load)| is_undecided(load))
}

/// The reads of one member in the window.
struct LargeReads {
    count: f64,
    mean_bytes: f64,
    bytes_per_second: f64,
}

impl LargeReads {
    /// `None` unless the mean response is large, overall or for one client.
    fn of(load: &MemberLoad) -> Option<Self> {
        let seconds = load.window.as_secs_f64();
        let reads = READ_METHODS.iter().filter_map(|name| load.methods.get(*name));
        let count = (reads.map(|method| method.per_second).sum::<f64>() * seconds).round();
        if count == 0.0 && load.events_per_second > Some(0.0) {
            // A watcher is catching up on large values.
            return None;
        }
        // A single client read is indistinguishable from our own probe, so assume at least one.
        let count = count.max(1.0);
        let bytes_per_second = load.response_bytes_per_second?;
        let mean_bytes = bytes_per_second * seconds / count;
        let is_diluted =
            |(size, rate): &(f64, f64)| mean_bytes >= *size && bytes_per_second >= *rate;
        let is_large =
            mean_bytes >= limits::RESPONSE_BYTES || limits::DILUTED_READS.iter().any(is_diluted);
        let on_average = Self { count, mean_bytes, bytes_per_second };
        is_large.then_some(on_average).or_else(|| Self::of_one_client(load))
    }

    /// Finds large reads among many small ones, in Quorate's request statistics.
    fn of_one_client(load: &MemberLoad) -> Option<Self> {
        let top = load.known_top()?;
        let reads = top.flows.iter().filter(|flow| READ_METHODS.contains(&flow.method.as_str()));
        let mut each = reads.map(|flow| {
            let (count, bytes) = (flow.requests.max(1) as f64, flow.response_bytes as f64);
            Self {
                count,
                mean_bytes: bytes / count,
                bytes_per_second: bytes / top.window_seconds.max(1.0),
            }
        });
        // The statistics cover a longer time than the rates, so they may show a client that has stopped.
        let is_current =
            |reads: &Self| load.response_bytes_per_second >= Some(reads.bytes_per_second / 2.0);
        each.find(|reads| {
            reads.mean_bytes >= limits::RESPONSE_BYTES && reads.is_repeated() && is_current(reads)
        })
    }

    fn is_repeated(&self) -> bool {
        self.count >= REPEATED_READS
    }
}

pub fn large_reads(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let findings = loads(cluster).filter_map(|(member, load)| {
        let reads = LargeReads::of(load)?;
        let severity = if reads.is_repeated() { Severity::Warning } else { Severity::Info };
        let mut finding = Finding::new(Rule::LargeReads, severity, format!("large range reads on {}", member.label()))
            .about([member.id])
            .evidence(format!(
                "{}/s of responses over the last {:.0} s, about {} per read",
                bytes(reads.bytes_per_second as u64),
                load.window.as_secs_f64(),
                bytes(reads.mean_bytes as u64),
            ))
            .advice("Stop the client, or make it read in pages and watch for changes. The member builds each response in memory, which slows all other requests.");
        if load.top.is_none() {
            finding = finding.remedy(Remedy::manual(
                "find the client: search the member's log for \"request stats\", which names the key and the address"));
        }
        let culprit = Culprit::of([load].into_iter(), &READ_METHODS, |row| row.response_bytes);
        Some(culprit.add_to(finding))
    });
    let unclear = loads(cluster).filter(|(_, load)| {
        load.response_bytes_per_second >= Some(limits::RESPONSE_BYTES_PER_SECOND)
            && load.known_top().is_none()
            && LargeReads::of(load).is_none()
    });
    let gaps = unclear.map(|(member, _)| {
        Gap::new(
            format!(
                "{} serves so many small reads that they could hide large ones",
                member.label()
            ),
            "Search its log for \"apply request took too long\".",
        )
    });
    match if_load_is_known(cluster, findings) {
        Verdict::Checked(findings) => Verdict::PartlyChecked(findings, gaps.collect()),
        unknown => unknown,
    }
}

pub fn write_storm(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    into_verdict(cluster, find_write_storm(cluster))
}

/// Writes are a storm if they would soon fill the quota, or if they are frequent and proposals queue up. The error is
/// the reason why the rates are unknown.
fn find_write_storm(cluster: &ClusterSnapshot) -> Result<Option<Finding>, String> {
    let (leader, load) = leader_load(cluster)?;
    let rates = load.writes_per_second.zip(load.written_bytes_per_second);
    let (writes, written) = rates.ok_or("the leader's metrics do not count writes")?;
    let quota = leader.db_quota.last().copied().unwrap_or(QUOTA_DEFAULT_BYTES);
    let growth = written + writes * REVISION_OVERHEAD_BYTES;
    let free = quota.saturating_sub(leader.db_in_use.last().copied().unwrap_or_default());
    let growth_in_fill_time = growth * limits::QUOTA_FILL_TIME.as_secs_f64();
    // Kubernetes compacts twice within `QUOTA_FILL_TIME`, so the free space has to last for half of that time.
    let fills_quota = written >= limits::WRITTEN_BYTES_PER_SECOND
        && (growth_in_fill_time >= quota as f64 || growth_in_fill_time / 2.0 >= free as f64);
    let pending: f64 = loads(cluster).filter_map(|(_, load)| load.pending_proposals).sum();
    let is_backlogged = writes >= limits::WRITES_PER_SECOND && pending >= limits::PENDING_PROPOSALS;
    if !fills_quota && !is_backlogged {
        return Ok(None);
    }
    let mut evidence = format!(
        "{writes:.0} writes/s with {}/s of keys and values over the last {:.0} s",
        bytes(written as u64),
        load.window.as_secs_f64(),
    );
    if is_backlogged {
        evidence += &format!("; {pending:.0} proposals are waiting");
    }
    if fills_quota {
        let minutes = (free as f64 / growth / 60.0).ceil().max(1.0);
        evidence += &format!("; without compaction, the quota is full within {minutes:.0} min");
    }
    let finding = Finding::new(Rule::WriteStorm, Severity::Warning, "write storm")
        .evidence(evidence)
        .advice("Stop or throttle the client that writes. The dashboard's load screen shows the hottest prefixes. Every write keeps its space until it is compacted.")
        .chart(Measure::Puts);
    let all = loads(cluster).map(|(_, load)| load);
    let culprit = match fills_quota {
        true => Culprit::of(all, &WRITE_METHODS, |row| row.request_bytes),
        false => Culprit::of(all, &WRITE_METHODS, |row| row.requests),
    };
    Ok(Some(culprit.add_to(finding)))
}

pub fn lease_leak(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let sample = cluster.audit.leases.as_ref().map(|audit| &audit.result);
    let abandoned = sample.and_then(|count| abandoned_leases(cluster, count.as_ref().ok()?));
    match (find_lease_leak(cluster), abandoned, sample) {
        (Ok(Some(finding)), ..) | (_, Some(finding), _) => Verdict::Checked(vec![finding]),
        (Ok(None), None, Some(Err(gap))) => Verdict::PartlyChecked(Vec::new(), vec![gap.clone()]),
        (by_counters, ..) => into_verdict(cluster, by_counters),
    }
}

/// Finds a leak in a sample of the leases. The leader's counters miss leaks from before the leader started, and leaks
/// that are masked by many renewals of other leases.
fn abandoned_leases(cluster: &ClusterSnapshot, count: &LeaseCount) -> Option<Finding> {
    let LeaseCount { total, estimated_without_keys: unused, mean_ttl_seconds: ttl, .. } = *count;
    let renewals = leader_load(cluster).ok()?.1.leases?.renewed_per_second;
    let unrenewed = match count.estimated_overdue {
        overdue if overdue >= limits::LEASES => format!("about {overdue} are overdue for renewal"),
        _ if are_mostly_renewed(unused, ttl as f64, renewals) => return None,
        _ => "few are renewed".to_owned(),
    };
    let is_leak = unused >= limits::LEASES && ttl >= limits::LEASE_TTL.as_secs();
    is_leak.then(|| {
        let evidence = format!(
            "of {total} leases, about {unused} have no keys (estimated from a sample); their mean TTL is {ttl} s, and {unrenewed}"
        );
        with_prune(leak_finding(evidence), cluster)
    })
}

/// A lease that is in use is renewed three times per TTL. The TTL is capped, so that frequent renewals of a few short
/// leases do not make many unused long leases look renewed.
fn are_mostly_renewed(leases: u64, ttl: f64, renewals_per_second: f64) -> bool {
    renewals_per_second * ttl.min(RENEWAL_SECONDS_MAX) >= leases as f64 / 2.0
}

fn leak_finding(evidence: String) -> Finding {
    Finding::new(Rule::LeaseLeak, Severity::Warning, "lease leak")
        .evidence(evidence)
        .advice("Stop the client, or make it reuse or revoke its leases. Leaked leases use memory until they expire.")
}

/// Adds the `lease prune` commands as remedies.
fn with_prune(finding: Finding, cluster: &ClusterSnapshot) -> Finding {
    let prune = |flags: &[&str]| Etcdctl::of(cluster).step(&[&["lease", "prune"], flags].concat());
    finding
        .remedy(Remedy::of(
            cluster,
            "revoke the leases that have no keys and are overdue for renewal",
            [prune(&[])],
        ))
        .remedy(Remedy::of(
            cluster,
            Title::when(
                "too many remain",
                "revoke every lease without keys; a client that still uses one loses its session",
            ),
            [prune(&[Flag::IncludeRecent.as_ref()])],
        ))
}

/// Finds a leak in the leader's counters: many long leases that are mostly not renewed, and that keep growing in number
/// or outnumber the keys. The error is the reason why the counters are unknown.
fn find_lease_leak(cluster: &ClusterSnapshot) -> Result<Option<Finding>, String> {
    let (_, load) = leader_load(cluster)?;
    let leases = load.leases.ok_or("the leader's metrics do not count leases")?;
    let LeaseLoad { granted_per_second: granted, ended_per_second: ended, .. } = leases;
    let (added, ttl) = (leases.added_since_start, leases.mean_ttl_seconds.unwrap_or_default());
    let is_mostly_renewed = are_mostly_renewed(added, ttl, leases.renewed_per_second);
    let is_growing = ended <= granted / 2.0 && (granted - ended) * ttl >= limits::PROJECTED_LEASES;
    // A key has at most one lease, so any leases beyond the number of keys have no keys.
    let without_keys = load.keys.map_or(0, |keys| added.saturating_sub(keys));
    let has_unused = without_keys >= limits::LEASES;
    let can_add_up = added >= limits::LEASES && ttl >= limits::LEASE_TTL.as_secs_f64();
    if !can_add_up || is_mostly_renewed || !(is_growing || has_unused) {
        return Ok(None);
    }
    let mut finding = leak_finding(format!(
        "{added} more leases than when the leader's process started; {granted:.0}/s are granted with a mean TTL of {ttl:.0} s, {ended:.0}/s end, and few are renewed"
    ));
    if has_unused {
        finding.evidence += &format!("; at least {without_keys} have no keys");
        finding = with_prune(finding, cluster);
    }
    let all = loads(cluster).map(|(_, load)| load);
    // Once the leak has stopped, the clients that grant leases now did not cause it.
    let culprit = is_growing.then(|| Culprit::of(all, &["LeaseGrant"], |row| row.requests));
    Ok(Some(culprit.unwrap_or_default().add_to(finding)))
}

pub fn slow_watchers(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let slow =
        loads(cluster).filter(|(_, load)| load.slow_watchers_for >= limits::SLOW_WATCHER_TIME);
    let findings = slow.map(|(member, load)| {
        let [slow, all, pending] = [load.slow_watchers, load.watchers, load.pending_events]
            .map(Option::unwrap_or_default);
        let title = format!("slow watchers on {}", member.label());
        let finding = Finding::new(Rule::SlowWatchers, Severity::Warning, title)
            .about([member.id])
            .evidence(format!(
                "{slow} of {all} watchers are behind, for at least {:.0} s; {pending} events are waiting to be sent",
                load.slow_watchers_for.as_secs_f64()
            ))
            .advice("Restart the client that does not read its watch, or make it watch fewer keys. It acts on outdated data, and loses its watch at the next compaction.");
        let worst = load.known_top().and_then(|top| top.slow_watchers.first());
        let culprit = Culprit {
            client: worst.map(|watcher| watcher.client.clone()),
            prefix: worst.map(|watcher| watcher.prefix.clone()),
            unreadable: load.top.as_ref().and_then(|top| top.reason()).map(str::to_owned),
        };
        match worst {
            Some(_) => culprit.add_to(finding),
            None => culprit.add_to(finding.remedy(Remedy::manual(
                "find the client: on the member's host, `ss -tn` shows its connection with a large Send-Q"))),
        }
    });
    if_load_is_known(cluster, findings)
}

pub fn error_rate(cluster: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let findings = failing_methods(cluster).into_iter();
    if_load_is_known(
        cluster,
        findings.filter(|finding| is_observed_for(cluster, finding, ERROR_WINDOW_MIN)),
    )
}

/// Whether the rates of one of the finding's members cover `window`.
fn is_observed_for(cluster: &ClusterSnapshot, finding: &Finding, window: Duration) -> bool {
    loads(cluster)
        .any(|(member, load)| finding.members.contains(&member.id) && load.window >= window)
}

/// One finding per gRPC method whose errors, summed over all members, reach both limits. It names the most frequent
/// code.
fn failing_methods(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut methods = BTreeMap::<&str, (f64, BTreeMap<&str, f64>)>::new();
    for (name, method) in loads(cluster).flat_map(|(_, load)| &load.methods) {
        let (requests, errors) = methods.entry(name.as_str()).or_default();
        *requests += method.per_second;
        for (code, rate) in &method.errors_per_second {
            if !is_explained(code, cluster) {
                *errors.entry(code.as_str()).or_default() += rate;
            }
        }
    }
    let findings = methods.into_iter().filter_map(|(name, (requests, errors))| {
        let failed: f64 = errors.values().sum();
        if failed < limits::ERRORS_PER_SECOND || failed < requests * limits::ERROR_SHARE {
            return None;
        }
        let (code, _) = errors.iter().max_by(|a, b| a.1.total_cmp(b.1))?;
        let [method, shown_code] = [name, *code].map(|text| printable(text.as_bytes()));
        let title = format!("{method} requests fail with {shown_code}");
        let failing = loads(cluster).filter(|(_, load)| {
            load.methods
                .get(name)
                .is_some_and(|method| method.errors_per_second.contains_key(*code))
        });
        let finding = Finding::new(Rule::ErrorRate, Severity::Warning, title)
            .about(failing.clone().map(|(member, _)| member.id))
            .subject(method)
            .evidence(format!("{failed:.0} of {requests:.0} requests per second fail"))
            .advice(error_advice(code));
        Some(Culprit::of(failing.map(|(_, load)| load), &[name], |row| row.errors).add_to(finding))
    });
    findings.collect()
}

/// Whether another finding already reports why requests fail with this code.
fn is_explained(code: &str, cluster: &ClusterSnapshot) -> bool {
    let has_alarm = cluster.alarms.last().is_some_and(|alarms| !alarms.is_empty());
    match code {
        "ResourceExhausted" | "DataLoss" => has_alarm,
        "Unavailable" | "DeadlineExceeded" | "Canceled" | "Unknown" => {
            cluster.is_serving.known() == Some(&false)
        }
        _ => false,
    }
}

fn error_advice(code: &str) -> &'static str {
    match code {
        "PermissionDenied" => {
            "Grant the client's user a role that covers these keys, or stop the client."
        }
        "Unauthenticated" => "The client's token has expired. Make it log in again, or restart it.",
        "InvalidArgument" => {
            "Fix or stop the client; its log has the reason. Common causes are missing or wrong credentials, and requests above --max-request-bytes."
        }
        "OutOfRange" => {
            "The client asks for a revision that is compacted or does not exist yet. Make it read the current revision, or restart it."
        }
        "NotFound" => {
            "The client uses a lease that has expired. Make it grant a new one, or restart it."
        }
        "ResourceExhausted" => {
            "The requests are too large or too many. Throttle the client, or make it send smaller requests."
        }
        "Unavailable" | "DeadlineExceeded" | "Canceled" => {
            "Requests time out or are cancelled. Compare the client's timeout with the latency on the dashboard's load screen."
        }
        _ => "Fix or stop the client. Its log has the full error message.",
    }
}
