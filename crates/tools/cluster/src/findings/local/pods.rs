//! Findings about the members' pods that do not serve, for a user of `kubectl quorate`. They read like those about a host.

use quorate_advice::{PodStep, Step, Title};
use quorate_host::examination::pod::{
    DataVolume, DownPod, INIT_WAITS, Joining, NO_VOLUME, PROBE, UNSCHEDULABLE,
};
use quorate_host::examination::{Fault, NO_PEERS, NOT_ACCEPTED, Next};
use quorate_net::host_of;

use super::down::{UNKNOWN, cite};
use super::fix::about_named;
use super::pod_replacement::{obstacle, replace};
use crate::connection::includes;
use crate::findings::recovery::if_gone_for_good;
use crate::findings::{Finding, Nature, Severity, Verdict};
use quorate_advice::text::printable;
use quorate_observe::{
    ClusterSnapshot, Gap, HostMember, MemberSnapshot, MemberState, Reach, Sighting, is_same,
};

/// The faults that may only follow from those of other pods.
const CONSEQUENCES: [&str; 5] = [PROBE, INIT_WAITS, NO_PEERS, NOT_ACCEPTED, UNKNOWN];
const UNLISTED: &str = "unlisted";

/// `None` if there is nothing to say about any pod.
pub(super) fn verdict(cluster: &ClusterSnapshot) -> Option<Verdict> {
    let mut faults = Vec::new();
    let mut gaps = Vec::new();
    for pod in silent_pods(cluster) {
        match (fault(cluster, pod), &pod.diagnosis.log_error) {
            (Some(fault), _) => faults.push((pod, fault)),
            (None, Some(error)) => gaps.push(Gap::new(
                format!("cannot read the log of {}: {error}", pod.name),
                "Run this again with access to the pod's log.",
            )),
            (None, None) => {}
        }
    }
    faults.sort_by_key(|(_, fault)| CONSEQUENCES.contains(&fault.id.as_str()));
    let findings = Vec::from_iter(faults.iter().map(|(pod, fault)| finding(cluster, pod, fault)));
    (!findings.is_empty() || !gaps.is_empty()).then_some(Verdict::PartlyChecked(findings, gaps))
}

/// Whether a finding says why nothing responds at this endpoint.
pub(in crate::findings) fn explains_endpoint(cluster: &ClusterSnapshot, endpoint: &str) -> bool {
    silent_pods(cluster)
        .any(|pod| is_same(&pod.endpoint, endpoint) && fault(cluster, pod).is_some())
}

/// Whether a finding is about a pod that would be one more member.
pub(in crate::findings) fn has_unlisted_pod(cluster: &ClusterSnapshot) -> bool {
    silent_pods(cluster).any(|pod| is_unlisted(cluster, pod) && fault(cluster, pod).is_some())
}

/// A member without a quorum responds although its pod is not ready, and a pod may have come back since it was examined.
fn silent_pods(cluster: &ClusterSnapshot) -> impl Iterator<Item = &DownPod> {
    cluster.audit.host.iter().flat_map(|host| &host.pods).filter(|pod| {
        let id = listed(cluster, pod).map(|member| member.id);
        let member =
            HostMember { id, client_urls: vec![pod.endpoint.clone()], ..HostMember::default() };
        cluster.sighting_of(&member) == Sighting::Silent || cluster.sightings().is_empty()
    })
}

pub(super) fn listed<'a>(
    cluster: &'a ClusterSnapshot,
    pod: &DownPod,
) -> Option<&'a MemberSnapshot> {
    // A member has no name until it has started.
    let is_own = |url: &String| {
        includes(&pod.peer_urls, url) || host_of(url).split('.').next() == Some(&pod.name)
    };
    cluster
        .members
        .iter()
        .find(|member| member.name == pod.member_name || member.peer_urls.iter().any(is_own))
}

/// The pod's settings may be misread, so any other member that is down could still be this pod's.
fn is_unlisted(cluster: &ClusterSnapshot, pod: &DownPod) -> bool {
    listed(cluster, pod).is_none()
        && cluster.reachability().quorum == Reach::Working
        && cluster.members.iter().all(|member| member.state == MemberState::Healthy)
}

/// `None` if the container runs, and nothing shows what it waits for.
fn fault(cluster: &ClusterSnapshot, pod: &DownPod) -> Option<Fault> {
    let found = &pod.diagnosis;
    let is_vague = found
        .cause
        .as_ref()
        .is_none_or(|it| [PROBE, NO_PEERS, NOT_ACCEPTED].contains(&it.id.as_str()));
    if is_vague && is_unlisted(cluster, pod) {
        let fault = Fault::new(UNLISTED, "it is not in the member list")
            .fix("It was removed, or was never added.");
        return Some(Fault { next: Next::Replace, ..fault });
    }
    let fix = match (&found.log_error, &found.quote) {
        (Some(_), _) => "Read its log.",
        (None, Some(_)) => "Fix what that message names, if you can.",
        (None, None) => "Its log names no cause.",
    };
    let unknown = |how| Fault {
        next: Next::Nothing,
        ..Fault::new(UNKNOWN, "").evidence(format!("It ended with {how}")).fix(fix)
    };
    found.cause.clone().or(found.failure.as_ref().map(unknown))
}

fn finding(cluster: &ClusterSnapshot, pod: &DownPod, fault: &Fault) -> Finding {
    let found = &pod.diagnosis;
    let title = match fault.id.as_str() {
        UNKNOWN if found.log_error.is_some() => " is down, and its log cannot be read".to_owned(),
        UNKNOWN => " is down for an unknown reason".to_owned(),
        _ => format!(" is down: {}", fault.cause),
    };
    // Members that deny access may well have a quorum.
    let may_serve = cluster.reachability().quorum == Reach::Working || cluster.denies_access();
    let severity = if may_serve { Severity::Warning } else { Severity::Critical };
    let id = listed(cluster, pod).map(|member| member.id);
    let finding = about_named(&printable(pod.name.as_bytes()), id, &fault.id, severity, &title)
        .evidence(evidence(cluster, pod, fault))
        .advice(fault.fix_for(cluster.place()));
    advise(cluster, pod, Finding { nature: Nature::Cause, ..finding }, fault)
}

fn evidence(cluster: &ClusterSnapshot, pod: &DownPod, fault: &Fault) -> String {
    let found = &pod.diagnosis;
    let unread = [("its log", &found.log_error), ("its events", &found.events_error)];
    let unread = Vec::from_iter(
        unread.iter().filter_map(|(what, error)| Some(format!("{what} ({})", error.as_ref()?))),
    );
    let parts = [
        Some(fault.evidence.clone()),
        found.quote.as_ref().map(|quote| cite(cluster, quote)),
        (!unread.is_empty()).then(|| format!("Not checked: {}", unread.join(", "))),
    ];
    let sentences = parts.iter().flatten().map(|part| part.trim_end_matches('.'));
    Vec::from_iter(sentences.filter(|part| !part.is_empty())).join(". ")
}

fn advise(cluster: &ClusterSnapshot, pod: &DownPod, finding: Finding, fault: &Fault) -> Finding {
    if pod.joining == Joining::OnNode {
        return finding.examine_hosts(cluster, "on its node, get the commands for that".into());
    }
    let events = [Step::OnPod(PodStep::ReadEvents(pod.name.clone()))];
    let log = PodStep::ReadPreviousLog {
        pod: pod.name.clone(),
        container: pod.diagnosis.container.clone(),
    };
    let or_replace = |finding: Finding, condition| match obstacle(cluster, pod) {
        None => replace(cluster, pod, finding, Some(condition)),
        Some(_) => finding,
    };
    match (&fault.next, fault.id.as_str()) {
        (Next::Replace, _) => replace_or_keep(cluster, pod, finding, fault),
        (_, UNKNOWN) => or_replace(
            finding.steps(cluster, "read its log", [Step::OnPod(log)]),
            "its data is damaged",
        ),
        (_, INIT_WAITS) => {
            if_gone_for_good(cluster, finding.steps(cluster, "read the pod's events", events))
        }
        (_, UNSCHEDULABLE | NO_VOLUME) => or_replace(
            finding.steps(cluster, "read the pod's events", events),
            "its data volume is gone for good",
        ),
        (Next::Nothing, _) => finding,
        (Next::Start, _) => restart(cluster, pod, finding),
        (Next::Edit(_) | Next::Recreate, _) => restart(cluster, pod, finding.and(how_to_edit(pod))),
    }
}

fn replace_or_keep(
    cluster: &ClusterSnapshot,
    pod: &DownPod,
    finding: Finding,
    fault: &Fault,
) -> Finding {
    if let Some(obstacle) = obstacle(cluster, pod) {
        return if_gone_for_good(cluster, finding.and(&format!("Keep its volume: {obstacle}.")));
    }
    let is_removed = fault.id == Fault::of_removed_member().id;
    // The init container moves the old data aside.
    if pod.joining == Joining::Chart && listed(cluster, pod).is_none() {
        let delete = PodStep::Delete { pod: pod.name.clone(), claim: None };
        return finding.steps(
            cluster,
            "delete the pod; the new one rejoins automatically",
            [Step::OnPod(delete)],
        );
    }
    // Unlike `rejoin`, these steps keep no copy, and the data of another cluster may be the only one.
    let condition = if fault.id == UNLISTED || fault.id == Fault::of_other_cluster().id {
        Some("the other members have all the keys that you need")
    } else {
        is_removed.then_some("it should be a member")
    };
    replace(cluster, pod, finding, condition)
}

fn how_to_edit(pod: &DownPod) -> &'static str {
    match (&pod.volume, pod.joining) {
        (DataVolume::Ephemeral, _) => {
            "Take a backup first: a change of the pod template replaces every pod, and their data is not on persistent volumes."
        }
        (_, Joining::Chart | Joining::Bitnami) => {
            "Change its settings with `helm upgrade`. That also restarts the other pods, which can interrupt the quorum."
        }
        _ => {
            "A change of the pod template also restarts the other pods, which can interrupt the quorum."
        }
    }
}

/// A rolling update may never reach a pod that is not ready, and the kubelet waits up to five minutes between starts.
fn restart(cluster: &ClusterSnapshot, pod: &DownPod, finding: Finding) -> Finding {
    if pod.joining == Joining::Unknown || !matches!(pod.volume, DataVolume::Claim(_)) {
        return finding;
    }
    let delete = PodStep::Delete { pod: pod.name.clone(), claim: None };
    finding.steps(cluster, Title::then("restart it; it keeps its volume"), [Step::OnPod(delete)])
}
