//! The finding about a cluster that a recovery has replaced, and that serves again beside its replacement.
//!
//! The host that ran the recovery has a record of it. Any other host learns of it from the backup agent.

use quorate_advice::{Flag, Title};

use super::quorum::{displaced_by, public_endpoint};
use super::{Finding, Rule, Severity, Topic, step};
use crate::plan::Etcdctl;
use quorate_advice::text::printable;
use quorate_observe::agent_json::TwoClusters;
use quorate_observe::{
    ClusterId, ClusterSnapshot, Reach, UnmatchedEndpoint, UnmatchedState, is_loopback,
};

/// The backup agent's report, if it is about the cluster shown.
pub(super) fn reported_by_agent(cluster: &ClusterSnapshot) -> Option<&TwoClusters> {
    let own_id = cluster.cluster_id.last()?.to_string();
    let status = cluster.audit.backup.as_ref()?.result.as_ref().ok()?;
    status.two_clusters.as_ref().filter(|two| two.includes(&own_id))
}

/// Whether the endpoint belongs to the cluster that has replaced the one shown, or that this one has replaced.
pub(super) fn is_other_side(cluster: &ClusterSnapshot, unmatched: &UnmatchedEndpoint) -> bool {
    let UnmatchedState::OtherCluster { cluster_id } = unmatched.state else { return false };
    let id = cluster_id.to_string();
    (cluster.is_replaced() && displaced_by(cluster, unmatched).is_some())
        || cluster.audit.successor_id.as_ref() == Some(&id)
        || reported_by_agent(cluster).is_some_and(|two| two.includes(&id))
}

/// Whether a recovery has replaced the cluster shown with this one.
pub(super) fn is_successor(cluster: &ClusterSnapshot, id: ClusterId) -> bool {
    let reported = reported_by_agent(cluster).map(|two| &two.current_id);
    cluster.is_replaced()
        || reported.or(cluster.audit.successor_id.as_ref()) == Some(&id.to_string())
}

/// Whether the finding is this module's. A report has only one, however many hosts show the problem.
pub(super) fn is_about_replacement(finding: &Finding) -> bool {
    finding.rule == Rule::OneCluster && finding.topic == Some(Topic::Separation)
}

/// Adds the steps to rejoin and to roll back. Each title names where to run it, which is not the examined host.
fn with_choice(finding: Finding, cluster: &ClusterSnapshot, current_url: Option<&str>) -> Finding {
    let forward = "on each old host, one at a time, join the current cluster";
    let back =
        Title::when("the recovery was a mistake", "on the host that ran it, discard its writes");
    Finding { topic: Some(Topic::Separation), ..finding }
        .steps(cluster, forward, [step::rejoin(cluster, None, current_url)])
        .steps(cluster, back, [step::recover(cluster, None, &[Flag::Undo.as_ref()])])
}

/// Explains the alarm with which an agent has stopped the old cluster's writes.
fn stopped(cluster: &ClusterSnapshot, name: &str) -> Finding {
    let mut others = cluster.unmatched_endpoints.iter();
    let at_members_address = others.find(|other| displaced_by(cluster, other).is_some());
    let reported = reported_by_agent(cluster).and_then(|two| two.current_endpoint.as_deref());
    let url = reported.or(at_members_address.map(|other| other.endpoint.as_str()));
    let place = url.map(|url| format!(" The current cluster is at {url}.")).unwrap_or_default();
    let title =
        format!("a recovery has replaced {name}, so its backup agent has stopped its writes");
    let disarm = Etcdctl::of(cluster).step(&["alarm", "disarm"]);
    let finding = Finding::new(Rule::OneCluster, Severity::Critical, title)
        .about(at_members_address.and_then(|other| displaced_by(cluster, other)).map(|it| it.id))
        .subject("old cluster")
        .evidence("the CORRUPT alarm does that, and no data is damaged; reads return old data")
        .advice(format!(
            "Point the clients to the current cluster.{}",
            printable(place.as_bytes())
        ));
    let last_resort =
        Title::when("the recovered cluster is stopped for good, and the alarm stays", "disarm it");
    with_choice(finding, cluster, url).steps(cluster, last_resort, [disarm])
}

/// `name` stands for the cluster in the text, if the report shows another one.
pub(super) fn finding(cluster: &ClusterSnapshot, name: Option<&str>) -> Option<Finding> {
    if cluster.is_replaced() {
        return Some(stopped(cluster, name.unwrap_or("this cluster")));
    }
    let name = name.unwrap_or("the cluster shown");
    let own_id = cluster.cluster_id.last()?.to_string();
    let reported = reported_by_agent(cluster);
    let others = cluster.unmatched_endpoints.iter().filter(|it| is_other_side(cluster, it));
    let others = Vec::from_iter(others);
    let other_urls = others.iter().map(|other| other.endpoint.as_str());
    let successor_id = match reported {
        Some(two) if two.old_id == own_id => Some(&two.current_id),
        None if !others.is_empty() => cluster.audit.successor_id.as_ref(),
        _ => None,
    };
    let former_members = &cluster.audit.former_members;
    let (evidence, current_url) = if let Some(id) = successor_id {
        let known = reported.and_then(|two| two.current_endpoint.as_deref());
        let url = other_urls.clone().chain(known).find(|url| !is_loopback(url));
        let place =
            url.or(other_urls.clone().next()).map(|url| format!(" at {url}")).unwrap_or_default();
        (format!("{name} is the old one; the current one is {id}{place}"), url)
    } else if !former_members.is_empty() {
        let urls = former_members.join(", ");
        (
            format!("{name} is the current one; the old one serves at {urls}"),
            public_endpoint(cluster),
        )
    } else {
        let id = &reported?.old_id;
        (format!("{name} is the current one; the old one is {id}"), public_endpoint(cluster))
    };
    // The record of a recovery does not show that the old cluster serves. While the new one starts, the old one's last
    // responses can still make it the cluster shown.
    let is_only_recorded = reported.is_none() && successor_id.is_some();
    let title = if is_only_recorded && cluster.reachability().quorum != Reach::Working {
        format!("a recovery has replaced {name}")
    } else {
        "two clusters are running: the old one is back after a recovery".to_owned()
    };
    let displaced = others.iter().filter_map(|other| displaced_by(cluster, other));
    let finding = Finding::new(Rule::OneCluster, Severity::Critical, title)
        .about(displaced.map(|member| member.id))
        .subject("old cluster")
        .evidence(printable(evidence.as_bytes()))
        .advice("Writes to the old cluster will be lost. Keep clients away from it, and move its hosts to the current one.");
    Some(with_choice(finding, cluster, current_url))
}
