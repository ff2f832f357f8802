//! Findings about a server that runs in a member's place, but that its peers reject. It looks hung or partitioned, and a
//! restart does not help.

use quorate_advice::Title;
use quorate_advice::text::printable;

use super::quorum::public_endpoint;
use super::{Finding, Remedy, Rule, Severity, step, two_clusters};
use crate::plan::Operation;
use quorate_observe::{
    ClusterId, ClusterSnapshot, Issuer, MemberSnapshot, MemberState, PeerIdentity, Reach,
};

/// Reports the server at these peer URLs if it has another cluster ID or another CA than the other members.
pub(super) fn outsider(
    cluster: &ClusterSnapshot,
    rule: Rule,
    name: &str,
    peer_urls: &[String],
) -> Option<Finding> {
    let identity = cluster.audit.ports.identity(peer_urls)?;
    let finding = |title| Finding::new(rule, Severity::Warning, title);
    if let Some((own, usual)) = other_cluster_id(cluster, identity) {
        if two_clusters::is_successor(cluster, own) {
            return Some(
                finding(format!("{name} serves the recovered cluster, and not the one shown"))
                    .advice("Keep it running, and keep its data: the other members must join it."),
            );
        }
        return Some(
            finding(format!("{name} belongs to another cluster, so its peers reject it"))
                .evidence(format!("its peer port reports cluster ID {own}; the other members have {usual}"))
                .advice(
                    "If `recover` has run on its host, it has the current data: keep it, and run `recover` there again. \
                     Otherwise it was started with another cluster's data, --initial-cluster or --initial-cluster-token, so a \
                     restart does not help. Stop it, and move its data directory aside. Then give it its own data back, or \
                     let it join empty with --initial-cluster-state=existing.",
                ),
        );
    }
    let own = identity.issuer.as_ref()?;
    let usual = more_common(cluster, own, |identity| identity.issuer.as_ref())
        .filter(|usual| !(own.is_trusted && usual.is_trusted))?;
    Some(
        finding(format!("{name} cannot join: its peer certificate is from another CA"))
            .evidence(describe(own, usual))
            .advice(
                "A restart does not help. Reissue its certificates with the other members' CA, put that CA into its \
                 --peer-trusted-ca-file, and then restart it. It rejoins with its data.",
            ),
    )
}

/// Reports a server that was added as a member while it ran as another cluster. It may hold keys, and stopping it
/// would only leave a member that has never started.
pub(super) fn added_by_mistake(
    cluster: &ClusterSnapshot,
    member: &MemberSnapshot,
) -> Option<Finding> {
    let (own, usual) = other_cluster_id(cluster, cluster.audit.ports.identity(&member.peer_urls)?)?;
    let is_expected = member.state == MemberState::NeverStarted && member.name.is_empty();
    if !is_expected
        || cluster.reachability().quorum != Reach::Working
        || two_clusters::is_successor(cluster, own)
    {
        return None;
    }
    let urls = printable(member.peer_urls.join(",").as_bytes());
    let title = format!("the member that was added at {urls} belongs to another cluster");
    let join = Title::when(
        "it should join this cluster",
        "on its host, replace its data, and keep that in a renamed directory",
    );
    let remove = Title::when("it should stay a separate cluster", "remove it from this one");
    let finding = Finding::new(Rule::MemberUp, Severity::Warning, title)
        .evidence(format!("its peer port reports cluster ID {own}; the other members have {usual}"))
        .advice("A server with data cannot join another cluster, so a restart does not help.")
        .steps(cluster, join, [step::rejoin(cluster, None, public_endpoint(cluster))])
        .remedy(Remedy::by_plan(cluster, remove, Operation::Remove { member: member.id }));
    Some(finding)
}

/// The server's cluster ID and the usual one, if they differ. A cluster that has a leader is not outvoted.
fn other_cluster_id(
    cluster: &ClusterSnapshot,
    identity: &PeerIdentity,
) -> Option<(ClusterId, ClusterId)> {
    let own = identity.cluster_id.as_ref()?;
    let usual = match cluster.leader.known() {
        Some(Some(_)) => cluster.cluster_id.known().filter(|shown| *shown != own),
        _ => more_common(cluster, own, |identity| identity.cluster_id.as_ref()),
    };
    Some((*own, *usual?))
}

/// A value that more members have than `own`.
fn more_common<'a, T: PartialEq>(
    cluster: &'a ClusterSnapshot,
    own: &T,
    value: fn(&PeerIdentity) -> Option<&T>,
) -> Option<&'a T> {
    let ports = &cluster.audit.ports;
    let urls: Vec<_> = match cluster.members.is_empty() {
        true => ports.members.iter().map(|member| &member.peer_urls).collect(),
        false => cluster.members.iter().map(|member| &member.peer_urls).collect(),
    };
    let all = Vec::from_iter(urls.into_iter().filter_map(|urls| value(ports.identity(urls)?)));
    let count = |wanted: &T| all.iter().filter(|found| **found == wanted).count();
    all.iter().copied().find(|other| count(other) > count(own))
}

fn describe(own: &Issuer, usual: &Issuer) -> String {
    match own.name == usual.name {
        true => format!(
            "its issuer is named {}, as the other members' is, but has another key",
            own.name
        ),
        false => format!("its issuer is {}; the other members' is {}", own.name, usual.name),
    }
}
