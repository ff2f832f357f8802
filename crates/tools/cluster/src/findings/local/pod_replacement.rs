//! The steps that give a pod an empty volume and a new member. They delete its data, so they need all other members.

use quorate_advice::{Condition, Flag, PodStep, Step, Title};
use quorate_host::examination::pod::{DataVolume, DownPod, InitialState, Joining};

use super::pods::listed;
use crate::findings::Finding;
use crate::plan::{Etcdctl, Operation, advised_step};
use quorate_advice::text::printable;
use quorate_observe::{ClusterSnapshot, MemberSnapshot, MemberState, Reach};

/// Why the pod's data must not be deleted now. `None` if the cluster can do without it, and accepts a new member.
pub(super) fn obstacle(cluster: &ClusterSnapshot, pod: &DownPod) -> Option<String> {
    if cluster.reachability().quorum != Reach::Working {
        return Some("it can be replaced only while the other members have a quorum".to_owned());
    }
    if let Some(other) = others(cluster, pod).find(|other| other.state != MemberState::Healthy) {
        return Some(format!("it can be replaced only once {} is healthy", other.label()));
    }
    let name = pod.member_name.clone();
    let operation = match listed(cluster, pod) {
        Some(member) => {
            Operation::Replace { member: member.id, name: Some(name), peer_urls: Vec::new() }
        }
        // Its settings do not show the URL that a plan would check.
        None if pod.peer_urls.is_empty() => return None,
        None => Operation::AddMember { name, peer_urls: pod.peer_urls.clone() },
    };
    advised_step(cluster, &operation).err()
}

/// Only for a pod without an [`obstacle`].
pub(super) fn replace(
    cluster: &ClusterSnapshot,
    pod: &DownPod,
    mut finding: Finding,
    condition: Option<&str>,
) -> Finding {
    let mut condition = condition.map_or(Condition::Always, |fact| Condition::If(fact.to_owned()));
    let Some(replacement) = replacement(cluster, pod) else {
        let action = "replace its member, and start it without data and with the state `existing`";
        let sentence = Title { condition, ..action.into() }.to_string();
        return finding.and(&format!("The other members have a quorum, so {sentence}."));
    };
    finding = finding.and("The other members have a quorum.");
    // Only the first remedy has the condition. The others follow it.
    let mut add = |finding: Finding, action: &str, steps: Vec<Step>| {
        let condition = std::mem::replace(&mut condition, Condition::Then);
        finding.steps(cluster, Title { condition, ..action.into() }, steps)
    };
    let preparation = preparation(cluster, pod);
    let is_paused = preparation.is_some();
    if let Some((action, step)) = preparation {
        finding =
            add(finding, &action, vec![Step::OnPod(PodStep::PauseUpdates), Step::OnPod(step)]);
    }
    finding = add(finding, "delete its data, and let it join", replacement);
    if !is_paused {
        return finding;
    }
    if pod.volume == DataVolume::Ephemeral {
        return finding
            .and("Leave rolling updates paused: the members' data is not on persistent volumes.");
    }
    let title = Title::when(
        "it has joined",
        "resume rolling updates, which restarts the other pods in turn",
    );
    finding.steps(cluster, title, [Step::OnPod(PodStep::ResumeUpdates)])
}

/// The change of the pod template that makes the pod join, with its description.
fn preparation(cluster: &ClusterSnapshot, pod: &DownPod) -> Option<(String, PodStep)> {
    let mut names =
        Vec::from_iter(others(cluster, pod).map(|other| &other.name).chain([&pod.member_name]));
    names.sort();
    // etcd compares `--initial-cluster` with the member list. The charts write their own.
    let has_list = pod.joining != Joining::StatefulSet
        || (names.len() == pod.initial_cluster.len()
            && names.iter().all(|name| pod.initial_cluster.contains(name)));
    let edit = "pause rolling updates, and set `--initial-cluster-state` to `existing`";
    match pod.initial_state {
        _ if !has_list => {
            let names =
                Vec::from_iter(names.iter().map(|name| printable(name.as_bytes()))).join(", ");
            Some((
                format!("{edit}, and `--initial-cluster` to exactly {names}"),
                PodStep::EditTemplate,
            ))
        }
        InitialState::Joins => None,
        InitialState::NeedsVariable => {
            Some((edit.to_owned(), PodStep::SetStateExisting { container: pod.container.clone() }))
        }
        InitialState::NeedsEdit => {
            Some((format!("{edit} in its command, script or config file"), PodStep::EditTemplate))
        }
    }
}

/// `None` if it has to be done by hand.
fn replacement(cluster: &ClusterSnapshot, pod: &DownPod) -> Option<Vec<Step>> {
    let claim = match &pod.volume {
        DataVolume::Claim(claim) => Some(claim.clone()),
        DataVolume::Ephemeral => None,
        DataVolume::Other => return None,
    };
    let old = listed(cluster, pod);
    let remove = match old {
        Some(member) => advised_step(cluster, &Operation::Remove { member: member.id }).ok()?,
        None => None,
    };
    let mut steps = match pod.joining {
        Joining::Chart => Vec::new(),
        // While the old member is listed, older scripts do not add a new one, and newer ones try to found a cluster.
        Joining::Bitnami => Vec::from_iter(remove),
        Joining::StatefulSet => remove.into_iter().chain([add_member(cluster, pod)?]).collect(),
        Joining::OnNode | Joining::Unknown => return None,
    };
    // Last, so that the data stays if a guard rejects a step.
    steps.push(Step::OnPod(PodStep::Delete { pod: pod.name.clone(), claim }));
    Some(steps)
}

fn add_member(cluster: &ClusterSnapshot, pod: &DownPod) -> Option<Step> {
    // A new pod gets another IP address, so only a URL with the pod's name stays valid.
    let is_stable = |url: &String| quorate_net::host_of(url).split('.').next() == Some(&pod.name);
    if pod.peer_urls.is_empty() || !pod.peer_urls.iter().all(is_stable) {
        return None;
    }
    let urls = format!("{}={}", Flag::PeerUrls, pod.peer_urls.join(","));
    let mut words = vec!["member", "add", &pod.member_name, &urls];
    // A single voter would lose its quorum until the pod has started.
    if others(cluster, pod).filter(|other| !other.is_learner).count() < 2 {
        words.push(Flag::Learner.as_ref());
    }
    words.push(Flag::Guarded.as_ref());
    Some(Etcdctl::of(cluster).step(&words))
}

fn others<'a>(
    cluster: &'a ClusterSnapshot,
    pod: &DownPod,
) -> impl Iterator<Item = &'a MemberSnapshot> {
    let own = listed(cluster, pod).map(|member| member.id);
    cluster.members.iter().filter(move |member| Some(member.id) != own)
}
