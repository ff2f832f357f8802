//! Rule about the endpoints. If none works, it also reports what the other ports show about the cluster.

use quorate_net::is_lookup_failure;

use super::local::explains_endpoint;
use super::outsiders::outsider;
use super::recovery::{advise_checks, advise_recovery};
use super::{Finding, Rule, Severity, Thresholds, Verdict};
use quorate_observe::{
    Address, ClusterSnapshot, Failure, HostReport, MemberSnapshot, Reach, Refusal,
    UnmatchedEndpoint, UnmatchedState, is_loopback, is_same,
};

/// At least one endpoint responds and grants access.
pub(super) fn reachable(snapshot: &ClusterSnapshot, _: &Thresholds) -> Verdict {
    let none_responded = snapshot.cluster_id.reason().is_some();
    let (mut silent, mut refusing) = (Vec::new(), Vec::<(Refusal, Vec<String>)>::new());
    let unexplained =
        snapshot.unmatched_endpoints.iter().filter(|entry| !has_own_finding(snapshot, entry));
    for unmatched in unexplained {
        match &unmatched.state {
            UnmatchedState::Silent { reason } => {
                silent.push((unmatched, format!("{}: {reason}", unmatched.endpoint)));
            }
            UnmatchedState::Refused { reason, refusal } => {
                let line = format!("{}: {reason}", unmatched.endpoint);
                match refusing.iter_mut().find(|(known, _)| known == refusal) {
                    Some((_, lines)) => lines.push(line),
                    None => refusing.push((*refusal, vec![line])),
                }
            }
            UnmatchedState::OtherCluster { .. } | UnmatchedState::NotListed { .. } => {}
        }
    }
    let severity = if none_responded { Severity::Critical } else { Severity::Warning };
    let mut findings = Vec::new();
    if snapshot.members.is_empty() {
        for member in &snapshot.audit.ports.members {
            let found = outsider(snapshot, Rule::Reachable, &member.name, &member.peer_urls);
            findings
                .extend(found.map(|found| Finding { severity, ..found.subject(&*member.name) }));
        }
    }
    let (endpoints, lines): (Vec<_>, Vec<_>) = silent.into_iter().unzip();
    let found = outage(snapshot).filter(|_| none_responded && findings.is_empty()).or_else(|| {
        let is_every_endpoint = none_responded && refusing.is_empty();
        (!endpoints.is_empty()).then(|| no_response(snapshot, &endpoints, is_every_endpoint))
    });
    findings.extend(
        found.map(|found| found.subject("no response").evidence(evidence(snapshot, &lines))),
    );
    findings.extend(reached_only_otherwise(snapshot));
    for (refusal, lines) in refusing {
        let title = format!("cannot access the cluster: {}", refusal.label());
        let finding = Finding::new(Rule::Reachable, severity, title).subject(refusal.label());
        findings.push(finding.evidence(lines.join(", ")).advice(refusal.advice()));
    }
    Verdict::Checked(findings)
}

fn unresolved(severity: Severity) -> Finding {
    Finding::new(Rule::Reachable, severity, "an endpoint's host name does not resolve").advice(
        "Check the name in --endpoints, its record in DNS or /etc/hosts, and the name servers in /etc/resolv.conf. \
         A container's name resolves only in its network, while it runs. Do not restart a member while DNS is down.",
    )
}

/// Reports the given names that do not resolve, although their members respond at other addresses.
fn reached_only_otherwise(snapshot: &ClusterSnapshot) -> Option<Finding> {
    let is_given =
        |it: &&Address| snapshot.access.endpoints.iter().any(|url| is_same(url, &it.url));
    let responding = snapshot.members.iter().filter(|member| member.term.known().is_some());
    let given = responding.flat_map(|member| &member.addresses).filter(is_given);
    let reasons = Vec::from_iter(given.filter_map(|address| address.contact.failed_lookup()));
    (!reasons.is_empty())
        .then(|| unresolved(Severity::Warning).subject("unresolved").evidence(reasons.join(", ")))
}

/// Whether the endpoint belongs to a member on this host or to a pod, which is reported as not responding anyway.
fn has_own_finding(snapshot: &ClusterSnapshot, unmatched: &UnmatchedEndpoint) -> bool {
    let is_served_by = |member: &MemberSnapshot| {
        let local = snapshot.audit.ports.local_at(&member.peer_urls);
        local.is_some_and(|local| local.serves(&unmatched.endpoint))
    };
    snapshot.members.iter().any(|member| member.term.known().is_none() && is_served_by(member))
        || (!snapshot.members.is_empty() && explains_endpoint(snapshot, &unmatched.endpoint))
}

/// `lines` describe the endpoints that do not respond.
fn evidence(snapshot: &ClusterSnapshot, lines: &[String]) -> String {
    let ports = &snapshot.audit.ports;
    let mut parts = Vec::from_iter((!lines.is_empty()).then(|| lines.join(", ")));
    if let Some(has_leader) = ports.has_leader.values().max() {
        let urls = ports.has_leader.iter().filter(|(_, found)| *found == has_leader);
        let urls = Vec::from_iter(urls.map(|(url, _)| url.as_str())).join(", ");
        parts.push(format!(
            "the metrics at {urls} show {} leader",
            if *has_leader { "a" } else { "no" }
        ));
    }
    if !down(snapshot).is_empty() {
        parts.push(format!("nothing listens at the ports of {}", down(snapshot)));
    }
    parts.join("; ")
}

fn down(snapshot: &ClusterSnapshot) -> String {
    let down = snapshot.audit.ports.members.iter().filter(|member| member.is_down);
    Vec::from_iter(down.map(|member| member.name.as_str())).join(", ")
}

/// The finding if the peer ports or the metrics show an outage, which takes no password.
fn outage(snapshot: &ClusterSnapshot) -> Option<Finding> {
    let critical = |title: &str| Finding::new(Rule::Reachable, Severity::Critical, title);
    if snapshot.reachability().quorum == Reach::Broken {
        let title = format!("quorum lost: {} down, and the rest is waiting", down(snapshot));
        return Some(advise_recovery(snapshot, critical(&title)));
    }
    (snapshot.has_leader() == Some(false)).then(|| {
        advise_checks(
            snapshot,
            critical("no leader: a member is running, and is waiting for a quorum"),
        )
    })
}

/// Whether the operator has named no cluster, and this host has none.
fn has_no_member(snapshot: &ClusterSnapshot) -> bool {
    let is_empty = |host: &HostReport| {
        !host.is_cluster_named && host.members.is_empty() && host.recovery.is_none()
    };
    snapshot.members.is_empty() && snapshot.audit.host.as_ref().is_some_and(is_empty)
}

fn no_response(
    snapshot: &ClusterSnapshot,
    silent: &[&UnmatchedEndpoint],
    is_every_endpoint: bool,
) -> Finding {
    let severity = if is_every_endpoint { Severity::Critical } else { Severity::Warning };
    let finding = |title| Finding::new(Rule::Reachable, severity, title);
    if is_every_endpoint && silent.iter().any(|entry| entry.failure == Some(Failure::NoAnswer)) {
        let found = finding("an endpoint accepts connections, but none responds");
        return match snapshot.has_leader() == Some(true) && snapshot.access.has_user() {
            true => found.advice("There is a leader, but a login also has to commit a log entry, so writes may be failing. Check \
                     the members' disks, and the network between them for lost packets."),
            false => advise_checks(snapshot, found.advice("It may be hung, or be waiting for a quorum after a restart.")),
        };
    }
    let is_unresolved = |entry: &&UnmatchedEndpoint| match &entry.state {
        UnmatchedState::Silent { reason } => is_lookup_failure(reason),
        _ => false,
    };
    if silent.iter().all(is_unresolved) {
        return unresolved(severity);
    }
    let is_closed_here = |entry: &&UnmatchedEndpoint| {
        is_loopback(&entry.endpoint) && entry.failure == Some(Failure::ConnectionRefused)
    };
    let advice = match snapshot.place().workload() {
        // The chart's pods wait on purpose, for example on a copy of the volumes.
        Some(workload) if is_every_endpoint && snapshot.place().is_chart() => format!(
            "Check the pods with `{}`. Those in Init say what to do in `{}`.",
            workload.kubectl("get pods"),
            workload.kubectl("get events --field-selector reason=Waiting")
        ),
        Some(workload) => format!("Check the pods with `{}`.", workload.kubectl("get pods")),
        None if silent.iter().all(is_closed_here) && has_no_member(snapshot) => format!(
            "Nothing listens on that port, and no member was found on this host. Pass the cluster's --endpoints, or start its \
             tunnel. To try everything on a temporary cluster, run `{}`.",
            snapshot.place().in_shell().command(&["demo"])
        ),
        None if silent.iter().all(is_closed_here) => {
            "Nothing listens on that port of this host. Start the member or the tunnel, or pass the cluster's --endpoints. \
             If a service does not start, `journalctl -u etcd` says why.".into()
        }
        None => {
            "Check that the members are running, then --endpoints and the network path from this host (VPN, firewall, tunnel).".into()
        }
    };
    finding(if is_every_endpoint {
        "no endpoint is responding"
    } else {
        "an endpoint is not responding"
    })
    .advice(advice)
}
